"""The schemas of tables: made for a record, and evolved to hold another one. All functions raise ``ValueError``."""

from collections.abc import Callable, Iterator, Sequence
from datetime import date, datetime, time
from decimal import Decimal
from functools import partial
from itertools import count
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace
from pyiceberg import types
from pyiceberg.io.pyarrow import schema_to_pyarrow
from pyiceberg.partitioning import PARTITION_FIELD_ID_START, PartitionField, PartitionSpec
from pyiceberg.schema import Schema, index_by_id
from pyiceberg.table.name_mapping import MappedField, NameMapping
from pyiceberg.table.update.schema import UpdateSchema
from pyiceberg.transforms import parse_transform
from pyiceberg.types import IcebergType, ListType, MapType, NestedField, StructType

from ottla.connect.connectors.changes.evolution import common_type
from ottla.connect.connectors.changes.unchanged import UNCHANGED
from ottla.connect.connectors.iceberg.settings import TableOptions
from ottla.formats.types.arrow import DECIMAL128_DIGITS, arrow_type, from_arrow
from ottla.formats.types.debezium import logical_type
from ottla.formats.types.model import DataType, Field, Kind, array_of

DEPTH_MAX: Final = 32
COLUMNS_MAX: Final = 10_000
_TIME_TRANSFORMS: Final = ("year", "month", "day", "hour")
_PRIMITIVES: Final[dict[Kind, IcebergType]] = {
    "boolean": types.BooleanType(),
    "int8": types.IntegerType(),
    "int16": types.IntegerType(),
    "int32": types.IntegerType(),
    "int64": types.LongType(),
    "float32": types.FloatType(),
    "float64": types.DoubleType(),
    "bytes": types.BinaryType(),
    "date": types.DateType(),
    "time": types.TimeType(),
}
_WIDENABLE: Final = (types.IntegerType, types.LongType, types.FloatType, types.DecimalType, types.DateType)
_KINDS: Final[dict[type, Kind]] = {
    bool: "boolean",
    int: "int64",
    float: "float64",
    Decimal: "float64",
    bytes: "bytes",
    date: "date",
    time: "time",
    datetime: "timestamp",
}

Change = Callable[[UpdateSchema], object]


class Columns(Struct, frozen=True):
    """A table's schema, and the rules by which fields find their columns."""

    schema: Schema
    options: TableOptions
    mapping: NameMapping | None = None

    def by_name(self, struct: StructType) -> dict[str, NestedField]:
        """Return the columns of a struct by their folded names, with those of the table's name mapping."""
        aliases = {mapped.field_id: mapped.names for mapped in _flattened(self.mapping.root if self.mapping else [])}
        fold = self.options.fold
        found = {fold(name): column for column in struct.fields for name in aliases.get(column.field_id, ())}
        return found | {fold(column.name): column for column in struct.fields}


def infer(value: Any, depth: int = 0) -> DataType | None:
    """Return the type of a value without a schema; None if it has only nulls and empty containers."""
    if depth > DEPTH_MAX:
        raise ValueError(f"the value is nested more than {DEPTH_MAX} levels deep")
    if isinstance(value, dict):
        fields = [Field(str(name), found) for name, item in value.items() if (found := infer(item, depth + 1))]
        return DataType("struct", optional=True, fields=tuple(fields)) if fields else None
    if isinstance(value, list):
        common = None
        for item in value:
            common = _merged(common, infer(item, depth + 1))
        return common and array_of(common, optional=True)
    if value is None or value is UNCHANGED:
        return None
    return DataType(_KINDS.get(type(value), "string"), optional=True)


def new_schema(source: DataType, options: TableOptions, id_columns: Sequence[str], *, inferred: bool) -> Schema:
    """Return the schema of a new table for records of a type."""
    if inferred:
        # JSON has no timestamps, but the partition spec shows which fields are meant to be.
        times = {options.fold(term.column) for term in options.partition_by if term.transform in _TIME_TRANSFORMS}
        timestamp = DataType("timestamp", optional=True)
        fields = [
            Field(field.name, timestamp) if options.fold(field.name) in times else field for field in source.fields
        ]
        source = replace(source, fields=tuple(fields))
    struct = _iceberg_type(source, options, count(1))
    assert isinstance(struct, StructType)
    names = set(map(options.fold, id_columns))
    keys = [column for column in struct.fields if options.fold(column.name) in names]
    # Iceberg allows no floats as identifier fields. The sink can match them nevertheless.
    has_floats = any(isinstance(key.field_type, types.FloatType | types.DoubleType) for key in keys)
    ids = [] if has_floats else [key.field_id for key in keys]
    columns = [
        column.model_copy(update={"required": column.required or column.field_id in ids}) for column in struct.fields
    ]
    return Schema(*columns, identifier_field_ids=ids)


