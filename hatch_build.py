"""Compiles the modules of `MODULES` if there is a C compiler; otherwise the wheel is pure Python.

Each of them is Python, and a `.pxd` file beside it has the types that let Cython make C of it. The few `.pyx` files
work with bytes or system calls; without them, Python functions do their work. `OTTLA_PURE=1` compiles nothing.

`python hatch_build.py` compiles in place what has changed in a checkout, and `python hatch_build.py --remove` leaves
the checkout in pure Python.
"""

from __future__ import annotations

import argparse
import ast
import os
import re
import runpy
import shlex
import subprocess
import sysconfig
import tempfile
from collections.abc import Collection
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

try:
    from hatchling.builders.hooks.plugin.interface import BuildHookInterface
except ImportError:  # compiling in place needs no build backend
    BuildHookInterface = object

MODULES: dict[str, dict[str, bool]] = {
    # The loops over records.
    "records/scan": {"boundscheck": False, "wraparound": False, "initializedcheck": False},
    "records/columns": {},
    "formats/values/json_scan": {"wraparound": False},
    "formats/values/avro_scan": {"wraparound": False},
    "sql/columnar/loops": {"wraparound": False},
    # The steps that a broker takes for each request.
    "wire/compiled_codec": {"boundscheck": False, "wraparound": False},
    "wire/frame": {},
    "runtime/turn": {},
    "net/deferred": {},
    "net/connection": {},
    "net/outbox": {},
    "broker/server/dispatch": {},
    "broker/handlers/produce": {},
    "broker/replicas/append_group": {},
    "broker/replicas/acknowledgement": {},
    "broker/replicas/purgatory": {},
    "broker/replicas/timeouts": {},
    "records/compiled_header": {},
    "records/produce_batch": {},
    # A thread that must not take the interpreter lock.
    "storage/flush/submit_loop": {},
}
"""The compiled modules of `src/ottla`, with their own directives. They call each other in C, so it is all or none."""
OPTIMIZATIONS = {
    "records/scan": ["-O2"],
    "records/columns": ["-O2"],
    "formats/values/json_scan": ["-O3"],
    "formats/values/avro_scan": ["-O2"],
    "sql/columnar/loops": ["-O2"],
    "wire/compiled_codec": ["-O2"],
}
"""In place of -O1, which takes half the time to compile. The other modules mostly call Python, and gain nothing."""
DIRECTIVES = {
    "language_level": 3,
    # Its annotations are for Python; the types for C are in the .pxd.
    "annotation_typing": False,
    "auto_pickle": False,
    # Plain C methods, which are called faster than Cython's own function objects, and are less code to compile.
    "binding": False,
}
CYTHON_GRAMMAR = (3, 11)
"""Cython cannot parse type parameters, and silently takes `except A, B` for `except A as B`."""
GENERIC_BASE = re.compile(r"^(class \w+)\(Generic\[\w+\]\):", re.MULTILINE)
SUFFIX = sysconfig.get_config_var("EXT_SUFFIX")


class CannotCompile(Exception):
    """Why there is no compiled module."""


class CompileHook(BuildHookInterface):
    """Adds the extensions to the wheel."""

    _scratch: tempfile.TemporaryDirectory[str] | None = None

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if self.target_name != "wheel":
            return
        root = Path(self.root)
        try:
            if os.environ.get("OTTLA_PURE"):
                raise CannotCompile("OTTLA_PURE is set")
            if version == "editable":
                compile_in_place(root)
                return
            self._scratch = tempfile.TemporaryDirectory()
            extensions = compile_modules(MODULES, root, Path(self._scratch.name))
        except CannotCompile as reason:
            self.app.display_warning(f"ottla is built as pure Python: {reason}")
            if version == "editable":
                remove_in_place(root)
            return
        for name, extension in extensions.items():
            build_data["force_include"][str(extension)] = f"ottla/{name}{SUFFIX}"
        build_data["pure_python"] = False
        build_data["infer_tag"] = True

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        if self._scratch is not None:
            self._scratch.cleanup()


