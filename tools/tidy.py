"""The style laws that a linter cannot check, read from the syntax tree of every module in `src`.

Pure packages hold no coroutines, no clock, no files, no unseeded randomness, and never iterate over a bare set (its
order differs from run to run). Tasks are started by a supervisor or a TaskGroup. Functions, files and folders have a
size limit, class names have a meaning, every module has a docstring. Comments name the part of the program that acts,
not "somebody", and some packages must not use the words of `VAGUE_WORDS`. Connect reads no setting by a string.
`tidy_tests.py` has the rules for `tests`. `python tools/tidy.py` prints each breach as `path:line: text`.
"""

from __future__ import annotations

import ast
import io
import re
import sys
import tokenize
from collections import Counter
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path

import tidy_tests

SOURCE = Path(__file__).resolve().parent.parent / "src"
TESTS = SOURCE.with_name("tests")

PURE_PACKAGES = frozenset(
    {
        "balancing",
        "groups",
        "transactions",
        "replication",
        "shares",
        "tiering",
        "keys",
        "metadata",
        "quorum",
        "config",
        "security",
        "records",
        "re2",
        "wire",
        "model",
        "settings",
        "masking",
    }
)
FORBIDDEN_IN_PURE = frozenset(
    {
        "asyncio",
        "io",
        "logging",
        "os",
        "pathlib",
        "select",
        "selectors",
        "shutil",
        "signal",
        "socket",
        "ssl",
        "subprocess",
        "tempfile",
        "threading",
        "time",
        "uvloop",
    }
)
GENERATED = ("wire/messages/", "client/sync/_admin.py", "client/sync/_consumer.py", "client/sync/_producer.py")
# The only module that may start tasks: it awaits them and reports their crashes.
SUPERVISOR = "runtime/supervisor.py"
TASK_STARTERS = frozenset({"create_task", "ensure_future"})
# Class names that do not tell the purpose of the class.
EMPTY_NAMES = frozenset({"Manager", "Helper", "Helpers", "Util", "Utils", "Base", "Impl", "Mixin"})
_WORD = re.compile(r"[A-Z]+[a-z0-9]*")
# Words for people. In a comment they hide which part of the program is meant.
_PERSON = re.compile(r"\b(?:who|whom|whoever|nobody|somebody|everybody|anybody)\b", re.IGNORECASE)
_CODE = re.compile(r"(`+)[^`]*\1")
# Words that hide a term of the field, as patterns, with the terms to use. They count in names, comments and messages.
VAGUE_WORDS = {
    "marks?": "processor metadata, watermark or checkpoint",
    "sweeps?|swept": "prune or scan",
    "doubts?|doubtful": "unknown, ambiguous or unconfirmed",
    "twins?|likeness": "copy, equivalent or fingerprint",
    "vacat(?:e|es|ed|ing)": "delete or release",
    "promise[sd]?": "watermark bound or guarantee",
    "pieces?": "chunk, slice or block",
    "note[sd]?": "record, warning or checkpoint",
}
PLAIN_WORD_PACKAGES = (
    *("analytics/", "backup/", "broker/shares/", "shares/", "streams/"),
    *("connect/connectors/debezium/", "connect/connectors/mysql/", "connect/connectors/postgres/"),
)
_VAGUE_WORD = re.compile(rf"(?<![a-z])(?:{'|'.join(VAGUE_WORDS)})(?![a-z])")
# The verb "mark", a number's decimal mark, the notes of an exception (PEP 678), and ``Caller.note`` of CSV files.
_ORDINARY_USE = re.compile(
    r"(?<![a-z])mark(?:_[a-z]|s? (?:\w+ ){0,3}as\b)|decimal.mark|add_note|exception note|caller\.note|note=warnings"
)
VAGUE_WORDS_ALLOWED = {
    # A public parameter has this name.
    "streams/processors/stores.py": {"marks"},
    "streams/stores/session.py": {"marks"},
    "streams/stores/window.py": {"marks"},
    # The names of two fields in stored offsets.
    "connect/connectors/debezium/snapshot_queue.py": {"mark", "doubt"},
    # ``Placeholders.mark``, which the sinks have too.
    "connect/connectors/debezium/comparison/rules.py": {"mark"},
}
_CAMEL_CASE_BOUNDARY = re.compile(r"(?<=[a-z])(?=[A-Z])")
FUNCTION_LINES_MAX = 70
FILE_LINES_MAX = 700
FOLDER_MODULES_MAX = 20
# These folders have one module for each API or command.
UNLIMITED_FOLDERS = frozenset({"broker/handlers", "cli/commands", "wire/messages"})


