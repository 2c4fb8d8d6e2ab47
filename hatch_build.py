"""Compiles the scanners and the column loops if there is a C compiler; otherwise the wheel is pure Python.

Each of these modules is Python; a `.pxd` file beside it has the types that let Cython make C of it. `OTTLA_PURE=1`
leaves it at that. `python hatch_build.py` compiles in place, for a checkout.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import sysconfig
import tempfile
from pathlib import Path
from typing import Any

try:
    from hatchling.builders.hooks.plugin.interface import BuildHookInterface
except ImportError:  # compiling in place needs no build backend
    BuildHookInterface = object

PACKAGES = {"scan": "ottla/records", "columns": "ottla/records", "json_scan": "ottla/analytics/decoding"}
MODULES = {
    "scan": {"boundscheck": False, "wraparound": False, "initializedcheck": False},
    "columns": {},
    "json_scan": {"wraparound": False},
}
"""The compiled modules, with their own directives."""
OPTIMIZATIONS = {"json_scan": ["-O3", "-DNDEBUG"]}
"""In place of -O2. Without NDEBUG, Python's headers assert the type of an object for each byte that is read."""
DIRECTIVES = {
    "language_level": 3,
    # Its annotations are for Python; the types for C are in the .pxd.
    "annotation_typing": False,
}


class CannotCompile(Exception):
    """Why there is no compiled module."""


class ScannerHook(BuildHookInterface):
    """Adds the extensions to the wheel."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if self.target_name != "wheel" or os.environ.get("OTTLA_PURE"):
            return
        root = Path(self.root)
        directory = None if version == "editable" else Path(tempfile.mkdtemp())
        try:
            extensions = {name: compile_module(name, root, directory) for name in MODULES}
        except CannotCompile as reason:
            self.app.display_warning(f"ottla is built as pure Python: {reason}")
            return
        if version != "editable":
            for name, extension in extensions.items():
                build_data["force_include"][str(extension)] = f"{PACKAGES[name]}/{extension.name}"
            build_data["pure_python"] = False
            build_data["infer_tag"] = True


def compile_module(name: str, root: Path, directory: Path | None = None) -> Path:
    """Compile a module of the checkout at ``root`` into ``directory``, or in place. Raises ``CannotCompile``."""
    try:
        from Cython.Compiler.Main import compile_single
        from Cython.Compiler.Options import CompilationOptions, default_options
    except ImportError as error:
        raise CannotCompile(f"no Cython ({error})") from error
    source = root / "src" / PACKAGES[name] / f"{name}.py"
    directory = directory or source.parent
    extension = directory / f"{name}{sysconfig.get_config_var('EXT_SUFFIX')}"
    with tempfile.TemporaryDirectory() as scratch:
        c_file = Path(scratch) / f"{name}.c"
        directives = DIRECTIVES | MODULES[name]
        options = CompilationOptions(default_options, output_file=str(c_file), compiler_directives=directives)
        result = compile_single(str(source), options, full_module_name=f"{PACKAGES[name].replace('/', '.')}.{name}")
        if result.num_errors:
            raise CannotCompile(f"Cython refuses {name}.py")
        built = Path(scratch) / extension.name
        command = [
            *shlex.split(sysconfig.get_config_var("LDSHARED") or "cc -shared"),
            "-Wl,-x",  # Local symbols are a tenth of the file.
            *OPTIMIZATIONS.get(name, ["-O2"]),
            *("-fPIC", "-I", sysconfig.get_path("include"), str(c_file), "-o", str(built)),
        ]
        try:
            done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
        except (OSError, subprocess.TimeoutExpired) as error:
            raise CannotCompile(f"no C compiler ({error})") from error
        if done.returncode != 0:
            raise CannotCompile(f"the C compiler failed: {done.stderr[-300:]}")
        # Replaced, not written into: a process may have the old one mapped.
        staged = directory / f".{extension.name}"
        staged.write_bytes(built.read_bytes())
        staged.replace(extension)
    return extension


if __name__ == "__main__":
    here = Path(__file__).resolve().parent
    for module in MODULES:
        print(compile_module(module, here))
