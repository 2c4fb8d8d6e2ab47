"""The names that other packages take from the client. Covers: client/_internal."""

import ast
import inspect
import subprocess
import sys
from importlib import import_module

from ottla.client import _internal


def test_the_type_checker_and_the_interpreter_see_the_same_names() -> None:
    tree = ast.parse(inspect.getsource(_internal))
    imports = [node for node in ast.walk(tree) if isinstance(node, ast.ImportFrom)]
    declared = {alias.name: node.module for node in imports if node.module.startswith("ottla.") for alias in node.names}
    assert declared == _internal._MODULE_OF
    for name, module in declared.items():
        assert getattr(_internal, name) is getattr(import_module(module), name)
    assert not hasattr(_internal, "Accumulator")


def test_a_name_loads_only_its_own_module() -> None:
    def loaded(module: str) -> set[str]:
        program = f"import sys; from {module} import read_properties; print(*sys.modules)"
        return set(subprocess.check_output([sys.executable, "-c", program], text=True).split())

    assert loaded("ottla.client._internal") - loaded("ottla.client._config.properties_file") == {_internal.__name__}
