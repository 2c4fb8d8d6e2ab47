"""The settings that a task has derived, in the status topic. Covers: connect/runtime/status_store."""

import pytest
from msgspec import UNSET

from ottla.connect.runtime.status_store import Status, Statuses
from ottla.connect.runtime.stored_json import TaskId


@pytest.mark.parametrize(("size", "is_stored"), [(1000, True), (1_000_000, False)])
def test_a_status_always_fits_in_a_record(size: int, is_stored: bool) -> None:
    statuses, task, config = Statuses(), TaskId("shop", 0), {"tables": "x" * size}
    for record in statuses.put(task, Status(state="RUNNING", worker_id="w", generation=1, task_config=config)).records:
        statuses.apply(record, 0)
    stored = statuses.find(task)
    assert stored is not None
    assert (stored.state, stored.task_config) == ("RUNNING", config if is_stored else UNSET)
