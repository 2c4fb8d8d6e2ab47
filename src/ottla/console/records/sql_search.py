"""Searches a topic by a SQL condition. The SQL server finds the offsets; the records are then read from Kafka.

Besides the matches, the query selects every ``CHECKPOINT_OFFSETS``-th record. These rows report its progress.
"""

import asyncio
import re
from collections.abc import AsyncGenerator, AsyncIterator
from functools import partial
from typing import Final

import msgspec
from msgspec import Struct, structs

from ottla.console.backends import Backends
from ottla.console.records.decoder import DecodedRecord, RecordDecoder
from ottla.console.records.key_sample import sample_keys
from ottla.console.records.pages import CONSUMER_OPTIONS, PageReader, consumed
from ottla.console.records.selection import ALL_TIMES, Selection, select
from ottla.services.http import HttpError

DELIMITED: Final = "application/vnd.ksqlapi.delimited.v1"
CHECKPOINT_OFFSETS: Final = 10_000
REPORT_SECONDS: Final = 0.2
_BEFORE_CONDITION: Final = "SELECT ROWPARTITION, ROWOFFSET, "


class SearchProgress(Struct, frozen=True, kw_only=True):
    """New matches, and the numbers of offsets that have been and that remain to be searched."""

    records: list[DecodedRecord]
    scanned: int
    remaining: int


async def search(
    backends: Backends, topic: str, condition: str, selection: Selection, limit: int
) -> AsyncGenerator[SearchProgress]:
    """Yield the first ``limit`` committed records of a selection that satisfy a condition."""
    selected = await select(backends.admin, topic, structs.replace(selection, isolation="read_committed"))
    query = _query(topic, condition, selected.times)
    unread, total = dict(selected.ranges), sum(map(len, selected.ranges.values()))
    sample = partial(sample_keys, backends.admin, backends.client_config, topic)
    decoder = RecordDecoder(topic, backends.registered_values, "preview", sample_keys=sample)
    hits: list[tuple[int, int]] = []
    async with (
        backends.sql.stream("/query-stream?keepalive=true", {"sql": query}, DELIMITED) as lines,
        backends.consumer(**CONSUMER_OPTIONS) as consumer,
    ):
        reader = PageReader(partial(consumed, consumer, topic), decoder)
        clock = asyncio.get_running_loop().time

        async def report() -> SearchProgress:
            records = [decoder.decode(record) async for record in reader.records_at(hits)]
            hits.clear()
            remaining = sum(map(len, unread.values()))
            return SearchProgress(records=records, scanned=total - remaining, remaining=remaining)

        report_at = 0.0
        try:
            async for number, offset, is_match in _rows(lines):
                if offset not in unread.get(number, ()):
                    continue
                unread[number] = range(offset + 1, unread[number].stop)
                if is_match:
                    hits.append((number, offset))
                    if (limit := limit - 1) == 0:
                        break
                if clock() >= report_at:
                    yield await report()
                    report_at = clock() + REPORT_SECONDS
            else:
                unread.clear()
        except HttpError:
            # The server reports undecodable records after the last row. The matches among the others still count.
            yield await report()
            raise
        yield await report()


def in_condition(message: str, condition: str) -> str:
    """Return an error of the SQL server with a position in the condition instead of one in the generated query."""
    found = re.match(r"line (\d+):(\d+): ", message)
    if found is None or "\n" in condition:
        return message
    column = int(found[2]) - len(_BEFORE_CONDITION) - 1
    place = f"column {column}: " if found[1] == "1" and column > 0 else ""
    if (found[1], found[2]) == ("2", "1"):
        return "the condition is incomplete: " + message[found.end() :].removesuffix(", found ')'")
    return place + message[found.end() :]


def _query(topic: str, condition: str, times: range) -> str:
    # The line break ends a comment in the condition. A topic that exists has no quote in its name.
    matches = f"({condition}\n)"
    if times.start != ALL_TIMES.start:
        matches += f" AND ROWTIME >= {times.start}"
    if times.stop != ALL_TIMES.stop:
        matches += f" AND ROWTIME < {times.stop}"
    return (
        f"{_BEFORE_CONDITION}{matches} AS IS_MATCH FROM TOPIC '{topic}' "
        f"WHERE ROWOFFSET % {CHECKPOINT_OFFSETS} = 0 OR {matches};"
    )


async def _rows(lines: AsyncIterator[bytes]) -> AsyncIterator[tuple[int, int, bool]]:
    async for line in lines:
        match msgspec.json.decode(line):
            case [int(partition), int(offset), is_match]:
                yield partition, offset, is_match is True
            case {"message": message}:
                raise HttpError(400, str(message))
