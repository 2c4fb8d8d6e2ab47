"""Input of `ottla produce` that is not one record a line, although no option says so: a JSON array, quoted CSV."""

import re
from collections.abc import AsyncIterator, Callable
from typing import Final

import msgspec

from ottla.cli.options import Failure
from ottla.cli.records.lines import LINE_BYTES_MAX, Chunk
from ottla.formats.csv.splitter import Dialect, Splitter

_CSV_DELIMITERS: Final = (b",", b";", b"\t", b"|")
_JSON_MARK: Final = re.compile(r'["\[{]')
_LINES_INSPECTED: Final = 100
"""Of each chunk; plain lines are the fast path."""
_AS_LINES: Final = "`jq -c '.[]'` prints the elements of an array as lines."


async def with_arrays_split(chunks: AsyncIterator[Chunk], is_value: Callable[[], bool]) -> AsyncIterator[Chunk]:
    """Yield chunks, but the elements of a file that is one JSON array, unless an array ``is_value`` of the schema.
    Raises ``Failure``."""
    array: list[Chunk] = []
    async for chunk in chunks:
        if chunk.number == 0 and array:
            yield _elements(array)
            array = []
        if array or (chunk.number == 0 and _begins_array(chunk) and not is_value()):
            array.append(chunk)
            if sum(part.size for part in array) > LINE_BYTES_MAX:
                raise Failure(f"{chunk.source}the JSON array is larger than {LINE_BYTES_MAX:,} bytes", _AS_LINES)
        else:
            yield chunk
    if array:
        yield _elements(array)


def quoted_csv_line(chunk: Chunk, separator: bytes) -> int | None:
    """Return the number of a line that is CSV with quoted cells, or that declares the delimiter of CSV."""
    if separator not in _CSV_DELIMITERS:
        return None
    if chunk.number == 0 and chunk.lines[0].strip(b'"').lower() == b"sep=" + separator:
        return 1
    splitter = Splitter(Dialect(delimiter=separator.decode()))
    for number, line in enumerate(chunk.lines[:_LINES_INSPECTED], chunk.number + 1):
        first_quote = line.find(b'"')
        begins_cell = first_quote == 0 or (first_quote > 0 and line[first_quote - 1] == separator[0])
        if begins_cell and _is_csv(line.decode("latin-1"), splitter):
            return number
    return None


def _is_csv(line: str, splitter: Splitter) -> bool:
    """Return True if a line is a row or the beginning of one, and no plain cell looks like a part of JSON."""
    try:
        cells, quoted_indexes = splitter.split(line + splitter.open_cell(line))
    except ValueError:
        return False
    quoted = set(quoted_indexes)
    return not any(_JSON_MARK.search(cell) for index, cell in enumerate(cells) if index not in quoted)


def _begins_array(chunk: Chunk) -> bool:
    return next(filter(None, map(bytes.strip, chunk.lines)), b"").startswith(b"[")


def _elements(chunks: list[Chunk]) -> Chunk:
    source, text = chunks[0].source, b"\n".join(line for chunk in chunks for line in chunk.lines)
    try:
        elements = msgspec.json.decode(text, type=list[msgspec.Raw])
    except (msgspec.DecodeError, RecursionError) as error:
        raise Failure(
            f"{source}the input begins with [, but is not one valid JSON array: {error}",
            "the input must be one JSON value per line, or one array of such values.",
        ) from None
    return Chunk(list(map(bytes, elements)), sum(chunk.size for chunk in chunks), source, 0, "array element")
