"""The statements that a SQL server runs, from its answers to ``LOOKUPS``."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.cli.manifest.sql.statements import Statement, quoted
from ottla.formats.types.model import DataType
from ottla.sql.errors import SqlError
from ottla.sql.metastore.with_clause import DEFAULT_FORMATS
from ottla.sql.parser import statement_ast as nodes
from ottla.sql.parser.data_types import parse_data_type
from ottla.sql.parser.statements import parse
from ottla.sql.plan.relation import Column
from ottla.sql.properties import checked_properties
from ottla.sql.scripts.requests import Entity

LOOKUPS: Final = (
    "SHOW TYPES; DESCRIBE STREAMS; DESCRIBE TABLES; SHOW QUERIES; SHOW QUERIES EXTENDED; SHOW PROPERTIES; "
    "SHOW FUNCTIONS;"
)
PROCESSING_LOG: Final = "KSQL_PROCESSING_LOG"


class ReplacedQuery(Struct, frozen=True, kw_only=True):
    """A query that goes on writing the old ``topic`` of a stream or table that was recomputed."""

    id: str
    name: str
    topic: str


class Server(Struct, frozen=True, kw_only=True):
    """What a server has. A stream or table that is being recomputed has its new statement already."""

    statements: tuple[Statement, ...] = ()
    unreadable: tuple[str, ...] = ()
    """The streams and tables whose statements are hidden from the user, or use a type that was dropped."""
    replaced: tuple[ReplacedQuery, ...] = ()
    failed: frozenset[str] = frozenset()
    """The ids of the queries in the state ERROR."""
    defaults: Mapping[str, str] = {}
    """The properties that the server's own settings give to all statements."""
    functions: frozenset[str] = frozenset()


def server_of(entities: Sequence[Entity]) -> Server:
    listed_types, streams, tables, listed_queries, described_queries, properties, functions = entities
    types = {name: _data_type(schema) for name, schema in listed_types["types"].items()}
    settings = {entry["name"]: entry["value"] for entry in properties["properties"] if entry["level"] == "QUERY"}
    defaults = checked_properties({name: settings[name] for name in settings.keys() - properties["defaultProperties"]})
    listed = {query["id"]: query for query in listed_queries["queries"] if query["queryType"] == "PERSISTENT"}
    queries = [listed[query["id"]] | query for query in described_queries["queryDescriptions"] if query["id"] in listed]
    relations = [*streams["sourceDescriptions"], *tables["sourceDescriptions"]]
    statements = [
        Statement(node=nodes.CreateType(name, data_type), text=f"CREATE TYPE {quoted(name)} AS {data_type};")
        for name, data_type in types.items()
    ]
    key_formats = {relation["name"]: relation["keyFormat"] for relation in relations}
    unreadable = []
    for relation in relations:
        try:
            definition, *inserts = _statements_of(relation, queries, types, defaults)
        except SqlError:
            unreadable.append(relation["name"])
            continue
        formats = _default_formats(definition, relation, key_formats)
        statements += [replace(definition, properties={**definition.properties, **formats}), *inserts]
    return Server(
        statements=tuple(statements),
        unreadable=tuple(unreadable),
        replaced=tuple(
            ReplacedQuery(id=query["id"], name=query["sinks"][0], topic=_sink_topic(query))
            for query in queries
            if _is_replaced(query, queries)
        ),
        failed=frozenset(query["id"] for query in queries if query.get("state") == "ERROR"),
        defaults=defaults,
        functions=frozenset(function["name"].upper() for function in functions["functions"]),
    )


def own_properties(properties: Mapping[str, str], defaults: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in properties.items() if defaults.get(name) != value}


def is_builtin(statement: Statement) -> bool:
    """Return True for the stream that the server creates by itself."""
    return statement.key == ("relation", PROCESSING_LOG)


