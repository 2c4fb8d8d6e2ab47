"""Makes records of the rows of INSERT ... VALUES and of `/inserts-stream`. All functions raise ``SqlError``.

A column takes only a value that it can hold exactly. A column that is not given is NULL.
"""

from collections.abc import Mapping
from decimal import Decimal
from typing import Any, NoReturn

from msgspec import Struct

from ottla.formats.java.datetimes.patterns import timestamp_parser
from ottla.formats.types.model import DataType
from ottla.formats.values.decimals import from_unscaled, to_unscaled
from ottla.sql.analysis.expressions import analyze, coerce
from ottla.sql.codegen.expressions import constants
from ottla.sql.errors import SqlError, first_duplicate, suggestion
from ottla.sql.formats.coercion import FAILURES
from ottla.sql.formats.schemas import Schemas
from ottla.sql.formats.serdes import key_serde, value_serde
from ottla.sql.functions.coercion import adapted, literal
from ottla.sql.functions.operators.casts import field_origins
from ottla.sql.functions.operators.parsing import parse_decimal, parse_double
from ottla.sql.metastore.resolution import check_writable
from ottla.sql.parser import ast
from ottla.sql.parser.statement_ast import InsertValues
from ottla.sql.plan import ir
from ottla.sql.plan.relation import ROWTIME, Format, Relation
from ottla.sql.types import BIGINT


class Record(Struct, frozen=True):
    """Without a timestamp, the producer sets the current time."""

    key: bytes | None
    value: bytes | None
    timestamp_ms: int | None

    @property
    def size_bytes(self) -> int:
        return len(self.key or b"") + len(self.value or b"")


class Inserter:
    """Makes the records of one stream or table, whose schemas are registered."""

    def __init__(self, relation: Relation, schemas: Schemas | None) -> None:
        check_writable(relation)
        if relation.window is not None:
            raise SqlError(f"{relation.name} is windowed, and an INSERT cannot set the window of a key")
        self.relation = relation
        self._types = {column.name: column.type for column in (*relation.key_columns, *relation.value_columns)}
        """In the order of an INSERT without column names: the key comes first, wherever it was declared."""
        self._key = key_serde(relation.key_columns, relation.key_format, relation.topic, schemas)
        self._value = value_serde(relation.value_columns, relation.value_format, relation.topic, schemas)

    def of_statement(self, statement: InsertValues) -> Record:
        names = statement.columns or tuple(self._types)
        if len(names) != len(statement.values):
            raise SqlError(f"got {len(names)} columns but {len(statement.values)} values")
        if (duplicate := first_duplicate(names)) is not None:
            raise SqlError(f"column {duplicate!r} is given twice")
        expressions = []
        given_types = []
        for name, node in zip(names, statement.values, strict=True):
            data_type, expression = self._type_of(name), analyze(node, _no_column)
            try:
                expressions.append(coerce(expression, data_type, drops_fields=True))
            except SqlError as error:
                raise SqlError(f"invalid value for column {name!r}: {error}", node.at) from None
            given_types.append(expression.type)
        row = {}
        for name, value, given in zip(names, constants(expressions), given_types, strict=True):
            has_defaults = self._format_of(name).schema_id is not None
            row[name] = _given_fields(value, given, self._type_of(name)) if has_defaults else value
        return self._record(row)

    def of_json(self, fields: Mapping[str, Any]) -> Record:
        """Numbers with a fraction must be decoded as ``Decimal``."""
        row = {}
        for name, value in fields.items():
            data_type = self._type_of(name)
            try:
                row[name] = _json_value(value, data_type)
            except FAILURES:
                raise SqlError(f"{_shown(value)} is not a valid {data_type} for column {name!r}") from None
        return self._record(row)

    def _type_of(self, name: str) -> DataType:
        if name in self._types or name == ROWTIME:
            return self._types.get(name, BIGINT)
        if any(column.name == name for column in self.relation.columns):
            raise SqlError(f"{name} is a header column, which an INSERT cannot set")
        raise SqlError(f"{self.relation.name} has no column {name!r}{suggestion(name, self._types)}")

    def _format_of(self, name: str) -> Format:
        is_key = any(column.name == name for column in self.relation.key_columns)
        return self.relation.key_format if is_key else self.relation.value_format

    def _record(self, row: Mapping[str, Any]) -> Record:
        relation = self.relation
        key = [row.get(column.name) for column in relation.key_columns]
        if relation.kind == "TABLE" and None in key:
            raise SqlError(
                f"table {relation.name} needs a value for its key {relation.key_columns[key.index(None)].name}"
            )
        if (row.get(ROWTIME) or 0) < 0:
            raise SqlError(f"{ROWTIME} cannot be negative")
        try:
            self._check_event_time(row)
            serialized_key = None if key in ([], [None]) else self._key.serialize(key)
            value = self._value.serialize([row.get(column.name) for column in relation.value_columns])
        except FAILURES as error:
            raise SqlError(f"the row cannot be written to {relation.name}: {error}") from None
        return Record(serialized_key, value, row.get(ROWTIME))

    def _check_event_time(self, row: Mapping[str, Any]) -> None:
        """Queries take a record's time from this column, and would skip a record without one."""
        name, pattern = self.relation.timestamp_column, self.relation.timestamp_format
        if name is not None and (
            row.get(name) is None or (timestamp_parser(pattern) if pattern else int)(row[name]) < 0
        ):
            raise ValueError(f"its TIMESTAMP column {name} needs a time from 1970 on")