@dataclass(frozen=True, slots=True, kw_only=True)
class Breach:
    """One place where a law is broken."""

    path: str
    line: int
    text: str

    def __str__(self) -> str:
        return f"{self.path}:{self.line}: {self.text}"


def check_tree(source: Path) -> list[Breach]:
    """Return all breaches below a source directory that contains the package `ottla`."""
    package = source / "ottla"
    breaches: list[Breach] = []
    for path in sorted(package.rglob("*.py")):
        name = path.relative_to(package).as_posix()
        breaches += check_module(name, path.read_text(encoding="utf-8"))
    return breaches + check_folders(package)


def check_tests(tests: Path) -> list[Breach]:
    """Return all breaches below a directory of tests."""
    breaches: list[Breach] = []
    for path in sorted(tests.rglob("*.py")):
        name = path.relative_to(tests).as_posix()
        found = tidy_tests.check_module(name, path.read_text(encoding="utf-8"))
        breaches += [Breach(path=name, line=line, text=text) for line, text in found]
    return breaches


def check_folders(package: Path) -> list[Breach]:
    """Return a breach for each folder with too many modules; `__init__.py` does not count."""
    modules = (path.relative_to(package) for path in package.rglob("*.py") if path.name != "__init__.py")
    counts = Counter(module.parent.as_posix() for module in modules)
    return [
        Breach(
            path=f"{folder}/__init__.py",
            line=1,
            text=f"the folder has {count} modules, {FOLDER_MODULES_MAX} are allowed: split it by subject",
        )
        for folder, count in sorted(counts.items())
        if count > FOLDER_MODULES_MAX and folder not in UNLIMITED_FOLDERS
    ]


def check_module(path: str, text: str) -> list[Breach]:
    """Return the breaches of one module; `path` is relative to the package `ottla`."""
    if path.startswith(GENERATED) and not path.endswith("__init__.py"):
        return []  # the check of the generator compares these files
    tree = ast.parse(text)
    found = [*_documentation(tree), *_names(tree), *_sizes(tree, text), *_persons(tree, text)]
    if path != SUPERVISOR:
        found += _tasks(tree)
    if path.startswith("connect/"):
        found += _settings_read_by_name(tree)
    if path.startswith(PLAIN_WORD_PACKAGES):
        found += _vague_words(text, VAGUE_WORDS_ALLOWED.get(path, ()))
    if path.partition("/")[0] in PURE_PACKAGES:
        found += [*_coroutines(tree), *_forbidden_imports(tree), *_randomness(tree), *_set_iteration(tree)]
    return [Breach(path=path, line=line, text=message) for line, message in sorted(found)]


Found = Iterator[tuple[int, str]]


def _documentation(tree: ast.Module) -> Found:
    if tree.body and ast.get_docstring(tree) is None:
        yield 1, "the module has no docstring"


def _names(tree: ast.Module) -> Found:
    for node in ast.walk(tree):
        if isinstance(node, ast.ClassDef) and not EMPTY_NAMES.isdisjoint(_WORD.findall(node.name)[-1:]):
            yield node.lineno, f"class {node.name}: the name does not say what it is"


def _sizes(tree: ast.Module, text: str) -> Found:
    lines = text.count("\n")
    if lines > FILE_LINES_MAX:
        yield FILE_LINES_MAX, f"the file has {lines} lines, {FILE_LINES_MAX} are allowed"
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            length = (node.end_lineno or node.lineno) - node.lineno + 1
            if length > FUNCTION_LINES_MAX:
                yield node.lineno, f"function {node.name} has {length} lines, {FUNCTION_LINES_MAX} are allowed"


