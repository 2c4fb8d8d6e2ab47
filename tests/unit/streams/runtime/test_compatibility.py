"""Which changes of a topology may resume from the committed state. Covers: streams/runtime/compatibility."""

from collections.abc import Callable
from typing import Any

import pytest

from ottla.client import OffsetAndMetadata
from ottla.operations.applications.processor_metadata import METADATA_BYTES_MAX
from ottla.streams import App, Calendar, Hopping, Session, Sliding, StateError, Tumbling
from ottla.streams.runtime.checkpoints import Checkpoint, encode
from ottla.streams.runtime.compatibility.check import StateCheck
from ottla.streams.runtime.compatibility.shapes import shape_metadata
from ottla.streams.topology import SubTopology, Topology

Define = Callable[[App], object]
WRITTEN = Checkpoint(topic_id=bytes(16), start_offset=0, end_offset=5)


def built(define: Define) -> tuple[Topology, SubTopology]:
    """Return a topology, and its part that reads the topic ``in``."""
    app = App("a", "127.0.0.1:1")
    define(app)
    return app.topology, next(part for part in app.topology.split() if "in" in part.topics)


def resume(before: Define, after: Define, *, metadata: str | None = None, has_shapes: bool = True) -> None:
    topology, former = built(before)
    changelogs = {topology.changelog(store.name): WRITTEN for store in former.stores}
    if metadata is None:
        metadata = encode(changelogs, shape_metadata(former) if has_shapes else {}, former.number)
    assert len(metadata) <= METADATA_BYTES_MAX
    topology, part = built(after)
    empty = {store.name for store in part.stores} - {store.name for store in former.stores}
    StateCheck(topology, part, {"in": OffsetAndMetadata(5, metadata)}, empty).run(changelogs)


def counts(*names: str, windows: Any = None) -> Define:
    def define(app: App) -> None:
        grouped = app.stream("in").group_by_key()
        for name in names:
            (grouped if windows is None else grouped.window(windows)).count(name=name)

    return define


def table(then: Callable[[Any], object] = id, name: str = "rows") -> Define:
    return lambda app: then(app.table("in", name=name))


def grouped(rows: Any) -> None:
    rows.group_by(bytes, key=bytes, name="groups").count(name="sizes")


def joined_by_foreign_key(app: App) -> None:
    app.table("in", name="rows").join(app.table("other", name="other"), max, foreign_key=bytes, name="joined")


WINDOWS = [
    *(None, Tumbling("1m"), Tumbling("1h"), Hopping("1h", "1m"), Sliding("1m"), Sliding("1h"), Session("1m")),
    *(Session("1h"), Calendar("day", "UTC"), Calendar("day", "Asia/Tokyo"), Calendar("hour", "UTC")),
]


@pytest.mark.parametrize("before", WINDOWS)
def test_a_store_resumes_only_with_the_windows_that_it_was_built_with(before: Any) -> None:
    resume(counts("n", windows=before), counts("n", windows=before))
    resume(counts("n", windows=before), counts("n", windows=before), has_shapes=False)
    for after in WINDOWS:
        if after is not before:
            with pytest.raises(StateError, match=r"the store 'n' was built with (other|no) windows.*streams reset a"):
                resume(counts("n", windows=before), counts("n", windows=after))


def test_the_metadata_of_a_shape_is_a_storage_format() -> None:
    assert shape_metadata(built(counts("n", windows=Tumbling("1m")))[1]) == {"~": 1, "~7808a3d2": 335922034}


@pytest.mark.parametrize(
    ("before", "after", "reason"),
    [
        (table(), table(name="people"), "'people' lacks the rows of in .*--topic in --to start"),
        (counts(), table(), "'rows' lacks the rows of in"),
        (table(), table(lambda rows: rows.map(len, name="sizes")), "'sizes' lacks the rows of in"),
        (table(grouped), table(grouped, "people"), "'people' lacks the rows of in .*streams reset a"),
        (table(), table(grouped), "a-groups-repartition is new.*streams reset a"),
        (table(), joined_by_foreign_key, "a-joined-subscription-registration-topic is new"),
        (counts("n"), counts("m"), "'m' is new, and no store uses the state in a-n-changelog"),
    ],
)
def test_changes_that_would_lose_state_are_refused_unless_an_operator_has_set_the_offsets(
    before: Define, after: Define, reason: str
) -> None:
    with pytest.raises(StateError, match=reason):
        resume(before, after)
    resume(before, after, metadata="")
    resume(before, after, metadata=encode({}, subtopology=0))  # As a reset leaves it.
    resume(after, after)
    resume(after, after, has_shapes=False)


@pytest.mark.parametrize("metadata", ["AgAAAYvP5WgA", "AgAAAYvP5WgA\0", "of another library"])
def test_a_table_that_another_library_has_read_needs_a_changelog(metadata: str) -> None:
    resume(table(), table(), metadata=metadata)
    with pytest.raises(StateError, match="'rows' lacks the rows of in that were already read: its changelog is empty"):
        resume(counts(), table(), metadata=metadata)


def test_an_added_store_starts_empty_with_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    resume(counts("n", "m"), counts("n"))
    assert caplog.messages == []
    resume(counts("n"), counts("n", "m"))
    assert "new stores lack the records that were already read" in caplog.text


def test_a_table_of_a_new_input_may_replace_another_store(caplog: pytest.LogCaptureFixture) -> None:
    resume(counts("n"), lambda app: app.stream("in").join(app.table("other", name="other"), max))
    assert caplog.messages == []


def test_stores_whose_checkpoints_did_not_fit_are_not_taken_for_new() -> None:
    many = table(lambda rows: [rows.map(len, name=f"sizes{number}") for number in range(100)])
    resume(many, many)
