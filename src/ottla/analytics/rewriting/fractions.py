"""Fractions without a schema are exact decimals, and doubles wherever a decimal would cut a result.

See docs/design/sql.md#fractions. DuckDB divides and averages decimals as doubles by itself. Where it interpolates, it
keeps their places, so a statement gets a conversion there::

    median(x) FILTER (x > 0)   ->   median(ottla_double(x)) FILTER (x > 0)
"""

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Final

import pyarrow as pa
from duckdb.sqltypes import DuckDBPyType

from ottla.analytics.rewriting.aliases import edited_with_aliases
from ottla.analytics.rewriting.tokens import Edit, Token, tokens_of

_MACRO: Final = "ottla_double"
# An inferred decimal has at least 20 digits, and so has whatever is computed from it, also in a user's table.
# A macro with typed overloads cannot take an aggregate or an alias. `typeof` is a constant once it is bound.
CREATE_MACRO: Final = rf"""
    CREATE TEMPORARY MACRO {_MACRO}(x) AS struct_extract(
        {{
            number: try_cast(CASE WHEN typeof(x) LIKE 'DECIMAL%)' THEN x END AS DOUBLE),
            numbers: try_cast(CASE WHEN typeof(x) LIKE 'DECIMAL%)[]' THEN x END AS DOUBLE[]),
            other: x
        }},
        CASE
            WHEN typeof(x) SIMILAR TO 'DECIMAL\([23]\d,\d+\)' THEN 'number'
            WHEN typeof(x) SIMILAR TO 'DECIMAL\([23]\d,\d+\)\[\]' THEN 'numbers'
            ELSE 'other'
        END
    )
"""
_INTERPOLATING: Final = frozenset(
    ("median", "mad", "quantile_cont", "percentile_cont", "approx_quantile", "reservoir_quantile")
)
_OF_LISTS: Final = frozenset(("list_median", "list_mad"))
_BY_NAME: Final = frozenset(("list_aggregate", "list_aggr", "array_aggregate", "array_aggr", "aggregate"))
_AFTER_ARGUMENT: Final = frozenset((",", ")", "order", "asc", "desc"))
_PAIRS_AFTER_ARGUMENT: Final = (("nulls", "first"), ("nulls", "last"), ("ignore", "nulls"), ("respect", "nulls"))
"""Each of these words alone can be a column."""
_SCHEMAS: Final = ("main", "system", "pg_catalog")
_NAME_PART: Final = re.compile(rf"""'(?:[^']|'')*'|"(?:[^"]|"")*"|\.{_MACRO}\(\)|{_MACRO}\(|.""", re.DOTALL)


def with_conversions(text: str) -> str:
    """Return a statement in which the functions that interpolate get doubles for wide decimals."""
    if not any(name in text.lower() for name in _INTERPOLATING):
        return text
    tokens = tokens_of(text)
    return edited_with_aliases(text, tokens, _conversions(tokens))


def defines_in(text: str, databases: Collection[str]) -> bool:
    """Return True if a statement creates a view or a macro in one of some databases, which are in lower case."""
    names = [token.name.lower() for token in tokens_of(text)]
    head = names[: names.index(".")] if "." in names else [""]
    is_definition = not {"view", "macro", "function"}.isdisjoint(head) and "as" not in head
    return is_definition and head[-1] in databases


def without_conversions(text: str) -> str:
    """Return the name of a column, or a message, as it would be for the statement that the user wrote."""
    if _MACRO not in text:
        return text
    kept = []
    is_macro = []  # For each open parenthesis.
    for part in _NAME_PART.findall(text):
        if part in ("(", f"{_MACRO}("):
            is_macro.append(part != "(")
        closes_macro = part == ")" and bool(is_macro) and is_macro.pop()
        if not closes_macro and part not in (f"{_MACRO}(", f".{_MACRO}()"):
            kept.append(part)
    return "".join(kept)


def with_doubles_for(arrow: pa.DataType, other: DuckDBPyType | None) -> pa.DataType:
    """Return a type with doubles for its fractions: all of them, or those that are DOUBLE in ``other``."""
    if pa.types.is_decimal(arrow):
        return pa.float64() if arrow.scale and (other is None or other.id == "double") else arrow
    if other is None or not pa.types.is_nested(arrow):
        return _with_children(arrow, lambda _, child: with_doubles_for(child, None))
    parts = [part for _, part in other.children if isinstance(part, DuckDBPyType)]
    return _with_children(arrow, lambda index, child: with_doubles_for(child, parts[index]))


