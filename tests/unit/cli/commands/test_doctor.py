"""What `ottla doctor` says of the machine and of the installation."""

from __future__ import annotations

import pytest

from ottla.cli.commands.doctor import _scanner
from ottla.records import scan


@pytest.mark.parametrize(
    ("compiled", "severity", "finding"), [(True, "ok", "compiled"), (False, "warning", "pure Python")]
)
def test_the_record_scanner_that_runs_is_named(
    monkeypatch: pytest.MonkeyPatch, compiled: bool, severity: str, finding: str
) -> None:
    monkeypatch.setattr(scan, "COMPILED", compiled)
    row = _scanner()
    assert (row.check, row.severity, row.finding) == ("record scanner", severity, finding)
    assert (row.fix is None) is compiled
