"""Connect's schemas in Avro, with the properties by which Connect's own converters know them again."""

from typing import Any, Final

from ottla.connect.data import DATE, DECIMAL, DEFAULT_PRECISION, PRECISION_PARAMETER, TIME, TIMESTAMP, Schema

TYPES: Final = {"int8": "int", "int16": "int", "int32": "int", "int64": "long"}
NAMESPACE: Final = "io.confluent.connect.avro"
RECORD: Final = "ConnectDefault"
"""The name of a record that has none."""
LOGICAL: Final = {DATE: "date", TIME: "time-millis", TIMESTAMP: "timestamp-millis", DECIMAL: "decimal"}


def avro_schema(schema: Schema) -> Any:
    """Return a schema as Avro has it; what is optional is a union with null, and null by default."""
    written = _required(schema)
    return ["null", written] if schema.optional else written


def _required(schema: Schema) -> Any:
    if schema.type == "struct":
        space, _, name = (schema.name or f"{NAMESPACE}.{RECORD}").rpartition(".")
        written: dict[str, Any] = {"type": "record", "name": name} | ({"namespace": space} if space else {})
        written["fields"] = [
            {"name": field, "type": avro_schema(inner)} | ({"default": None} if inner.optional else {})
            for field, inner in schema.fields
        ]
        return written | ({"connect.name": schema.name} if schema.name else {})
    if schema.items is not None:
        return {"type": schema.type, "items" if schema.type == "array" else "values": avro_schema(schema.items)}
    kind = TYPES.get(schema.type, schema.type)
    if schema.name not in LOGICAL:
        return {"type": kind, "connect.type": schema.type} if schema.type in ("int8", "int16") else kind
    written = {"type": kind}
    if schema.name == DECIMAL:
        parameters = dict(schema.parameters)
        precision = int(parameters.get(PRECISION_PARAMETER, DEFAULT_PRECISION))
        written |= {"scale": int(parameters["scale"]), "precision": precision, "connect.parameters": parameters}
    return written | {
        "connect.version": schema.version,
        "connect.name": schema.name,
        "logicalType": LOGICAL[schema.name],
    }