def to_doubles(values: pa.Array | pa.ChunkedArray, target: pa.DataType) -> pa.Array | pa.ChunkedArray:
    """Convert decimals to the nearest doubles. Arrow's own cast is not that exact, so it gets their text."""
    return values if values.type == target else values.cast(_as_text(values.type, target)).cast(target)


def batch_as(batch: pa.RecordBatch, schema: pa.Schema) -> pa.RecordBatch:
    """Return a batch with doubles where a schema has them in place of its decimals."""
    if batch.schema == schema:
        return batch
    return pa.RecordBatch.from_arrays(list(map(to_doubles, batch.columns, schema.types)), schema=schema)


def _conversions(tokens: Sequence[Token]) -> Iterator[Edit]:
    words = [token.word for token in tokens] + [""] * 6
    for index, token in enumerate(tokens):
        function = token.name.lower()
        if words[index + 1] != "(" or function not in _INTERPOLATING | _OF_LISTS | _BY_NAME:
            continue
        start = index + 2
        close = _find(words, start, _closes_call)
        if _is_definition(words, index, close):
            continue
        if words[close + 1 : close + 6] == ["within", "group", "(", "order", "by"]:
            start = close + 6
        elif words[index - 1] == "." and words[index - 2] not in _SCHEMAS:
            if function not in _BY_NAME or words[start].strip("'") in _INTERPOLATING:
                yield Edit(token.start, token.start, f"{_MACRO}().")  # As in price.median().
            continue
        if words[start] in ("distinct", "all"):
            start += 1
        end = _find(words, start, _ends_argument)
        if function in _BY_NAME and words[end + 1].strip("'") not in _INTERPOLATING:
            continue
        if start < end < len(tokens):
            yield Edit(tokens[start].start, tokens[start].start, f"{_MACRO}(")
            yield Edit(tokens[end].start, tokens[end].start, ")")


def _is_definition(words: Sequence[str], index: int, close: int) -> bool:
    """Return True if a name with parentheses is that of a macro or a table, with its parameters or columns."""
    is_cte = words[close + 1] == "as" and words[close + 2] in ("(", "materialized", "not")
    is_alias = words[index - 1] == "as" and "macro" not in words[:5] and "function" not in words[:5]
    return is_cte or is_alias or words[index - 1] in ("macro", "function", "table", "view", "with", "into")


def _closes_call(word: str, _following: str) -> bool:
    return word == ")"


def _ends_argument(word: str, following: str) -> bool:
    return word in _AFTER_ARGUMENT or (word, following) in _PAIRS_AFTER_ARGUMENT


def _find(words: Sequence[str], start: int, is_wanted: Callable[[str, str], bool]) -> int:
    """Return the index of the next wanted word that is not in brackets, or that of the end."""
    depth = 0
    for index in range(start, len(words)):
        if not words[index] or (depth == 0 and is_wanted(words[index], words[index + 1]) and words[index - 1] != "."):
            return index
        if words[index] in ("(", "[", "{"):
            depth += 1
        elif words[index] in (")", "]", "}"):
            depth -= 1
    return start


def _as_text(source: pa.DataType, target: pa.DataType) -> pa.DataType:
    if pa.types.is_decimal(source) and source != target:
        return pa.string()
    return _with_children(source, lambda index, child: _as_text(child, _children(target)[index]))


def _children(arrow: pa.DataType) -> list[pa.DataType]:
    if pa.types.is_map(arrow):
        return [arrow.key_type, arrow.item_type]
    return [arrow.field(index).type for index in range(arrow.num_fields)]


def _with_children(arrow: pa.DataType, change: Callable[[int, pa.DataType], pa.DataType]) -> pa.DataType:
    if pa.types.is_struct(arrow):
        return pa.struct(field.with_type(change(index, field.type)) for index, field in enumerate(arrow))
    if pa.types.is_map(arrow):
        return pa.map_(change(0, arrow.key_type), change(1, arrow.item_type))
    if pa.types.is_list(arrow):
        return pa.list_(arrow.value_field.with_type(change(0, arrow.value_type)))
    if pa.types.is_fixed_size_list(arrow):
        return pa.list_(arrow.value_field.with_type(change(0, arrow.value_type)), arrow.list_size)
    return arrow
