"""Avro payloads for CEL. A record is a map, an enum its symbol, and a date or a time of day its number."""

from itertools import count
from typing import Any, Final

from ottla.formats.avro_schema import AvroSchema, is_bare_bytes, parse_avro
from ottla.formats.contracts.messages.model import (
    Field,
    decimal_maker,
    map_key,
    new_pool,
    scalar,
    timestamp,
)
from ottla.formats.contracts.selection import inline_tags
from ottla.formats.registry_client import RegisteredSchema
from ottla.formats.values.avro_decoding import avro_decoder
from ottla.formats.values.avro_expansion import with_bounded_expansion
from ottla.formats.values.avro_layout import fastavro_schema
from ottla.formats.values.avro_numbers import clamp_open_end, is_decimal_type
from ottla.formats.values.decimals import from_unscaled_bytes

_NANOSECONDS: Final = {
    "timestamp-millis": 10**6,
    "timestamp-micros": 10**3,
    "local-timestamp-millis": 10**6,
    "local-timestamp-micros": 10**3,
}


class AvroMessages:
    """A ``Messages``. A decimal is a double, so that operators apply to it, unless it has to be exact."""

    def __init__(self, schema: RegisteredSchema, *, exact_decimals: bool) -> None:
        self.pool = new_pool({})
        self._schema = parse_avro(schema.text, list(schema.references.values()), check_names=False)
        decode = avro_decoder(fastavro_schema(self._schema, _with_branch_indexes))
        self._decode = with_bounded_expansion(self._schema, decode)
        self._decimal = decimal_maker(self.pool) if exact_decimals else float

    def read(self, payload: bytes, fields: list[Field] | None) -> Any:
        raw = payload if is_bare_bytes(self._schema) else self._decode(payload)
        return self._value(self._schema, raw, None, fields)

    def _value(self, schema: AvroSchema, raw: Any, field: Field | None, fields: list[Field] | None) -> Any:
        match schema.kind:
            case "union":
                ((index, content),) = raw.items()
                return self._value(schema.branches[int(index)], content, field, fields)
            case "array":
                return [self._value(schema.inner, item, field, fields) for item in raw]
            case "map":
                return {map_key(key): self._value(schema.inner, item, field, fields) for key, item in raw.items()}
            case "record" | "error":
                return self._record(schema, raw, fields)
        value = self._scalar(schema, raw)
        if fields is not None and field is not None and schema.kind not in ("enum", "fixed"):
            fields.append(field._replace(type_name=schema.kind.upper(), value=value))
        return value

    def _record(self, schema: AvroSchema, raw: Any, fields: list[Field] | None) -> dict[str, Any]:
        record: dict[str, Any] = {}
        for declared in schema.fields:
            field = None
            if fields is not None:
                tags = inline_tags(declared.properties.get("confluent:tags"))
                field = Field(record, declared.name, f"{schema.name}.{declared.name}", tags)
            record[declared.name] = self._value(declared.schema, raw[declared.name], field, fields)
        return record

    def _scalar(self, schema: AvroSchema, raw: Any) -> Any:
        logical = schema.properties.get("logicalType")
        if logical is None:
            return scalar(raw)
        if is_decimal_type(schema):
            return self._decimal(from_unscaled_bytes(raw, schema.properties.get("scale", 0)))
        if schema.kind == "long" and str(logical) in _NANOSECONDS:
            return timestamp(clamp_open_end(schema.kind, logical, raw) * _NANOSECONDS[logical])
        return scalar(raw)


def _with_branch_indexes(root: Any) -> Any:
    """Return a schema of the same bytes without logical types, which reads a union as ``{"INDEX": value}``."""
    numbers = count()

    def rewrite(tree: Any) -> Any:
        if isinstance(tree, str):
            return tree
        if isinstance(tree, list):
            branches = [{"name": str(index), "type": rewrite(branch)} for index, branch in enumerate(tree)]
            return [{"type": "record", "name": f"Branch-{next(numbers)}", "fields": [branch]} for branch in branches]
        tree.pop("logicalType", None)
        for field in tree.get("fields", ()):
            field["type"] = rewrite(field["type"])
        return tree | {key: rewrite(tree[key]) for key in ("items", "values") if key in tree}

    return rewrite(root)
