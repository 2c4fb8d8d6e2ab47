"""The contract against import cycles finds hidden ones too. Covers: tools/import_cycles."""

import subprocess
import sys
from pathlib import Path

import pytest

pytest.importorskip("importlinter", reason="import-linter is in the dev extra")

REPOSITORY = Path(__file__).resolve().parents[2]
CONFIGURATION = """
[importlinter]
root_package = shop
contract_types =
    no_cycles: tools.import_cycles.NoCycles
[importlinter:contract:cycles]
name = cycles
type = no_cycles
"""


def lint(directory: Path, last_module: str, options: str = "") -> subprocess.CompletedProcess[str]:
    """Check a package in which a imports b, and b imports c."""
    (directory / "shop").mkdir()
    for name, text in {"__init__": "", "a": "import shop.b", "b": "import shop.c", "c": last_module}.items():
        (directory / "shop" / f"{name}.py").write_text(text)
    (directory / ".importlinter").write_text(CONFIGURATION + options)
    command = [Path(sys.executable).parent / "lint-imports", "--no-cache"]
    environment = {"PYTHONPATH": str(REPOSITORY), "PYTHONDONTWRITEBYTECODE": "1", "PYTHONUTF8": "1"}
    return subprocess.run(command, cwd=directory, env=environment, capture_output=True, encoding="utf-8", check=False)


@pytest.mark.parametrize("text", ["if TYPE_CHECKING:\n    import shop.a", "def late():\n    import shop.a"])
def test_a_hidden_cycle_is_reported_in_the_direction_of_its_imports(tmp_path: Path, text: str) -> None:
    done = lint(tmp_path, text)
    assert done.returncode == 1
    for step in ("shop.a -> shop.b", "shop.b -> shop.c", "shop.c -> shop.a"):
        assert step in done.stdout


@pytest.mark.parametrize(("text", "status", "output"), [("import shop.a", 0, "1 kept"), ("", 1, "No matches")])
def test_an_exception_is_accepted_only_while_its_import_exists(
    tmp_path: Path, text: str, status: int, output: str
) -> None:
    done = lint(tmp_path, text, "ignored_imports =\n    shop.c -> shop.a")
    assert done.returncode == status
    assert output in done.stdout
