"""Shows the entities with which an SQL server answers statements. One of an unknown type is shown as JSON."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from ottla.cli.output.printing import moment, print_data, print_json, print_pairs, print_table, put
from ottla.cli.sql.results import Table, cell_text, table_width
from ottla.sql.scripts.requests import Entity

RELATIONS: Final = {"NAME": "name", "TOPIC": "topic", "FORMAT": "valueFormat"}
LISTINGS: Final[Mapping[str, tuple[str, Mapping[str, str]]]] = {
    "streams": ("streams", RELATIONS),
    "tables": ("tables", RELATIONS),
    "properties": ("properties", {"NAME": "name", "VALUE": "value"}),
    "variables": ("variables", {"NAME": "name", "VALUE": "value"}),
    "function_names": ("functions", {"NAME": "name", "TYPE": "type", "CATEGORY": "category"}),
    "connector_list": ("connectors", {"NAME": "name", "TYPE": "type", "CLASS": "className", "STATE": "state"}),
    "connector_plugins_list": ("connectorsPlugins", {"CLASS": "className", "TYPE": "type", "VERSION": "version"}),
}
"""By the type of an entity: its field with a list, and the field of an item under each heading."""


def show_entities(entities: Sequence[Entity], output: str) -> None:
    """Show the answers of statements."""
    if output not in ("table", "wide"):
        if entities:
            print_data(output, list(entities))
        return
    for entity in entities:
        show_entity(entity, output)
        for warning in entity.get("warnings") or ():
            _line(f"warning: {warning['message']}")


def show_entity(entity: Entity, output: str) -> None:
    match entity.get("@type"):
        case str(kind) if kind in LISTINGS:
            field, columns = LISTINGS[kind]
            _listed(entity[field], columns, output)
        case "queries":
            _queries(entity["queries"], output)
        case "kafka_topics" | "kafka_topics_extended":
            _topics(entity["topics"], extended=entity["@type"] != "kafka_topics")
        case "type_list":
            _table(["NAME", "TYPE"], [[name, type_text(schema)] for name, schema in entity["types"].items()], output)
        case "sourceDescription" | "source_descriptions":
            for number, source in enumerate(entity.get("sourceDescriptions", [entity.get("sourceDescription")])):
                put("\n" if number else "")
                _source(source, output)
        case "queryDescription" | "query_descriptions":
            for number, query in enumerate(entity.get("queryDescriptions", [entity.get("queryDescription")])):
                put("\n" if number else "")
                _query(query, output)
        case "describe_function":
            _function(entity)
        case "connector_description":
            _connector(entity, output)
        case _ if (message := _message(entity)) is not None:
            _line(*message.split("\n"))
        case _:
            print_json(entity)


def type_text(schema: Entity) -> str:
    """Return a type as it is written in SQL."""
    parameters = schema.get("parameters") or {}
    match schema["type"]:
        case "STRUCT":
            fields = [f"{field['name']} {type_text(field['schema'])}" for field in schema["fields"]]
            return f"STRUCT<{', '.join(fields)}>"
        case "MAP":
            keys = type_text(schema.get("keySchema") or {"type": "STRING"})
            return f"MAP<{keys}, {type_text(schema['memberSchema'])}>"
        case "ARRAY":
            return f"ARRAY<{type_text(schema['memberSchema'])}>"
        case "DECIMAL" if parameters:
            return f"DECIMAL({parameters['precision']}, {parameters['scale']})"
        case name:
            return str(name)


def _message(entity: Entity) -> str | None:
    match entity.get("@type"):
        case "currentStatus":
            return str(entity["commandStatus"]["message"])
        case "warning_entity":
            return str(entity["message"])
        case "connector_info":
            return f"Created connector {entity['info']['name']}"
        case "drop_connector":
            return f"Dropped connector {entity['connectorName']}"
        case "terminate_query":
            return f"Terminated query {entity['queryId']}"
        case "assert_topic":
            return f"Topic {entity['topicName']} {'exists' if entity['exists'] else 'does not exist'}"
        case "assert_schema":
            named = " and ".join(f"{key} {entity[key]}" for key in ("subject", "id") if entity.get(key) is not None)
            return f"Schema with {named} {'exists' if entity['exists'] else 'does not exist'}"
        case _:
            return None


def _queries(queries: Sequence[Entity], output: str) -> None:
    rows = [[query.get("id"), query.get("queryType"), query.get("state"), _statement(query)] for query in queries]
    _table(["ID", "TYPE", "STATE", "QUERY"], rows, output)
    for query in queries:
        if query.get("state") == "ERROR":
            _line(f"{query['id']}: {cell_text(query.get('failure'))}")
        elif query.get("failure"):
            _line(f"{query['id']}: last error: {query['failure']}")
        for line in _remarks(query):
            _line(f"{query['id']}: {line}")


def _statement(query: Entity) -> str:
    """Return the statement of a query on one line."""
    return " ".join(line.strip() for line in (query.get("queryString") or "").splitlines())


def _remarks(query: Entity) -> list[str]:
    """Return a line for the records that a query has skipped, for each warning, and for a quota."""
    lines = [f"warning: {warning['message']}" for warning in query.get("warnings") or ()]
    if by_reason := query.get("skippedByReason"):
        reasons = ", ".join(f"{reason}: {count}" for reason, count in sorted(by_reason.items()))
        lines.insert(0, f"skipped records ({reasons}), the last at {query['lastSkipped']}")
    if throttled := query.get("throttled"):
        lines.append(throttled)
    return lines


def _tasks(tasks: Sequence[Entity], output: str) -> None:
    rows = [
        [task["taskId"], task.get("state"), moment(task.get("watermark")), task.get("heldBackBy")] for task in tasks
    ]
    _table(["TASK", "STATE", "WATERMARK", "HELD BACK BY"], rows, output)


def _topics(topics: Sequence[Entity], *, extended: bool) -> None:
    more = {"CONSUMERS": "consumerCount", "GROUPS": "consumerGroupCount"} if extended else {}
    rows = [
        [topic["name"], len(topic["replicaInfo"]), max(topic["replicaInfo"]), *(topic[key] for key in more.values())]
        for topic in topics
    ]
    print_table(["TOPIC", "PARTITIONS", "REPLICAS", *more], rows)


def _source(source: Entity, output: str) -> None:
    _columns(source["fields"], output)
    put("\n")
    _line(f"{source['type'].capitalize()} {source['name']} over topic {source['topic']}")
    for query in source.get("writeQueries", []):
        _line(f"written by {query['id']}")
    for query in source.get("readQueries", []):
        _line(f"read by {query['id']}")
    if not source.get("extended"):
        return
    put("\n")
    details = {"key format": "keyFormat", "value format": "valueFormat", "window": "windowType"}
    details |= {name: name for name in ("timestamp", "partitions", "replication", "statement")}
    print_pairs([(label, " ".join(str(source[key]).split())) for label, key in details.items() if source.get(key)])
    offsets = [
        [group["groupId"], topic["kafkaTopic"], row["partition"], row["consumerOffset"], row["logEndOffset"]]
        for group in source.get("queryOffsetSummaries", [])
        for topic in group["topicSummaries"]
        for row in topic["offsets"]
    ]
    if offsets:
        put("\n")
        _table(["GROUP", "TOPIC", "PARTITION", "OFFSET", "END"], offsets, output)


def _query(query: Entity, output: str) -> None:
    if query.get("state"):
        print_pairs(
            [("id", query["id"]), ("state", query["state"]), ("query", " ".join(query["statementText"].split()))]
        )
        for error in query.get("queryErrors", []):
            _line(f"error: {error['errorMessage']}")
        for line in _remarks(query):
            _line(line)
        put("\n")
    if query.get("tasksMetadata"):
        _tasks(query["tasksMetadata"], output)
        put("\n")
    _columns(query["fields"], output)
    put("\n")
    for line in query["executionPlan"].splitlines():
        _line(line.expandtabs(2))


def _function(function: Entity) -> None:
    for overload in function["functions"]:
        arguments = ", ".join(
            f"{argument['name']} {argument['type']}{'...' if argument['isVariadic'] else ''}".strip()
            for argument in overload["arguments"]
        )
        _line(f"{function['name']}({arguments}) -> {overload['returnType']}")
        _line(f"  {overload['description'] or function['description']}")


def _connector(connector: Entity, output: str) -> None:
    status = connector["status"]
    pairs = [("name", status["name"]), ("class", connector["connectorClass"]), ("type", status["type"])]
    pairs += [("state", status["connector"]["state"]), ("topics", connector["topics"])]
    print_pairs([*pairs, ("sources", [source["name"] for source in connector.get("sources", ())])])
    put("\n")
    rows = [[task["id"], task["state"], (task.get("trace") or "").partition("\n")[0]] for task in status["tasks"]]
    _table(["TASK", "STATE", "ERROR"], rows, output)


def _columns(fields: Sequence[Entity], output: str) -> None:
    rows = [[field["name"], type_text(field["schema"]), field.get("type") or ""] for field in fields]
    _table(["COLUMN", "TYPE", "KEY"], rows, output)


def _listed(items: Sequence[Entity], columns: Mapping[str, str], output: str) -> None:
    _table(list(columns), [[item.get(name) for name in columns.values()] for item in items], output)


def _table(headings: Sequence[str], rows: Sequence[Sequence[Any]], output: str) -> None:
    Table(headings, table_width(output)).show(rows)


def _line(*texts: str) -> None:
    put("".join(f"{cell_text(text)}\n" for text in texts))
