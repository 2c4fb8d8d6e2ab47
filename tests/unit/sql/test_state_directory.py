"""Each standalone server has a directory of its own, and finds it again. Covers: sql/state_directory."""

from __future__ import annotations

from pathlib import Path

import pytest

from ottla.sql.state_directory import default_state_directory


def test_clusters_and_servers_share_no_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    root = tmp_path / "ottla" / "sql"
    with (
        default_state_directory("a") as first,
        default_state_directory("a") as second,
        default_state_directory("../b") as other,
    ):
        assert (first, second, other) == (root / "a" / "0", root / "a" / "1", root / "%2E%2E%2Fb" / "0")
    with default_state_directory("a") as restarted:
        assert restarted == first
    assert root.stat().st_mode & 0o077 == 0


def test_without_a_usable_directory_there_is_a_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "file").touch()
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "file"))
    with default_state_directory("a") as directory:
        assert directory is None
    assert "each start restores all state from the changelogs" in caplog.text
