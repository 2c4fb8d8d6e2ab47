"""The bytes of Connect's group protocol, as Apache Kafka's ConnectProtocol writes them."""

import pytest

from harness.tables import each_row
from ottla.connect.runtime.group_protocol import (
    Assignment,
    WorkerState,
    assign,
    read_assignment,
    read_state,
    write_assignment,
    write_state,
)
from ottla.connect.runtime.stored_json import TaskId

URL = "http://127.0.0.1:8083/"
STATE = bytes.fromhex("00000016687474703a2f2f3132372e302e302e313a383038332f000000000000002a")
ASSIGNMENT = bytes.fromhex(
    "0000000000086c65616465722d310016687474703a2f2f3132372e302e302e313a383038332f000000000000002a"
    "000000020002646200000002ffffffff0000000000036f757400000002ffffffff00000000"
)


def test_the_state_of_a_worker_is_written_and_read_as_by_apache_kafka() -> None:
    assert write_state(WorkerState(URL, 42)) == STATE
    assert read_state(STATE) == WorkerState(URL, 42)


def test_an_assignment_is_written_and_read_as_by_apache_kafka() -> None:
    assignment = Assignment(
        leader="leader-1", leader_url=URL, config_offset=42, tasks=(TaskId("db", 0), TaskId("out", 0))
    )
    assert write_assignment(assignment) == ASSIGNMENT
    assert read_assignment(ASSIGNMENT) == assignment


@each_row("length", range(len(ASSIGNMENT)))
def test_an_assignment_that_is_cut_off_is_refused(length: int) -> None:
    with pytest.raises(ValueError, match="truncated"):
        read_assignment(ASSIGNMENT[:length])


def test_tasks_are_shared_evenly_whatever_their_order() -> None:
    shares = assign(map(TaskId.parse, ["c-0", "a-0", "b-1", "b-0", "b-2"]), ["two", "one"])
    assert shares == {"one": (("a", 0), ("b", 1), ("c", 0)), "two": (("b", 0), ("b", 2))}
    for tasks in shares.values():
        assignment = Assignment(leader="one", leader_url=URL, config_offset=1, tasks=tasks)
        assert read_assignment(write_assignment(assignment)) == assignment
    assert assign([], ["one"]) == {"one": ()}
