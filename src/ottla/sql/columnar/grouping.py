"""Aggregates rows in columns. A row is the state of a group with only this row, so merging is the one operation.

Each state consists of integers that are either summed or maximized:

    COUNT(x)   the number of values
    SUM(x)     their sum
    AVG(x)     their sum, and their number
    MAX(x)     the greatest, and the number of values
    MIN(x)     the greatest complement (~x), and the number of values
"""

from array import array
from collections.abc import Callable, Sequence
from typing import Any, Final

import pyarrow as pa
import pyarrow.compute as pc
from msgspec import Struct
from msgspec.structs import replace

from ottla.records.columns import take
from ottla.sql.columnar import arrays, loops
from ottla.streams.batch import Batch, Headers

ROWS_MAX: Final = 2**21
SUMMAND_MAX: Final = 2**63 // ROWS_MAX - 1
"""With at most so many rows, and no greater values, no sum exceeds 64 bits."""
_LOWEST: Final = -(2**63)
_HIGHEST: Final = 2**63 - 1
_ALONE: Final = _LOWEST
"""The pane of a row that is merged with no other."""


class StateRows(Struct, frozen=True, kw_only=True):
    """States of groups, in the order of their first rows."""

    functions: Sequence[str]
    keys: list[pa.Array]
    timestamps: pa.Array
    """The highest of each state's rows."""
    states: list[list[pa.Array]]
    """For each function, its integers."""
    headers: list[Headers] | None
    """Those of each state's last row."""
    panes: pa.Array | None = None
    """With windows, the first timestamp of each state's pane."""
    keyless: Sequence[int] = ()
    """The indexes of the records whose rows are left out, because their group has a NULL."""

    def __len__(self) -> int:
        return len(self.timestamps)

    def part(self, start: int, end: int) -> "StateRows":
        if end - start == len(self):
            return self
        return self._chosen(lambda column: column[start:end], self.headers and self.headers[start:end])

    def in_panes(self, start: int, pane_of: Callable[[int], range | None]) -> "StateRows":
        """Return consecutive rows from an index on, with their ``panes``.

        ``pane_of`` takes a timestamp. It returns the range of the timestamps that share its pane, an empty range if the
        row stays alone, or None to end the rows before it.
        """
        timestamps = arrays.view(self.timestamps[start:])
        panes = array("q", (_ALONE,)) * len(timestamps)
        count = 0
        while count < len(timestamps) and (pane := pane_of(timestamps[count])) is not None:
            if pane:
                count = loops.mark_run(timestamps, panes, count, pane.start, min(pane.stop - 1, _HIGHEST))
            else:
                count += 1
        return replace(self.part(start, start + count), panes=arrays.of_buffer(panes, pa.int64())[:count])

    def pane_list(self) -> list[object]:
        """Return the pane of each state. That of a row which stays alone equals no other."""
        return [] if self.panes is None else [object() if pane == _ALONE else pane for pane in arrays.view(self.panes)]

    def in_order_of_time(self) -> "StateRows":
        """Sort the states by their timestamps, except that those of one group keep their order."""
        groups, count = _numbered(self.keys)
        times = loops.running_maxima(groups, arrays.view(self.timestamps), count)
        order = pc.array_sort_indices(arrays.of_buffer(times, pa.int64())).cast(pa.int64())
        return self._chosen(lambda column: column.take(order), self.headers and take(self.headers, arrays.view(order)))

    def as_batch(self) -> Batch:
        """Return a record for each state, as the accumulators of its functions keep it."""
        keys = list(zip(*map(arrays.to_list, self.keys), strict=True))
        columns = list(map(_accumulated, self.functions, self.states))
        states = list(zip(*columns, strict=True)) if columns else [()] * len(keys)
        return Batch(keys, states, arrays.to_list(self.timestamps), self.headers if any(self.headers or ()) else None)

    def merged(self, later: Sequence["StateRows"]) -> "StateRows":
        """Merge the consecutive states of each group in one pane. All together stand for at most ``ROWS_MAX`` rows."""
        parts = [self, *later]
        keys = [pa.concat_arrays(chunks) for chunks in zip(*(part.keys for part in parts), strict=True)]
        groups, count = _numbered(keys)
        panes = None if self.panes is None else pa.concat_arrays([part.panes for part in parts])
        if panes is not None:
            groups, count = loops.states_of(groups, arrays.view(panes), count, _ALONE)

        def merge(chunks: Sequence[pa.Array], *, is_extreme: bool) -> pa.Array:
            loop = loops.maxima if is_extreme else loops.sums
            return arrays.of_buffer(loop(groups, arrays.view(pa.concat_arrays(chunks)), count), pa.int64())

        states = []
        for call, function in enumerate(self.functions):
            first, *counts = zip(*(part.states[call] for part in parts), strict=True)
            state = [merge(first, is_extreme=function in ("MIN", "MAX"))]
            states.append(state + [merge(chunks, is_extreme=False) for chunks in counts])
        last_rows = loops.last_rows(groups, count)
        last = arrays.of_buffer(last_rows, pa.int64())
        headers = None
        if any(part.headers for part in parts):
            headers = take([own for part in parts for own in part.headers or [()] * len(part)], last_rows)
        return replace(
            self,
            keys=[key.take(last) for key in keys],
            timestamps=merge([part.timestamps for part in parts], is_extreme=True),
            states=states,
            headers=headers,
            panes=None if panes is None else panes.take(last),
        )

    def _chosen(self, choose: Callable[[pa.Array], pa.Array], headers: list[Headers] | None) -> "StateRows":
        return StateRows(
            functions=self.functions,
            keys=list(map(choose, self.keys)),
            timestamps=choose(self.timestamps),
            states=[list(map(choose, state)) for state in self.states],
            headers=headers,
            panes=None if self.panes is None else choose(self.panes),
        )


