"""What `ottla connect copy` does about an earlier or interrupted run, and about the names of other copies."""

from unittest.mock import Mock, call

import click
import pytest

from ottla.cli.connect import copies
from ottla.cli.options import Failure
from ottla.connect.copies.reports import TableProgress


def test_a_connector_whose_old_offsets_remain_is_deleted_again() -> None:
    worker = Mock(**{"call.side_effect": [KeyboardInterrupt, None]})
    with pytest.raises(KeyboardInterrupt):
        copies._put(worker, {"name": "shop"}, is_new=True)
    assert worker.call.call_args_list == [call("DELETE", "shop", "/offsets"), call("DELETE", "shop")]


def test_a_name_whose_topics_another_copy_would_read_is_refused() -> None:
    request = Mock()
    request.name = "shop.eu"
    with pytest.raises(click.UsageError, match="--name"):
        copies.create(Mock(), request)


@pytest.mark.parametrize(
    ("tasks", "shown"),
    [
        ([], "has no tasks"),
        ([Mock(state="UNASSIGNED", trace=None)], "not running"),
        ([Mock(state="RUNNING", trace="table t is being rebuilt, because it would lose a row")], "would lose"),
    ],
)
def test_the_offsets_of_an_earlier_run_are_no_success(
    tasks: list[Mock], shown: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(copies, "_POLL_SECONDS", 0)
    worker = Mock()
    worker.call.return_value = {"offsets": []}
    worker.tables.return_value = [TableProgress(table="t", source="s", topic="t", phase="streaming", end=3, lag=0)]
    worker.connector.return_value = Mock(tasks=tasks)
    with pytest.raises(Failure, match="nothing was copied"):
        copies.follow(worker, "shop", 0, stall_seconds=0)
    assert shown in capsys.readouterr().out
