"""Today's broker uses the key index of a release. `tools/release_fixture/key_index.py` writes the archives."""

from pathlib import Path

import pytest

from harness.released_key_index import assert_histories
from harness.started import started
from release_fixture.archives import archives_of, name_of, unpack
from release_fixture.key_index import ROUNDS, append_round, index_files


@pytest.mark.parametrize("archive", archives_of("key_index"), ids=name_of)
def test_histories_and_conditional_appends_continue_from_the_stored_files(archive: Path, tmp_path: Path) -> None:
    unpack(archive, tmp_path)
    written = {path: path.stat().st_mtime_ns for path in index_files(tmp_path)}
    assert written
    with started(tmp_path, "--config", "server.properties", lines=1, cwd=tmp_path) as (_, addresses):
        bootstrap = addresses["bootstrap"]
        assert_histories(bootstrap, ROUNDS)
        # The broker would silently replace a file that it cannot read, and give the same answers.
        assert {path: path.stat().st_mtime_ns for path in index_files(tmp_path)}.items() >= written.items()
        append_round(bootstrap, ROUNDS)
        assert_histories(bootstrap, ROUNDS + 1)
