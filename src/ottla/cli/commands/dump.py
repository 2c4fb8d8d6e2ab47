"""`ottla dump`: print the content of the files of a data directory, without a broker."""

from pathlib import Path
from typing import Any, Final

import click
import msgspec

from ottla.cli.options import HELP_NAMES, Failure, Number, output_option
from ottla.cli.output.printing import Column, moment, print_data, say, show_all, size_text
from ottla.cli.output.rows import (
    AbortedRow,
    BatchRow,
    CheckpointRow,
    EpochRow,
    IndexRow,
    ProducerEntryRow,
    PropertyRow,
    SegmentRow,
    StoredRecord,
    TimeIndexRow,
)

SHAPES: Final = (
    SegmentRow
    | BatchRow
    | StoredRecord
    | IndexRow
    | TimeIndexRow
    | AbortedRow
    | ProducerEntryRow
    | EpochRow
    | CheckpointRow
    | PropertyRow
)
WIDE: Final = frozenset(("crc", "timestamp_type", "headers", "base_sequence", "producer_epoch", "batches"))


@click.command(name="dump", context_settings=HELP_NAMES)
@click.argument("paths", metavar="PATH...", nargs=-1, required=True, type=click.Path(path_type=Path, exists=True))
@click.option("-r", "--records", is_flag=True, help="Print the records of a log instead of its batches.")
@click.option("-n", "--count", type=Number(0), help="Stop after this many rows per file.")
@output_option(list[SHAPES])  # type: ignore[valid-type]  # a shape is data here
def command(paths: tuple[Path, ...], *, records: bool, count: int | None, output: str) -> int:
    """Print the contents of data files. Changes nothing and needs no broker.

    PATH is a segment (.log), an index (.index, .timeindex, .txnindex, .keys), a producer snapshot (.snapshot), a
    metadata snapshot (.checkpoint), leader-epoch-checkpoint, *-offset-checkpoint, quorum-state, meta.properties or
    partition.metadata. For a partition directory or a whole data directory, the segments are verified and listed.

    Records of __cluster_metadata, __consumer_offsets, __transaction_state and __share_group_state are decoded. Exits
    with 1 if a file is corrupt.
    """
    from ottla.cli.calls.data_files import NotADataFile

    damaged = False
    for index, path in enumerate(paths):
        try:
            rows = _rows(path, records=records, count=count)
        except NotADataFile as error:
            raise Failure(str(error), "`ottla dump --help` lists the supported files.") from None
        damaged |= any(getattr(row, "flaw", None) for row in rows)
        if output in ("table", "wide"):
            if len(paths) > 1:
                click.echo(("\n" if index else "") + f"{path}:")
            if rows:
                show_all(output, rows, _columns(rows))
            else:
                say(f"{path.name} is empty")
        else:
            print_data(output, msgspec.to_builtins(rows))
    return 1 if damaged else 0


def _rows(path: Path, *, records: bool, count: int | None) -> list[Any]:
    from itertools import chain, islice

    from ottla.cli.calls import data_files

    if not path.is_dir():
        return list(islice(data_files.read_file(path, records=records), count))
    inner = data_files.partitions(path)
    if not inner and not any(data_files.is_log(entry) for entry in path.iterdir()):
        raise data_files.NotADataFile(f"{path} is not a partition directory and contains none")
    directories = inner or [path]
    rows = chain.from_iterable(data_files.segments(directory) for directory in directories)
    return list(islice(rows, count))


def _columns(rows: list[Any]) -> list[Column]:
    fields = rows[0].__struct_fields__ if rows else ()
    return [_column(name) for name in fields]


def _column(name: str) -> Column:
    heading = name.removesuffix("_ms").replace("_", "-").upper()
    if name in ("timestamp", "max_timestamp_ms", "timestamp_ms"):
        return Column(heading, lambda row: moment(getattr(row, name)))
    if name == "size":
        return Column(heading, lambda row: size_text(row.size), wide=False)
    if name in ("key", "value", "headers"):
        return Column(heading, lambda row: _short(getattr(row, name)), wide=name in WIDE)
    return Column(heading, lambda row: getattr(row, name), wide=name in WIDE)


def _short(value: Any) -> str | None:
    if value is None or isinstance(value, str):
        return value
    return msgspec.json.encode(value).decode()