def _no_column(reference: ast.ColumnRef) -> NoReturn:
    raise SqlError(
        f"VALUES takes constants, not the column {reference.name}: a string needs single quotes", reference.at
    )


def _given_fields(value: Any, given: DataType, column: DataType) -> Any:
    """Return a column's value without the fields of structs that were not given, so that they get their defaults."""
    if value is None:
        return None
    match column.kind:
        case "array":
            return [_given_fields(item, given.item, column.item) for item in value]
        case "map":
            return {key: _given_fields(item, given.item, column.item) for key, item in value.items()}
        case "struct":
            return {
                field.name: _given_fields(value[field.name], origin.type, field.type)
                for field, origin in field_origins(given, column).items()
            }
    return value


def _json_value(value: Any, data_type: DataType) -> Any:
    match value, data_type.kind:
        case None, _:
            return None
        case list(), "array":
            return [_json_value(element, data_type.item) for element in value]
        case dict(), "map":
            keys = (coerce(adapted(literal(key), data_type.key), data_type.key) for key in value)
            items = (_json_value(item, data_type.item) for item in value.values())
            return dict(zip(constants(list(keys)), items, strict=True))
        case dict(), "struct":
            fields = {field.name.upper(): field for field in data_type.fields} | {f.name: f for f in data_type.fields}
            struct = dict.fromkeys(field.name for field in data_type.fields)
            for name, item in value.items():
                if (field := fields.get(name) or fields.get(name.upper())) is None:
                    raise ValueError(name)
                struct[field.name] = _json_value(item, field.type)
            return struct
        case list() | dict(), _:
            raise TypeError(value)
        case Decimal(), "float64":
            return parse_double(str(value))
        case str(), "decimal":  # ksqlDB's Java client sends a BigDecimal as text.
            return _json_value(parse_decimal(value), data_type)
        case Decimal(), "decimal":
            return from_unscaled(to_unscaled(value, data_type.scale or 0, data_type.precision), data_type.scale or 0)
        case int(), _ if not -(2**63) <= value < 2**63:
            return _json_value(Decimal(value), data_type)
    constant = coerce(literal(value), data_type)
    assert isinstance(constant, ir.Constant)
    return constant.value


def _shown(value: Any) -> str:
    return (repr(value) if isinstance(value, str) else str(value))[:100]
