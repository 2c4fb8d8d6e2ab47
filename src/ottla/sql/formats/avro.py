"""The AVRO format: a ``SchemaFormat``."""

from itertools import count
from typing import Any, Final

import fastavro
from msgspec.structs import replace

from ottla.formats.avro import declared_avro
from ottla.formats.avro_schema import AvroSchema, is_bare_bytes, parse_avro
from ottla.formats.registry_client import RegisteredSchema
from ottla.formats.serializer import Declared
from ottla.formats.types.avro import avro_value_writer, to_avro
from ottla.formats.types.conversion import Convert
from ottla.formats.types.model import DataType
from ottla.formats.types.registered import declare_avro, schema_type
from ottla.formats.values.avro_decoding import avro_decoder
from ottla.formats.values.avro_expansion import with_bounded_expansion
from ottla.formats.values.avro_layout import fastavro_schema
from ottla.sql.formats.coercion import TAG, Branch, Microseconds
from ottla.sql.formats.foreign_schemas import ForeignSchema, rewritten, with_union_structs
from ottla.sql.formats.layout import AVRO_NAMESPACE, Layout

_RECORD: Final = f"{AVRO_NAMESPACE}.KsqlDataSourceSchema"
_BRANCH: Final = "ottla-branch"
_MICROSECONDS: Final = "ottla-microseconds"


def declare(layout: Layout) -> Declared:
    name = layout.format.schema_name or _RECORD
    return declare_avro(replace(layout.type, optional=False), name=name, connect=False)


def decoder(schema: RegisteredSchema, message: tuple[int, ...]) -> Convert:
    """Dates and times stay integers, which have no limit at the year 9999."""
    fastavro.read.LOGICAL_READERS[f"record-{_BRANCH}"] = lambda record, *_: Branch(tuple(record), *record.values())
    fastavro.read.LOGICAL_READERS[f"long-{_MICROSECONDS}"] = lambda number, *_: Microseconds(number)
    declared = parse_avro(schema.text, list(schema.references.values()), check_names=False)
    read = with_bounded_expansion(declared, avro_decoder(fastavro_schema(declared, _for_reading)))
    if _is_untagged_union(declared):
        read = _with_tag(read)

    def decode(payload: bytes) -> Any:
        try:
            return read(payload)
        except EOFError, IndexError:
            raise ValueError(f"the bytes do not match schema {schema.label}") from None

    return bytes if is_bare_bytes(declared) else decode


def foreign(schema: RegisteredSchema, name: str | None) -> ForeignSchema:
    data_type = rewritten(schema_type(schema.type, schema.text, schema.references), _as_in_connect)
    declared = declared_avro(schema.text, schema.references, avro_value_writer(data_type), any_year=True)
    return ForeignSchema(with_union_structs(data_type, _branch_name), declared)


def _is_untagged_union(schema: AvroSchema) -> bool:
    """Return True for a union of several records in which neither a record nor a field has the name ``TAG``."""
    branches = [branch for branch in schema.branches if branch.kind != "null"]
    if len(branches) < 2 or any(branch.kind not in ("record", "error") for branch in branches):
        return False
    names = [branch.short_name for branch in branches] + [field.name for branch in branches for field in branch.fields]
    return TAG not in map(str.upper, names)


def _with_tag(read: Convert) -> Convert:
    """Tag each record with its name, which an event has in ``type`` if it is stored as JSON."""

    def read_tagged(payload: bytes) -> Branch | None:
        branch = read(payload)
        return None if branch is None else Branch(branch.names, branch.value, tag=branch.names[0])

    return read_tagged


def _as_in_connect(data_type: DataType) -> DataType:
    """Connect knows only milliseconds in UTC; other times are their integers."""
    if data_type.unit == "ms" and not data_type.local:
        return data_type
    return DataType("int64", data_type.optional)


def _branch_name(index: int, branch: DataType) -> str:
    if branch.kind in ("struct", "enum"):
        return (branch.name or "").rpartition(".")[2]
    if branch.is_container:
        return branch.kind
    schema = to_avro(branch, connect=False)
    return str(schema if isinstance(schema, str) else schema["type"])


def _for_reading(root: Any) -> Any:
    """Put each branch of a union into a record with one field, which names the branch and has the same bytes."""
    numbers = count()

    def wrap(branch: Any) -> Any:
        if branch == "null":
            return branch
        name = branch if isinstance(branch, str) else branch.get("name", branch["type"])
        if isinstance(branch, dict) and branch["type"] == "fixed":
            name = "bytes"
        field = {"name": name.rpartition(".")[2], "type": rewrite(branch)}
        return {"type": "record", "name": f"Branch-{next(numbers)}", "fields": [field], "logicalType": _BRANCH}

    def rewrite(tree: Any) -> Any:
        if isinstance(tree, list):
            return list(map(wrap if len(tree) - ("null" in tree) > 1 else rewrite, tree))
        if isinstance(tree, str):
            return tree
        for field in tree.get("fields", ()):
            field["type"] = rewrite(field["type"])
        tree |= {key: rewrite(tree[key]) for key in ("items", "values") if key in tree}
        if tree["type"] in ("int", "long", "string") and tree.pop("logicalType", "").endswith("-micros"):
            tree["logicalType"] = _MICROSECONDS
        return tree

    return rewrite(root)