def find_column(schema: Schema, name: str, options: TableOptions) -> NestedField:
    """Return a column that a setting names."""
    try:
        return schema.find_field(name, case_sensitive=not options.case_insensitive)
    except ValueError:
        raise ValueError(f"the settings name the column {name}, which does not exist") from None


def partition_spec(schema: Schema, options: TableOptions) -> PartitionSpec:
    """Return the spec of a new table, with the field names that Java gives."""
    fields = []
    for field_id, term in enumerate(options.partition_by, PARTITION_FIELD_ID_START):
        column = find_column(schema, term.column, options)
        transform = parse_transform(term.transform + (f"[{term.width}]" if term.width else ""))
        if not transform.can_transform(column.field_type):
            raise ValueError(f"cannot partition by {transform} of {term.column}, which is {column.field_type}")
        suffix = {"identity": "", "truncate": "_trunc"}.get(term.transform, f"_{term.transform}")
        fields.append(
            PartitionField(column.field_id, field_id, transform, f"{schema.find_column_name(column.field_id)}{suffix}")
        )
    return PartitionSpec(*fields)


def changes(columns: Columns, source: DataType, *, inferred: bool) -> list[Change]:
    """Return what a table needs to hold a type. An inferred type says nothing about ranges or nulls: it only adds."""
    found: list[Change] = []
    options, ids = columns.options, count(1)

    def compare(path: tuple[str, ...], column: NestedField, given: DataType) -> None:
        target, path = column.field_type, (*path, column.name)
        if not inferred and given.optional and column.required and column.field_id not in keys:
            found.append(lambda update: update.make_column_optional(path))
        if isinstance(target, StructType):
            compare_fields(path, target, given)
        elif isinstance(target, ListType) and given.kind == "array":
            compare(path, target.element_field, given.item)
        elif isinstance(target, MapType) and given.kind == "map":
            compare(path, target.value_field, given.item)
        elif not inferred and _is_promotion(wanted := _holding_both(target, given, options), target):
            found.append(lambda update: update.update_column(path, wanted))

    def compare_fields(path: tuple[str, ...], struct: StructType, given: DataType) -> None:
        existing = columns.by_name(struct)
        for field in _distinct(given, options):
            if (column := existing.get(options.fold(field.name))) is not None:
                compare(path, column, replace(field.type, optional=field.type.optional or field.omissible))
            else:
                add((*path, field.name), _iceberg_type(field.type, options, ids), field.type.doc)
        # A column that the source has dropped stays, because other partitions may still have records with it.
        dropped = [] if inferred else _required_but_absent(columns, struct, given)
        found.extend(partial(UpdateSchema.make_column_optional, path=(*path, name)) for name in dropped)

    def add(path: tuple[str, ...], column_type: IcebergType, doc: str | None) -> None:
        if columns.schema.highest_field_id + len(found) >= COLUMNS_MAX:
            raise ValueError(f"the table would have more than {COLUMNS_MAX:,} columns")
        found.append(lambda update: update.add_column(path, column_type, doc))

    keys = columns.schema.identifier_field_ids
    compare_fields((), columns.schema.as_struct(), source)
    return found


def retyped_columns(columns: Columns, source: DataType) -> dict[str, IcebergType]:
    """Return the top-level columns that need a wider type to which Iceberg cannot promote them, with that type."""
    table = columns.schema.as_struct()
    wanted = _retyped(columns, table, source)
    assert isinstance(wanted, StructType)
    return {new.name: new.field_type for old, new in zip(table.fields, wanted.fields, strict=True) if new != old}


def with_earlier_ids(struct: StructType, earlier: StructType) -> StructType:
    """Return a struct in which each field has its earlier ID, if Iceberg allows the step from its earlier type."""
    columns = []
    for column in struct.fields:
        old = earlier.field_by_name(column.name)
        new_type = column.field_type
        update: dict[str, object] = {}
        if old is not None and isinstance(old.field_type, StructType) and isinstance(new_type, StructType):
            update = {"field_id": old.field_id, "field_type": with_earlier_ids(new_type, old.field_type)}
        elif old is not None and (new_type == old.field_type or _is_promotion(new_type, old.field_type)):
            update = {
                "field_id": old.field_id,
                "field_type": old.field_type if new_type == old.field_type else new_type,
            }
        columns.append(column.model_copy(update=update))
    return StructType(*columns)


def date_count(column_type: IcebergType) -> int:
    """Return how many dates a type has, at any depth."""
    parts = index_by_id(StructType(NestedField(0, "column", column_type))).values()
    return sum(isinstance(part.field_type, types.DateType) for part in parts)


def arrow_schema(schema: Schema) -> Any:
    """Return the ``pyarrow.Schema`` of a table's rows."""
    return schema_to_pyarrow(schema, include_field_ids=False)


