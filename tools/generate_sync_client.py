"""Writes `src/ottla/client/sync/`: the blocking forms of the clients, from the asynchronous ones.

Each method gets a blocking one with the same name and parameters, which runs the coroutine in the client's own thread.
Asynchronous iterators and context managers become ordinary ones. Methods that cannot be derived are written by hand, in
`blocking_producer.py` and `blocking_consumer.py`.
`python tools/generate_sync_client.py --check` compares the files with the present sources.
"""

from __future__ import annotations

import argparse
import ast
import builtins
import subprocess
import sys
from pathlib import Path

from blocking_consumer import CONSUMER, SHARE_CONSUMER
from blocking_producer import PRODUCER

ROOT = Path(__file__).resolve().parent.parent
CLIENT = ROOT / "src" / "ottla" / "client"
TARGET = CLIENT / "sync"
CLASSES = {
    "Producer": "_producer",
    "Consumer": "_consumer",
    "ShareConsumer": "_share",
    "Admin": "_admin",
    "EventStore": "_history",
}
SOURCES = {
    "_producer": "_producer.producer",
    "_consumer": "_consumer.consumer",
    "_share": "_share.consumer",
    "_admin": "_admin.admin",
    "_history": "_history.event_store",
}
"""For each generated module, its asynchronous original below ``ottla.client``."""
RENAMED = {"__aenter__": "__enter__", "__aexit__": "__exit__"}

_LOAD_STATE = """
def load_state(BLOCK_PARAMETERS) -> LoadedState:
    BLOCK_DOCUMENTATION
    if (fold := self._client._fold) is not None:
        # It carries out lazy imports. The client's thread would deadlock on a module that the caller imports.
        _ = fold.digest
    return self._portal.run(self._client.load_state(BLOCK_ARGUMENTS))
"""
OVERRIDES: dict[str, dict[str, str]] = {
    "Producer": PRODUCER,
    "Consumer": CONSUMER,
    "ShareConsumer": SHARE_CONSUMER,
    "Admin": {},
    "EventStore": {"load_state": _LOAD_STATE},
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true", help="compare instead of writing")
    arguments = parser.parse_args()
    stale = []
    for name, module in CLASSES.items():
        text = _formatted(generate(name, module))
        path = TARGET / f"{module}.py"
        if arguments.check:
            if not path.exists() or path.read_text(encoding="utf-8") != text:
                stale.append(path)
        else:
            path.write_text(text, encoding="utf-8")
    for path in stale:
        print(f"{path.relative_to(ROOT)} is not what tools/generate_sync_client.py writes")
    return 1 if stale else 0


def generate(name: str, module: str) -> str:
    """Return the text of one blocking module."""
    tree = ast.parse(CLIENT.joinpath(*SOURCES[module].split(".")).with_suffix(".py").read_text(encoding="utf-8"))
    source = next(node for node in tree.body if isinstance(node, ast.ClassDef) and node.name == name)
    methods = [node for node in source.body if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)]
    body = [_method(name, node) for node in methods if not node.name.startswith("_") or node.name in _SPECIAL]
    text = "\n\n".join(part for part in body if part)
    doc = ast.get_docstring(source, clean=True) or ""
    doc = doc.replace("an ``async for``", "a ``for``").replace("async with", "with").replace("async for", "for")
    bases = f"({', '.join(map(ast.unparse, source.bases))})" if source.bases else ""
    head = f'class {name}{_type_parameters(source)}{bases}:\n    """{_indented(doc).strip()}\n    """\n\n'
    whole = head + _indent(text) + "\n"
    return _header(name, module) + _imports(whole, tree, module) + "\n\n" + whole


_ENTER = """
def __enter__(self) -> Self:
    try:
        self._portal.run(self._client.__aenter__())
    except BaseException:
        self._portal.close()
        raise
    return self
""".strip()
_COMPANIONS = {
    "Producer": ["SELF._send_queue = SendQueue(SELF._portal, SELF._client.send_soon)"],
    "Consumer": ["SELF._records = RecordCalls(SELF._portal, SELF._client)"],
}
"""The attributes of a blocking client besides its portal and the asynchronous client."""
_ANNOTATIONS = {"EventStore": ": AsynchronousEventStore[EventT]"}
"""The type of the asynchronous client, where it cannot be inferred."""
_SPECIAL = ("__init__", "__aenter__", "__aexit__", "__aiter__")