def _statements_of(
    relation: Entity, queries: Sequence[Entity], types: Mapping[str, DataType], defaults: Mapping[str, str]
) -> Iterator[Statement]:
    """Yield the statement that defines a stream or table, and those that insert into it."""
    columns = tuple(map(_column, relation["fields"]))
    definition = replace(_parsed(relation["statement"], types), topic=relation["topic"], columns=columns)
    writers = [query for query in queries if relation["name"] in query["sinks"]]
    recomputing = [query for query in writers if query.get("recomputation") == "CATCHING_UP"]
    inserts = []
    for query in recomputing or [query for query in writers if "recomputation" not in query]:
        properties = own_properties(query["overriddenProperties"], defaults)
        running = replace(_parsed(query["statementText"], types), query_id=query["id"], properties=properties)
        if isinstance(running.node, nodes.InsertSelect):
            inserts.append(running)
        else:
            definition = replace(running, topic=_sink_topic(query), columns=tuple(map(_column, query["fields"])))
    if isinstance(node := definition.node, nodes.CreateSource):
        # The stored text has neither the columns of a later ALTER, nor the types as they were then.
        roles = {column.role for column in node.columns}
        present = tuple(column for column in columns if column.role in roles)
        if set(present) != set(node.columns):
            definition = definition.rewritten(replace(node, columns=present))
    yield definition
    yield from inserts


def _default_formats(statement: Statement, relation: Entity, key_formats: Mapping[str, str]) -> dict[str, str]:
    """Return the default formats that a definition has used. A server shows only their result."""
    node = statement.node
    assert isinstance(node, nodes.CreateSource | nodes.CreateAs)
    if "FORMAT" in node.options or "ENVELOPE" in node.options:
        return {}
    parts = [part for part in DEFAULT_FORMATS if f"{part.upper()}_FORMAT" not in node.options]
    if isinstance(node, nodes.CreateAs):
        # A query has the formats of its source, except for a key that the source lacks.
        inherited = {key_formats.get(name) for name in statement.needs}
        has_new_key = inherited == {"NONE"} and relation["keyFormat"] != "NONE"
        parts = [part for part in parts if part == "key" and has_new_key]
    return {DEFAULT_FORMATS[part]: relation[f"{part}Format"] for part in parts}


def _is_replaced(query: Entity, queries: Sequence[Entity]) -> bool:
    """Return True also before the switch."""
    if "recomputation" in query or not query["sinks"]:
        return query.get("recomputation") == "REPLACED"
    return any(other["sinks"] == query["sinks"] and other.get("recomputation") == "CATCHING_UP" for other in queries)


def _parsed(text: str, types: Mapping[str, DataType]) -> Statement:
    for parsed in parse(text, types=types):
        if isinstance(parsed.statement, nodes.CreateSource | nodes.CreateAs | nodes.InsertSelect):
            return Statement(node=parsed.statement, text=parsed.text)
    raise SqlError("the text has no definition")


def _sink_topic(query: Entity) -> str:
    topic: str = query["sinkKafkaTopics"][0]
    return topic


def _column(field: Entity) -> Column:
    roles: dict[str, Any] = {"KEY": "key", "HEADER": "headers"}
    role = roles.get(field.get("type", ""), "value")
    return Column(field["name"], _data_type(field["schema"]), role, field.get("headerKey"))


def _data_type(schema: Entity) -> DataType:
    return parse_data_type(_type_text(schema))


def _type_text(schema: Entity) -> str:
    match schema["type"]:
        case "STRUCT":
            fields = (f"{quoted(field['name'])} {_type_text(field['schema'])}" for field in schema["fields"])
            return f"STRUCT<{', '.join(fields)}>"
        case "ARRAY":
            return f"ARRAY<{_type_text(schema['memberSchema'])}>"
        case "MAP":
            return (
                f"MAP<{_type_text(schema.get('keySchema', {'type': 'STRING'}))}, {_type_text(schema['memberSchema'])}>"
            )
        case "DECIMAL":
            return f"DECIMAL({schema['parameters']['precision']}, {schema['parameters']['scale']})"
        case name:
            return str(name)