def _persons(tree: ast.Module, text: str) -> Found:
    """Yield the words for people in comments and docstrings."""
    for line, prose in _prose(tree, text) if _PERSON.search(text) else ():
        for word in _PERSON.finditer(_CODE.sub("", prose)):
            yield line, f"{word.group()!r} in a comment: name the request, task or component"


def _vague_words(text: str, allowed: Collection[str]) -> Found:
    for number, line in enumerate(text.splitlines(), 1):
        words = _CAMEL_CASE_BOUNDARY.sub("_", line).lower()
        for word in _VAGUE_WORD.findall(_ORDINARY_USE.sub(" ", words)):
            if word not in allowed:
                terms = next(terms for pattern, terms in VAGUE_WORDS.items() if re.fullmatch(pattern, word))
                yield number, f"{word!r} is vague: use the field's term, such as {terms}"


def _prose(tree: ast.Module, text: str) -> Iterator[tuple[int, str]]:
    """Yield all comments and docstrings (of modules, classes, functions and attributes) with their lines."""
    for token in tokenize.generate_tokens(io.StringIO(text).readline):
        if token.type == tokenize.COMMENT:
            yield token.start[0], token.string
    for node in ast.walk(tree):
        match node:
            case ast.Expr(value=ast.Constant(value=str(prose))):
                yield node.lineno, prose


def _settings_read_by_name(tree: ast.Module) -> Found:
    """Find `config["name"]` where `config` is a parameter of the type `Values`, or an attribute that holds one."""
    attributes = {"values"}
    reads: set[ast.Subscript] = set()
    for function in ast.walk(tree):
        if not isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
            continue
        parameters = (*function.args.args, *function.args.kwonlyargs)
        names = {given.arg for given in parameters if given.annotation and ast.unparse(given.annotation) == "Values"}
        if not names and not any("ConnectorConfig" in ast.unparse(given) for given in parameters):
            continue
        for node in ast.walk(function):
            if isinstance(node, ast.Assign) and _last_name(node.value) in (*names, "values"):
                names |= {target.id for target in node.targets if isinstance(target, ast.Name)}
                attributes |= {target.attr for target in node.targets if isinstance(target, ast.Attribute)}
            elif isinstance(node, ast.Subscript) and isinstance(node.value, ast.Name) and node.value.id in names:
                reads.add(node)
    for node in ast.walk(tree):
        if isinstance(node, ast.Subscript) and isinstance(node.value, ast.Attribute) and node.value.attr in attributes:
            reads.add(node)
    for read in reads:
        key = read.slice
        if isinstance(key, ast.JoinedStr) or (isinstance(key, ast.Constant) and isinstance(key.value, str)):
            yield read.lineno, "a setting is read by its name, without a type: use its Setting as the key"


def _tasks(tree: ast.Module) -> Found:
    for node in ast.walk(tree):
        if isinstance(node, ast.Call) and _last_name(node.func) in TASK_STARTERS and not _in_task_group(node.func):
            yield node.lineno, "a task without a supervisor: use runtime.supervisor or a TaskGroup"


def _in_task_group(function: ast.expr) -> bool:
    """Return True for a call like `group.create_task`; tasks of the event loop or of asyncio have no supervisor."""
    owner = _last_name(function.value) if isinstance(function, ast.Attribute) else ""
    return owner.lstrip("_").split("_")[-1] == "group"


def _coroutines(tree: ast.Module) -> Found:
    for node in ast.walk(tree):
        match node:
            case ast.AsyncFunctionDef() | ast.AsyncFor() | ast.Await():
                yield node.lineno, "asynchronous code in a pure package"