def _method(owner: str, node: ast.FunctionDef | ast.AsyncFunctionDef) -> str:
    by_hand = OVERRIDES[owner].get(node.name)
    if by_hand is not None:
        return _filled(by_hand.strip(), node)
    decorators = {ast.unparse(decorator) for decorator in node.decorator_list}
    name = RENAMED.get(node.name, node.name)
    returns = ast.unparse(node.returns) if node.returns is not None else "None"
    returns = returns.strip("'\"")
    documentation = _documentation(node)
    if node.name == "__init__":
        made = f"{node.name}({_parameters(node)}) -> None"
        lines = [
            f'self._portal = Portal("ottla {owner.lower()}")',
            f"self._client{_ANNOTATIONS.get(owner, '')} = Asynchronous{owner}(**given(locals()))",
        ]
        lines += [line.replace("SELF", "self") for line in _COMPANIONS.get(owner, ())]
        return f"def {made}:\n" + _indent("\n".join(lines))
    if "classmethod" in decorators:
        lines = ["client = cls.__new__(cls)", f'client._portal = Portal("ottla {owner.lower()}")']
        lines.append(f"client._client = Asynchronous{owner}.{name}({_arguments(node)})")
        lines += [line.replace("SELF", "client") for line in _COMPANIONS.get(owner, ())]
        lines.append("return client")
        return f"@classmethod\ndef {name}({_parameters(node)}) -> Self:\n" + _indent(documentation + "\n".join(lines))
    if "property" in decorators:
        line = f"return self._portal.call(lambda: self._client.{name})"
        return f"@property\ndef {name}(self) -> {returns}:\n" + _indent(documentation + line)
    if name == "__enter__":
        return _ENTER
    if name == "__exit__":
        return _exit(owner, node)
    call = f"self._client.{node.name}({_arguments(node)})"
    if isinstance(node, ast.FunctionDef):
        arguments = _arguments(node)
        line = f"self._portal.call(self._client.{node.name}{', ' + arguments if arguments else ''})"
    elif returns.startswith("AsyncIterator"):
        returns = returns.replace("AsyncIterator", "Iterator", 1)
        line = f"self._portal.iterate({call})"
    elif returns.startswith("AsyncGenerator"):
        returns = returns.replace("AsyncGenerator", "Generator", 1)
        line = f"self._portal.iterate({call})"
    elif name == "close":
        closing = f"self._portal.finish({call})"
        return f"def {name}({_parameters(node)}) -> None:\n" + _indent(documentation + closing)
    else:
        line = f"self._portal.run({call})"
    line = line if returns == "None" else f"return {line}"
    return f"def {name}{_type_parameters(node)}({_parameters(node)}) -> {returns}:\n" + _indent(documentation + line)


def _type_parameters(node: ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef) -> str:
    return f"[{', '.join(map(ast.unparse, node.type_params))}]" if node.type_params else ""


def _exit(owner: str, node: ast.AsyncFunctionDef | ast.FunctionDef) -> str:
    lines = [f"self._portal.finish(self._client.__aexit__({_arguments(node)}))"]
    if owner == "Producer":
        lines = ["if error is None or isinstance(error, Exception):", "    self._send_queue.wait_empty()", *lines]
        lines = ["try:", *(f"    {line}" for line in lines), "finally:", "    self._portal.close()"]
    return f"def __exit__({_parameters(node)}) -> None:\n" + _indent("\n".join(lines))


def _filled(template: str, node: ast.FunctionDef | ast.AsyncFunctionDef) -> str:
    positional = [argument.arg for argument in node.args.args[1:]]
    keywords = ", ".join(f'"{argument.arg}": {argument.arg}' for argument in node.args.kwonlyargs)
    return (
        template.replace("BLOCK_PARAMETERS", _parameters(node))
        .replace("BLOCK_ARGUMENTS", _arguments(node))
        .replace("BLOCK_POSITIONAL", "".join(f"{argument}, " for argument in positional).rstrip())
        .replace("BLOCK_KEYWORDS", keywords)
        .replace("BLOCK_DOCUMENTATION\n", _indented(_documentation(node)).lstrip())
    )


def _parameters(node: ast.FunctionDef | ast.AsyncFunctionDef) -> str:
    for argument in (*node.args.args, *node.args.kwonlyargs, node.args.vararg, node.args.kwarg):
        if (
            argument is not None
            and isinstance(argument.annotation, ast.Constant)
            and isinstance(argument.annotation.value, str)
        ):
            argument.annotation = ast.parse(argument.annotation.value, mode="eval").body
    # The callbacks of a blocking client are plain functions.
    return ast.unparse(node.args).replace("Awaitable[object]", "object")


def _arguments(node: ast.FunctionDef | ast.AsyncFunctionDef) -> str:
    parts = [argument.arg for argument in node.args.args[1:]]
    if node.args.vararg is not None:
        parts.append(f"*{node.args.vararg.arg}")
    parts += [f"{argument.arg}={argument.arg}" for argument in node.args.kwonlyargs]
    if node.args.kwarg is not None:
        parts.append(f"**{node.args.kwarg.arg}")
    return ", ".join(parts)


