"""Names the columns because of which a registry has refused the schema of change events."""

from typing import Final

from ottla.formats.types.model import DataType

_SUFFIXES: Final = (".Envelope", ".Value", ".Key")


def is_same_table(registered: DataType, refused: DataType) -> bool:
    """Return True if both schemas are those of one captured table. Their name also has the connector's prefix."""
    return (refused.name or "").endswith(_SUFFIXES) and registered.name == refused.name


def describe_changed_columns(registered: DataType, refused: DataType) -> str | None:
    """Return a clause for an error, or None if the schemas are not a table's, or no column explains the refusal."""
    name = refused.name or ""
    if not name.endswith(_SUFFIXES):
        return None
    table, _, _ = name.rpartition(".")
    earlier = _columns(registered)
    clauses = []
    for column, column_type in _columns(refused).items():
        if column not in earlier:
            if not column_type.optional and column_type.default is None:
                clauses.append(f"the column {column} of {table} is new and required")
        elif (old := _notation(earlier[column])) != (new := _notation(column_type)):
            clauses.append(f"the column {column} of {table} has changed from {old} to {new}")
    return ", and ".join(clauses) or None


def _columns(schema: DataType) -> dict[str, DataType]:
    after = schema.field("after") if (schema.name or "").endswith(".Envelope") else None
    return {field.name: field.type for field in (schema if after is None else after.type).fields}


def _notation(column_type: DataType) -> str:
    return str(column_type) if column_type.name is None else f"{column_type} ({column_type.name})"