def _forbidden_imports(tree: ast.Module) -> Found:
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            names = [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and node.level == 0:
            names = [node.module or ""]
        else:
            continue
        for name in names:
            if name.partition(".")[0] in FORBIDDEN_IN_PURE:
                yield node.lineno, f"import of {name} in a pure package"


def _randomness(tree: ast.Module) -> Found:
    for node in ast.walk(tree):
        if isinstance(node, ast.Call):
            name = _last_name(node.func)
            if name == "SystemRandom" or (name == "Random" and not node.args and not node.keywords):
                yield node.lineno, "unseeded randomness in a pure package"
            elif isinstance(node.func, ast.Attribute) and _last_name(node.func.value) == "random" and name != "Random":
                yield node.lineno, "the global random generator in a pure package"
            elif name in {"uuid1", "uuid4", "urandom", "token_bytes", "token_hex"}:
                yield node.lineno, f"{name} in a pure package"


def _set_iteration(tree: ast.Module) -> Found:
    """Yield loops over a set: a literal, a call of `set`, or a name that is annotated or assigned as one."""
    for scope in _scopes(tree):
        sets = _set_names(scope)
        for node in _own_nodes(scope):
            for iterated in _iterated(node):
                if _is_set(iterated, sets):
                    yield iterated.lineno, "iteration over a bare set in a pure package: its order differs between runs"


_ORDER_BLIND = frozenset({"all", "any", "frozenset", "len", "max", "min", "set", "sorted", "sum"})


def _iterated(node: ast.AST) -> Iterator[ast.expr]:
    if isinstance(node, ast.For):
        yield node.iter
    elif isinstance(node, ast.ListComp | ast.DictComp):
        yield from (generator.iter for generator in node.generators)
    elif isinstance(node, ast.Call) and _last_name(node.func) in {"list", "tuple", "iter", "enumerate"} and node.args:
        yield node.args[0]
    elif isinstance(node, ast.Call) and _last_name(node.func) not in _ORDER_BLIND:
        for argument in node.args:
            if isinstance(argument, ast.GeneratorExp):
                yield from (generator.iter for generator in argument.generators)


def _scopes(tree: ast.Module) -> Iterator[ast.Module | ast.FunctionDef]:
    yield tree
    yield from (node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef))


def _own_nodes(scope: ast.AST) -> Iterator[ast.AST]:
    for child in ast.iter_child_nodes(scope):
        yield child
        if not isinstance(child, ast.FunctionDef):
            yield from _own_nodes(child)


def _set_names(scope: ast.Module | ast.FunctionDef) -> frozenset[str]:
    names: set[str] = set()
    if isinstance(scope, ast.FunctionDef):
        arguments = [*scope.args.posonlyargs, *scope.args.args, *scope.args.kwonlyargs]
        names |= {argument.arg for argument in arguments if _is_set_annotation(argument.annotation)}
    for node in _own_nodes(scope):
        if (
            isinstance(node, ast.AnnAssign)
            and isinstance(node.target, ast.Name)
            and _is_set_annotation(node.annotation)
        ):
            names.add(node.target.id)
        elif isinstance(node, ast.Assign) and _is_set(node.value, frozenset()):
            names |= {target.id for target in node.targets if isinstance(target, ast.Name)}
    return frozenset(names)


def _is_set_annotation(annotation: ast.expr | None) -> bool:
    return annotation is not None and ast.unparse(annotation).partition("[")[0] in {"set", "frozenset", "AbstractSet"}


def _is_set(node: ast.expr, names: frozenset[str]) -> bool:
    if isinstance(node, ast.Set | ast.SetComp):
        return True
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.BitOr | ast.BitAnd | ast.Sub | ast.BitXor):
        return _is_set(node.left, names) or _is_set(node.right, names)
    if isinstance(node, ast.Call) and isinstance(node.func, ast.Name):
        return node.func.id in {"set", "frozenset"}
    return isinstance(node, ast.Name) and node.id in names


def _last_name(node: ast.expr) -> str:
    if isinstance(node, ast.Attribute):
        return node.attr
    return node.id if isinstance(node, ast.Name) else ""


def main() -> int:
    """Print the breaches; exit 1 when there are any."""
    breaches = [f"src/ottla/{breach}" for breach in check_tree(SOURCE)]
    breaches += [f"tests/{breach}" for breach in check_tests(TESTS)]
    for breach in breaches:
        print(breach)
    return 1 if breaches else 0


if __name__ == "__main__":
    sys.exit(main())