def single_row_state(function: str, arguments: Sequence[pa.Array], count: int) -> list[pa.Array]:
    """Return the integers of an aggregate function for each row. Raises ``ValueError``."""
    if not arguments:
        return [pa.repeat(arrays.integer(1), count)]
    (values,) = arguments
    if function == "SUM":
        return [_summands(values)]
    present = pc.is_valid(values).cast(pa.int64())
    if function == "COUNT":
        return [present]
    if function == "AVG":
        return [_summands(values), present]
    return [_filled(values if function == "MAX" else pc.bit_wise_not(values), _LOWEST), present]


def _summands(values: pa.Array) -> pa.Array:
    if max(map(abs, arrays.bounds(values))) > SUMMAND_MAX:
        raise ValueError("a sum may exceed 64 bits")
    return _filled(values, 0)


def _filled(values: pa.Array, for_null: int) -> pa.Array:
    return pc.coalesce(values, arrays.integer(for_null)) if values.null_count else values


def _accumulated(function: str, state: Sequence[pa.Array]) -> list[Any]:
    if function in ("COUNT", "SUM"):
        return arrays.to_list(state[0])
    if function == "AVG":
        return list(zip(*map(arrays.to_list, state), strict=True))
    greatest, present = state
    extreme = greatest if function == "MAX" else pc.bit_wise_not(greatest)
    return arrays.to_list(arrays.only_where(present.cast(pa.bool_()), extreme))


def _numbered(keys: Sequence[pa.Array]) -> tuple[Sequence[int], int]:
    """Number the groups in the order of their first rows. Return the number of each row's group, and their count."""
    encoded = keys[0].dictionary_encode()
    for key in keys[1:]:
        other = key.dictionary_encode()
        scaled = pc.multiply(encoded.indices.cast(pa.int64()), arrays.integer(len(other.dictionary)))
        encoded = pc.add(scaled, other.indices.cast(pa.int64())).dictionary_encode()
    return arrays.view(encoded.indices), len(encoded.dictionary)
