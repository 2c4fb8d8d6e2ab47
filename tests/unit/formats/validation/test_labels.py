"""The judgement of a batch by its labels, against reading each record as a consumer does."""

from random import Random
from uuid import UUID

from harness import seeds
from ottla.formats.framing import frame, framed, header_value
from ottla.formats.validation.labels import Accepted, LabelledColumn, Rejected, Verdict, read_label
from ottla.records.batch import read_header
from ottla.records.builder import build_batch
from ottla.records.reader import Record, read_body
from ottla.records.scan import scan

REGISTERED = (1, 256, UUID(int=1))
VALUES = (None, b"", b"\0\0\0\1", b"\1\0\0\0\1", b"text", frame(1, b""), frame(2, b"a"), frame(256, b"a"))
HEADERS = (None, b"", frame(1, b""), header_value(UUID(int=1)), header_value(UUID(int=2)))


def verdict_of(label: bytes) -> Verdict:
    return Accepted() if read_label(label)[0] in REGISTERED else Rejected("is unknown")


def is_valid(record: Record) -> bool:
    try:
        return record.value is None or framed("value", record.value, record.headers).schema in REGISTERED
    except ValueError:
        return False


def test_exactly_the_records_without_a_registered_schema_are_named() -> None:
    rng = Random(seeds.seed())
    for _ in range(2000):
        header_share = rng.choice((0, 0.5, 1))
        records = []
        for value in rng.choices(VALUES, k=rng.randint(1, 4)):
            headers = (("__value_schema_id", rng.choice(HEADERS)),) if rng.random() < header_share else ()
            records.append(Record(0, 0, b"key", value, headers))
        batch = build_batch(records)
        body = memoryview(read_body(batch, read_header(batch)))
        findings = LabelledColumn("value", body, scan(read_header(batch), body)).judge(verdict_of)
        invalid = [index for index, record in enumerate(records) if not is_valid(record)]
        assert [error.batch_index for error in findings.errors] == invalid, records
