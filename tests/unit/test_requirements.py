"""A requirement excludes a newer release only for a stated incompatibility. Covers: pyproject.toml.

An upper bound keeps Ottla from installing beside any package that needs a newer release.
"""

import re
from pathlib import Path

PYPROJECT = Path(__file__).resolve().parents[2] / "pyproject.toml"
UPPER_BOUND = re.compile(r"""["'][\w.-]+ *(\[[^]]*\])?[^"';]*(<=?|==|~=) *\d""")
REASON = re.compile(r"# Incompatible with \S+ \d[\d.]*: \S")


def unexplained_bounds(text: str) -> list[str]:
    """Return the lines with an upper bound that do not follow `# Incompatible with NAME VERSION: what fails`."""
    lines = [line.strip() for line in text.splitlines()]
    return [
        line
        for previous, line in zip(["", *lines], lines, strict=False)
        if not line.startswith("#") and UPPER_BOUND.search(line) and not REASON.match(previous)
    ]


def test_an_upper_bound_states_its_incompatibility():
    assert unexplained_bounds(PYPROJECT.read_text()) == [], unexplained_bounds.__doc__


def test_each_form_of_upper_bound_is_found():
    for line in ('"a>=1,<2",', 'extra = ["b>=1", "a==2.0.1"]', '"a[b,c] ~= 1.2",', "'a<=3; os_name == \"posix\"',"):
        assert unexplained_bounds(f"# Later releases are larger.\n{line}") == [line]
        assert unexplained_bounds(f"# Incompatible with a 4.0: it has no `parse`.\n{line}") == []
    assert unexplained_bounds("\"a>=1,!=1.3; python_version < '3.14'\",") == []
