"""Both forms of the modules of ``ottla.records`` that ``hatch_build.py`` compiles."""

import importlib.util
from pathlib import Path
from types import ModuleType

import pytest

ROOT = Path(__file__).resolve().parents[2]
PACKAGE = ROOT / "src/ottla/records"


def load_pure(name: str) -> ModuleType:
    return _load(f"ottla.records.{name}", PACKAGE / f"{name}.py")


def load_compiled(name: str, directory: Path) -> ModuleType:
    """Compile a module now, since the installed extension may be of an older source. Skips without a compiler."""
    build = _load("hatch_build", ROOT / "hatch_build.py")
    try:
        return _load(
            f"ottla.records.{name}", build.compile_modules([f"records/{name}"], ROOT, directory)[f"records/{name}"]
        )
    except build.CannotCompile as reason:
        pytest.skip(str(reason))


def _load(name: str, path: Path) -> ModuleType:
    spec = importlib.util.spec_from_file_location(name, path)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module
