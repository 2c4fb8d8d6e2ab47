"""Sends a table to a topic, batch by batch, in one transaction.

An error after the first record was sent has an exception note (PEP 678) that says what the topic holds.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any, Final
from uuid import uuid4

import pyarrow as pa

from ottla.analytics.errors import AnalyticsError
from ottla.analytics.field_names import FieldNames
from ottla.analytics.scans.execution import Execution
from ottla.analytics.scans.table import Table
from ottla.analytics.writing.destination import Destination, any_has_nan, sample_destination
from ottla.analytics.writing.records import Record, RecordEncoder, Target
from ottla.analytics.writing.tables import SourceColumn, batches_of, with_textual_times
from ottla.client import Delivery
from ottla.client.sync import Producer
from ottla.formats.detection.detector import Detected
from ottla.formats.framing import Part
from ottla.formats.registry_client import RegistryClient

ROWS_AT_ONCE: Final = 4096
TRANSACTION_TIMEOUT_MS: Final = 900_000
"""The most that brokers allow by default."""


def write_table(
    data: Any,
    sql_types: Mapping[str, Any],
    target: Target,
    *,
    execution: Execution,
    registry: RegistryClient | None,
    producer_arguments: Mapping[str, Any],
    source_formats: Mapping[Part, Detected],
    source_tables: Collection[Table],
    field_names: FieldNames,
    warn: Callable[[str], None],
) -> int:
    """Write all rows and return their number. ``sql_types`` are those of a query's columns, by name.

    ``source_formats`` are the binary formats in which the query has read ``_key`` and ``_value``.
    """
    with _refusing(target.topic):
        batches = with_textual_times(batches_of(data))
        columns = [SourceColumn(field, sql_types.get(field.name), field_names) for field in batches.schema]
        destination = sample_destination(execution, target.topic, source_formats)
        source_has_nan = partial(any_has_nan, execution, source_tables)
        encoder = RecordEncoder(columns, target, registry, destination, field_names, source_has_nan=source_has_nan)
        if encoder.partitions_by_key and destination.partitions_without_windows:
            raise ValueError(
                "its keys have windows, and are partitioned without them, unlike those of this write; select "
                "_partition and use keep_partitions=True"
            )
        if encoder.partitions_by_key and "partitioner" not in producer_arguments:
            _require_default_partitioner(destination)
        if not target.transaction and producer_arguments.get("transactional_id"):
            raise ValueError("transactional.id is set, but the rows are to be written without a transaction")
    write = _write_transaction if target.transaction else _write_directly
    count = write(_chunks(batches, encoder, target.topic, execution), target.topic, producer_arguments)
    for warning in (encoder.key_warning, encoder.nan_warning):
        if count and warning is not None:
            warn(warning)
    return count


def _require_default_partitioner(destination: Destination) -> None:
    if destination.partitioner != "default":
        raise ValueError(
            "it has keys in other partitions than this write would choose, where they would not be replaced; use "
            "keep_partitions=True, or choose with the client setting "
            f"partitioner={destination.partitioner or 'default'}"
        )


def _chunks(
    batches: Iterable[pa.RecordBatch], encoder: RecordEncoder, topic: str, execution: Execution
) -> Iterator[list[Record]]:
    with _refusing(topic):
        for batch in batches:
            for start in range(0, len(batch), ROWS_AT_ONCE):
                execution.check_cancelled()
                yield encoder.encode(batch.slice(start, ROWS_AT_ONCE))
    execution.check_cancelled()
    encoder.register()


@contextmanager
def _refusing(topic: str) -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise AnalyticsError(f"cannot write to {topic}: {error}") from None


def _write_transaction(chunks: Iterable[list[Record]], topic: str, given: Mapping[str, Any]) -> int:
    arguments = {
        "transactional_id": f"ottla-query-{uuid4()}",
        "transaction_timeout_ms": TRANSACTION_TIMEOUT_MS,
        **given,
    }
    delivery = Delivery()
    outcome = "no record was committed"
    try:
        with Producer(**arguments) as producer, producer.transaction():
            _send(producer, topic, chunks, delivery)
            outcome = "the commit was not confirmed: the topic has either all records or none"
        outcome = "all records were committed"
        # A commit is confirmed before its markers reach the partitions, so a query could still miss some rows. The
        # next producer with the same id starts only after that.
        with Producer(**arguments):
            return delivery.acknowledged
    except BaseException as error:
        error.add_note(outcome)
        raise


def _write_directly(chunks: Iterable[list[Record]], topic: str, arguments: Mapping[str, Any]) -> int:
    delivery = Delivery()
    try:
        with Producer(**arguments) as producer:
            _send(producer, topic, chunks, delivery)
    except BaseException as error:
        unconfirmed = delivery.failed + delivery.pending
        unconfirmed_text = f"; {unconfirmed:,} more were sent but not acknowledged" if unconfirmed else ""
        error.add_note(f"{delivery.acknowledged:,} records were written{unconfirmed_text}")
        raise
    return delivery.acknowledged


def _send(producer: Producer, topic: str, chunks: Iterable[list[Record]], delivery: Delivery) -> None:
    producer.partitions_for(topic)  # A topic that cannot be created gets no schema.
    for chunk in chunks:
        for partition, records in _by_partition(chunk).items():
            producer.send_columns(
                topic,
                [record.key for record in records],
                [record.value for record in records],
                [record.timestamp_ms for record in records],
                record_headers=[record.headers for record in records],
                partition=partition,
                delivery=delivery,
            )
        if delivery.error is not None:
            break
    producer.flush()
    if delivery.error is not None:
        raise delivery.error


def _by_partition(records: Sequence[Record]) -> Mapping[int | None, list[Record]]:
    groups = defaultdict(list)
    for record in records:
        groups[record.partition].append(record)
    return groups