def _documentation(node: ast.FunctionDef | ast.AsyncFunctionDef) -> str:
    text = ast.get_docstring(node, clean=True)
    if not text:
        return ""
    text = text.replace("async with", "with").replace("async for", "for")
    lines = text.split("\n")
    return f'"""{text}"""\n' if len(lines) == 1 else f'"""{text}\n"""\n'


def _header(name: str, module: str) -> str:
    return (
        f'"""The blocking {name}. Generated by tools/generate_sync_client.py from {module}/: change that, '
        'not this file."""\n\nfrom __future__ import annotations\n\n'
    )


def _imports(text: str, source: ast.Module, module: str) -> str:
    """Return the imports of the generated class: for its own code, and for the names in its signatures."""
    used = {node.id for node in ast.walk(ast.parse(text)) if isinstance(node, ast.Name)}
    places = _places(used, source, f"ottla.client.{SOURCES[module]}")
    own = next(name for name, file in CLASSES.items() if file == module)
    places.setdefault(f"ottla.client.{SOURCES[module]}", set()).add(f"{own} as Asynchronous{own}")
    for name, place in _MACHINERY.items():
        if name in used:
            places.setdefault(place, set()).add(name)
    at_run_time = {
        "Portal",
        "SendQueue",
        "RecordCalls",
        "given",
        "run_in_threads",
        "contextmanager",
        f"{own} as Asynchronous{own}",
    } | _at_definition(text)
    lines, typed = ["from typing import TYPE_CHECKING"], []
    for place in sorted(places):
        now = places[place] & at_run_time
        if now:
            lines.append(f"from {place} import {', '.join(sorted(now))}")
        if places[place] - now:
            typed.append(f"    from {place} import {', '.join(sorted(places[place] - now))}")
    return "\n".join(sorted(lines)) + "\n\nif TYPE_CHECKING:\n" + "\n".join(typed) + "\n"


_MACHINERY = {
    "Portal": "ottla.client.sync._portal",
    "SendQueue": "ottla.client.sync._send_queue",
    "RecordCalls": "ottla.client.sync._record_calls",
    "given": "ottla.client.sync._portal",
    "run_in_threads": "ottla.client.sync._handler_threads",
    "Future": "concurrent.futures",
    "Generator": "collections.abc",
    "Iterator": "collections.abc",
    "contextmanager": "contextlib",
    "Self": "typing",
}


def _places(used: set[str], source: ast.Module, module: str) -> dict[str, set[str]]:
    """Return the modules of the names in signatures: the source imports or defines them."""
    places: dict[str, set[str]] = {}
    for node in ast.walk(source):
        if isinstance(node, ast.ImportFrom) and node.module is not None:
            for alias in node.names:
                if (alias.asname or alias.name) in used:
                    shown = alias.name if alias.asname is None else f"{alias.name} as {alias.asname}"
                    places.setdefault(node.module, set()).add(shown)
    defined = {name for node in source.body for name in _defined(node)} & used
    if defined - CLASSES.keys() - set(dir(builtins)):
        places[module] = defined - CLASSES.keys() - set(dir(builtins))
    return places


def _defined(node: ast.stmt) -> list[str]:
    if isinstance(node, ast.ClassDef | ast.FunctionDef):
        return [node.name]
    if isinstance(node, ast.TypeAlias):
        return [node.name.id]
    targets = node.targets if isinstance(node, ast.Assign) else [node.target] if isinstance(node, ast.AnnAssign) else []
    return [target.id for target in targets if isinstance(target, ast.Name)]


def _at_definition(text: str) -> set[str]:
    """Return the names in type parameters, base classes and default values, which are evaluated at run time."""
    found: set[str] = set()
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.ClassDef):
            heads = (*node.type_params, *node.bases)
            found |= {part.id for head in heads for part in ast.walk(head) if isinstance(part, ast.Name)}
        if isinstance(node, ast.FunctionDef):
            for default in (*node.args.defaults, *node.args.kw_defaults):
                if default is not None:
                    found |= {part.id for part in ast.walk(default) if isinstance(part, ast.Name)}
    return found


def _indent(text: str) -> str:
    return "\n".join(f"    {line}" if line.strip() else "" for line in text.split("\n"))


def _indented(text: str) -> str:
    return _indent(text)


def _formatted(text: str) -> str:
    ruff = Path(sys.executable).with_name("ruff")
    command = [str(ruff) if ruff.exists() else "ruff"]
    for step in (["check", "--fix", "--quiet", "--select", "I,RUF100"], ["format", "--quiet"]):
        arguments = [*command, *step, "--stdin-filename", str(TARGET / "_generated.py"), "-"]
        done = subprocess.run(arguments, input=text, capture_output=True, text=True, check=False, cwd=ROOT)
        if not done.stdout:
            raise RuntimeError(done.stderr + text)
        text = done.stdout
    return text


if __name__ == "__main__":
    sys.exit(main())
