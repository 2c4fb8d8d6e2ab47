"""What the files of a restored directory contain."""

from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from harness.moments.history import Log, State, Stored, Topic
from ottla.groups.records import OffsetRecord, decode_record
from ottla.records.batch import iter_headers
from ottla.records.control import read_end_transaction
from ottla.records.reader import Record, read_records


def read_restored(data: Path) -> State:
    """Return the committed records and offsets."""
    lines = (data / "log-start-offset-checkpoint").read_text().splitlines()[2:]
    starts = {f"{name}-{index}": int(offset) for name, index, offset in map(str.split, lines)}
    state = State()
    directories = [path.parent for path in data.glob("*/partition.metadata")]
    for directory in sorted(directories, key=lambda path: int(path.name.rpartition("-")[2])):
        name = directory.name.rpartition("-")[0]
        if name == "__consumer_offsets":
            for record in _committed(directory):
                decoded = decode_record(record.key, record.value)
                assert isinstance(decoded, OffsetRecord)
                state.offsets[decoded.key.group_id, decoded.key.topic] = decoded.value.offset
        elif not name.startswith("__"):
            written = sorted(Stored(r.offset, int(r.value), r.timestamp) for r in _committed(directory))
            state.topics.setdefault(name, Topic(0, [])).logs.append(Log(starts.get(directory.name, 0), written))
    return state


def _committed(directory: Path) -> Iterator[Record]:
    log = memoryview(b"".join(path.read_bytes() for path in sorted(directory.glob("*.log"))))
    pending: dict[int, list[Record]] = defaultdict(list)
    for position, header in iter_headers(log):
        batch = log[position : position + header.size]
        if header.is_control:
            records = pending.pop(header.producer_id, [])
            yield from records if read_end_transaction(batch).committed else ()
        elif header.is_transactional:
            pending[header.producer_id] += read_records(batch)
        else:
            yield from read_records(batch)
    assert not pending, f"{directory.name} has an open transaction"