def compile_in_place(root: Path) -> list[str]:
    """Compile the modules of a checkout that have changed, and return their names. Raises ``CannotCompile``."""
    package = root / "src" / "ottla"
    sources = runpy.run_path(str(package / "_compiled_sources.py"))
    files = [path.relative_to(package).as_posix() for name in MODULES for path in _sources_of(package, name)]
    checksums = sources["checksums_of"](files)
    changed = sources["changed_since_compiled"](files)
    # A .pxd file is also a part of the modules that import its types.
    types_changed = any(file.endswith(".pxd") for file in changed)
    names = [
        name
        for name in MODULES
        if types_changed or {f"{name}.py", f"{name}.pyx"} & set(changed) or not (package / f"{name}{SUFFIX}").exists()
    ]
    # On the same file system, so that each file is replaced and not written into: a process may have it mapped.
    with tempfile.TemporaryDirectory(dir=root, prefix=".compiled-") as scratch:
        for name, extension in compile_modules(names, root, Path(scratch)).items():
            extension.replace(package / f"{name}{SUFFIX}")
    sources["record_compiled"](checksums)
    return names


def remove_in_place(root: Path) -> None:
    package = root / "src" / "ottla"
    for name in MODULES:
        (package / f"{name}{SUFFIX}").unlink(missing_ok=True)
    Path(runpy.run_path(str(package / "_compiled_sources.py"))["CHECKSUMS"]).unlink(missing_ok=True)


def compile_modules(names: Collection[str], root: Path, directory: Path) -> dict[str, Path]:
    """Compile modules of the checkout at ``root`` into ``directory``. Raises ``CannotCompile``."""
    built: dict[str, Future[Path]] = {}
    with ThreadPoolExecutor(os.cpu_count()) as compilers:
        # Cython translates one module at a time, while the C compilers work on the earlier ones.
        for name in names:
            # Without a compiler, translating the other modules would only delay the installation.
            if any(extension.done() and extension.exception() for extension in built.values()):
                break
            built[name] = compilers.submit(_compile_c, name, _translate(name, root, directory))
    return {name: extension.result() for name, extension in built.items()}


def _sources_of(package: Path, name: str) -> list[Path]:
    return [path for suffix in (".py", ".pyx", ".pxd") if (path := package / f"{name}{suffix}").exists()]


def _translate(name: str, root: Path, directory: Path) -> Path:
    try:
        from Cython.Compiler.Main import compile_single
        from Cython.Compiler.Options import CompilationOptions, default_options
    except ImportError as error:
        raise CannotCompile(f"no Cython ({error})") from error
    source = _sources_of(root / "src" / "ottla", name)[0]
    text = source.read_text(encoding="utf-8")
    if source.suffix == ".py":
        try:
            ast.parse(text, source.name, feature_version=CYTHON_GRAMMAR)
        except SyntaxError as error:
            raise CannotCompile(f"Cython needs older syntax: {error}") from error
    if GENERIC_BASE.search(text):
        # An extension type cannot derive from `Generic`, which only type checkers need.
        source = directory / source.name
        source.write_text(GENERIC_BASE.sub(r"\1:", text), encoding="utf-8")
    c_file = directory / f"{source.stem}.c"
    options = CompilationOptions(
        default_options,
        output_file=str(c_file),
        compiler_directives=DIRECTIVES | MODULES[name],
        include_path=[str(root / "src")],
    )
    if compile_single(str(source), options, full_module_name=f"ottla.{name.replace('/', '.')}").num_errors:
        raise CannotCompile(f"Cython refuses {source.name}")
    return c_file


def _compile_c(name: str, c_file: Path) -> Path:
    extension = c_file.with_name(f"{c_file.stem}{SUFFIX}")
    command = [
        *shlex.split(sysconfig.get_config_var("LDSHARED") or "cc -shared"),
        "-Wl,-x",  # Local symbols are a tenth of the file.
        *OPTIMIZATIONS.get(name, ["-O1"]),
        "-DNDEBUG",  # Else Python's headers assert the type of an object at each access. Our own assertions stay.
        *("-fPIC", "-fno-plt", "-I", sysconfig.get_path("include"), str(c_file), "-o", str(extension)),
    ]
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise CannotCompile(f"no C compiler ({error})") from error
    if done.returncode != 0:
        raise CannotCompile(f"the C compiler failed: {done.stderr[-300:]}")
    return extension


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="Compile the modules of this checkout that have changed.")
    parser.add_argument("--remove", action="store_true", help="remove the compiled modules instead")
    here = Path(__file__).resolve().parent
    if parser.parse_args().remove:
        remove_in_place(here)
    else:
        print("compiled:", ", ".join(compile_in_place(here)) or "nothing has changed")