def _iceberg_type(source: DataType, options: TableOptions, ids: Iterator[int]) -> IcebergType:
    def is_required(part: DataType) -> bool:
        return not (options.force_optional or part.optional or part.kind in ("null", "any"))

    def nested(part: DataType) -> IcebergType:
        return _iceberg_type(part, options, ids)

    if source.kind == "array":
        return ListType(next(ids), nested(source.item), is_required(source.item))
    if source.kind == "map":
        return MapType(next(ids), nested(source.key), next(ids), nested(source.item), is_required(source.item))
    if source.fields and logical_type(source) is None:
        columns = [
            NestedField(
                next(ids),
                field.name,
                nested(field.type),
                is_required(field.type) and not field.omissible,
                field.type.doc,
            )
            for field in _distinct(source, options)
        ]
        return StructType(*columns)
    stored = from_arrow(arrow_type(source))
    if stored.kind == "timestamp":
        return types.TimestampType() if stored.local else types.TimestamptzType()
    if stored.precision is not None and stored.precision <= DECIMAL128_DIGITS:
        return types.DecimalType(stored.precision, stored.scale or 0)
    return _PRIMITIVES.get(stored.kind, types.StringType())


def _distinct(struct: DataType, options: TableOptions) -> tuple[Field, ...]:
    if len(struct.fields) > COLUMNS_MAX:
        raise ValueError(f"the value has more than {COLUMNS_MAX:,} fields")
    names = {options.fold(field.name) for field in struct.fields}
    if len(names) < len(struct.fields):
        raise ValueError("the names of two fields differ only in case")
    if "" in names:
        raise ValueError("a field has an empty name")
    "".join(names).encode()  # Raises for a lone surrogate.
    return struct.fields


def _required_but_absent(columns: Columns, struct: StructType, given: DataType) -> list[str]:
    """Return the names of the required columns for which a type has no field, except for identifier fields."""
    existing = columns.by_name(struct)
    names = (columns.options.fold(field.name) for field in given.fields)
    exempt = {existing[name].field_id for name in names if name in existing} | set(columns.schema.identifier_field_ids)
    return [column.name for column in struct.fields if column.required and column.field_id not in exempt]


def _retyped(columns: Columns, current: IcebergType, given: DataType) -> IcebergType:
    """Return a type in which each part is wide enough, except for those that Iceberg can promote."""
    if isinstance(current, StructType):
        existing = columns.by_name(current)
        fields = {column.field_id: column for column in current.fields}
        for field in given.fields:
            if (column := existing.get(columns.options.fold(field.name))) is not None:
                field_type = _retyped(columns, column.field_type, field.type)
                fields[column.field_id] = column.model_copy(update={"field_type": field_type})
        return StructType(*fields.values())
    if isinstance(current, ListType) and given.kind == "array":
        element = _retyped(columns, current.element_type, given.item)
        return ListType(current.element_id, element, current.element_required)
    wanted = _holding_both(current, given, columns.options)
    return current if _is_promotion(wanted, current) else wanted


def _holding_both(current: IcebergType, given: DataType, options: TableOptions) -> IcebergType:
    """Return the narrowest type for a column's values and a field's; the column's own if they are not of one family."""
    if not isinstance(current, _WIDENABLE):
        return current
    stored = from_arrow(schema_to_pyarrow(current))
    # A decimal without a precision is stored with the largest one, and needs no more.
    if given.kind == "decimal" and given.precision is None and given.scale is not None:
        given = replace(given, precision=DECIMAL128_DIGITS)
    common = common_type(stored, given)
    return current if common is None or common is stored else _iceberg_type(common, options, count(1))


def _is_promotion(wanted: IcebergType, current: IcebergType) -> bool:
    if isinstance(wanted, types.DecimalType) and isinstance(current, types.DecimalType):
        return wanted.scale == current.scale and wanted.precision > current.precision
    return (type(current), type(wanted)) in ((types.IntegerType, types.LongType), (types.FloatType, types.DoubleType))


def _merged(first: DataType | None, second: DataType | None) -> DataType | None:
    """Return the type that holds the values of two inferred types: if no other does, text."""
    if first is None or second is None or first == second:
        return first or second
    if first.kind == second.kind == "struct":
        merged = {field.name: field.type for field in first.fields}
        for field in second.fields:
            merged[field.name] = _merged(merged.get(field.name), field.type) or field.type
        return replace(first, fields=tuple(Field(*field) for field in merged.items()))
    if first.kind == second.kind == "array":
        return replace(first, items=_merged(first.item, second.item))
    return DataType("float64" if {first.kind, second.kind} == {"int64", "float64"} else "string", optional=True)


def _flattened(fields: list[MappedField]) -> Iterator[MappedField]:
    for field in fields:
        yield field
        yield from _flattened(field.fields)
