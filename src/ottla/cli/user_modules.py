"""Imports the module that a command line names: ``MODULE[:NAME]`` or ``FILE.py[:NAME]``."""

import sys
from importlib import import_module
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from types import ModuleType

import click


def split_target(target: str) -> tuple[str, str]:
    """Return the module or file, and the name in it, which is empty if the target has none."""
    source, colon, name = target.rpartition(":")
    return (source, name) if colon else (target, "")


def import_source(source: str) -> ModuleType:
    """Import a module or a file. Raises ``click.UsageError`` if it does not exist, and whatever its code raises."""
    return _import_file(Path(source)) if source.endswith(".py") else _import_module(source)


def _import_file(path: Path) -> ModuleType:
    if not path.is_file():
        raise click.UsageError(f"the file {path} does not exist")
    name = "__application__" if path.stem in sys.modules else path.stem
    spec = spec_from_file_location(name, path)
    assert spec is not None
    assert spec.loader is not None
    sys.path.insert(0, str(path.resolve().parent))
    module = sys.modules[name] = module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def _import_module(name: str) -> ModuleType:
    if not all(part.isidentifier() for part in name.split(".")):
        raise click.UsageError(f"{name!r} is neither the name of a module nor a .py file")
    sys.path.insert(0, str(Path.cwd()))
    try:
        return import_module(name)
    except ModuleNotFoundError as error:
        if not f"{name}.".startswith(f"{error.name}."):
            raise  # One of the module's own imports has failed.
        raise click.UsageError(f"there is no module {name!r} in the working directory or on sys.path") from None
