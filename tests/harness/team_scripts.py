"""Generated requests of two teams to SQL and the schema registry, and the form in which responses are compared.

In a request, `own` stands for the prefix of the observed team, and `{query:NAME}` for the id of the query that writes
NAME. The other team, `blue`, may read the observed team's topics, and builds on its streams and schemas.
"""

from __future__ import annotations

import json
import re
from random import Random
from typing import Any, NamedTuple

SECRET_COLUMN = "salary"
SUFFIXES = ("orders", "copy", "sums")
_VOLATILE = frozenset(
    {
        # Counters that all users share.
        *("commandSequenceNumber", "id"),
        # They depend on the time, and on the progress of the team's own queries.
        *("ts", "timestamp", "rate", "lag", "size", "records", "topicOffsetCount", "queryOffsetSummaries"),
        *("state", "statusCount", "ksqlHostQueryStatus", "tasksMetadata"),
        # With several brokers, the first replica of a topic is chosen at random.
        *("leader", "leaders", "replicas", "isr"),
    }
)


class Ask(NamedTuple):
    service: str
    path: str
    body: Any = None
    method: str | None = None


def sql(text: str) -> Ask:
    path = "/query" if text.startswith(("SELECT", "PRINT")) else "/ksql"
    return Ask("sql", path, {"ksql": text, "streamsProperties": {"auto.offset.reset": "earliest"}})


def schema(column: str, *references: str) -> dict[str, Any]:
    record = {"type": "record", "name": column.title(), "fields": [{"name": column, "type": "int"}]}
    referred = [{"name": "Amount", "subject": subject, "version": 1} for subject in references]
    return {"schema": json.dumps(record), "references": referred}


def stream(name: str, column: str, verb: str = "CREATE") -> Ask:
    options = f"KAFKA_TOPIC='{name}', VALUE_FORMAT='AVRO', PARTITIONS=1"
    return sql(f"{verb} STREAM {name} (id INT KEY, {column} INT) WITH ({options});")


OWN_START = (
    stream("own_orders", "amount"),
    sql("INSERT INTO own_orders VALUES (1, 5);"),
    sql("CREATE STREAM own_copy WITH (KAFKA_TOPIC='own_copy') AS SELECT * FROM own_orders;"),
    Ask("registry", "/subjects/own_part-value/versions", schema("amount")),
)
BLUE_START = (
    stream("blue_orders", SECRET_COLUMN),
    sql("INSERT INTO blue_orders VALUES (1, 7);"),
    sql("CREATE STREAM blue_copy WITH (KAFKA_TOPIC='blue_copy') AS SELECT id, amount AS salary FROM own_orders;"),
    sql("CREATE TABLE blue_sums WITH (KAFKA_TOPIC='blue_sums') AS SELECT id, SUM(salary) FROM blue_copy GROUP BY id;"),
    Ask("registry", "/subjects/blue_whole-value/versions", schema(SECRET_COLUMN, "own_part-value")),
    Ask("registry", "/subjects/blue_part-value/versions", schema("amount")),
    Ask("registry", "/subjects/:.blue_context:blue_part-value/versions", schema("amount")),
)
OWN_END = (
    sql("DROP STREAM own_orders;"),
    sql("DROP STREAM own_copy;"),
    sql("DROP STREAM own_orders;"),
    sql("SHOW STREAMS;"),
)

_STATEMENTS = (
    *("SHOW STREAMS;", "SHOW TABLES EXTENDED;", "SHOW QUERIES;", "SHOW QUERIES EXTENDED;", "SHOW ALL TOPICS;"),
    *("SHOW TYPES;", "DESCRIBE STREAMS EXTENDED;", "DESCRIBE {any};", "DESCRIBE {any} EXTENDED;"),
    "SELECT * FROM {other};",
    "SELECT * FROM {other} WHERE id = 1;",
    "SELECT * FROM own_orders LIMIT 1;",
    "SELECT {column} FROM {other} EMIT CHANGES;",
    "SELECT missing FROM {any};",
    "SELECT * FROM TOPIC '{other}';",
    "PRINT '{other}';",
    "EXPLAIN SELECT {column} FROM {any} EMIT CHANGES;",
    "EXPLAIN SELECT * FROM (SELECT {column} FROM {any}) AS inner_rows;",
    "EXPLAIN SELECT * FROM own_orders a JOIN {any} b WITHIN 1 HOUR ON a.id = b.{column} EMIT CHANGES;",
    "EXPLAIN CREATE STREAM own_planned WITH (KAFKA_TOPIC='{any}') AS SELECT {column} FROM {any};",
    "EXPLAIN INSERT INTO {any} SELECT * FROM {any};",
    "EXPLAIN {{query:{any}}};",
    "{control} {{query:{other}}};",
    "INSERT INTO {other} (id, {column}) VALUES (1, 1);",
    "INSERT INTO {other} SELECT * FROM own_orders;",
    "CREATE STREAM own_new WITH (KAFKA_TOPIC='own_new') AS SELECT * FROM {other};",
    "CREATE STREAM own_new WITH (KAFKA_TOPIC='{blue}') AS SELECT * FROM own_orders;",
    "CREATE STREAM own_new WITH (KAFKA_TOPIC='{other}', VALUE_FORMAT='AVRO');",
    "CREATE OR REPLACE STREAM own_extra (id INT KEY) WITH (KAFKA_TOPIC='own_orders', VALUE_FORMAT='JSON');",
    "DROP STREAM IF EXISTS own_extra;",
    "ALTER {kind} {other} ADD COLUMN {column} INT;",
    "DROP {kind} {other};",
    "DROP {kind} IF EXISTS {other} DELETE TOPIC;",
    "ASSERT NOT EXISTS TOPIC '{other}';",
)
_SQL_PATHS = ("/status/stream/{upper}/create", "/status", "/clusterStatus", "/healthcheck")
_REGISTRY_PATHS = (
    *("/subjects?deleted=true", "/subjects?subjectPrefix=:*:", "/contexts", "/schemas?aliases=true&subjectPrefix=:*:"),
    *("/subjects/{any}-value/versions", "/subjects/{any}-value/versions/latest", "/config/{any}-value"),
    *("/mode/{any}-value", "/subjects/own_part-value/versions/1/referencedby", "/schemas?subjectPrefix={blue}"),
    *("/schemas/ids/{{id}}/subjects", "/schemas/ids/{{id}}/versions", "/schemas/ids/{{id}}?subject={blue}-value"),
    *("/schemas/ids/{{id}}?subject=blue_part-value", "/schemas/guids/{{guid}}/ids"),
)
CONSOLE = (
    *(Ask("console", f"/api/v1/{page}") for page in ("overview", "lineage", "lineage?focus=topic:blue_orders")),
    *(Ask("console", f"/api/v1/{page}") for page in ("topics?internal=true", "partitions?internal=true", "groups")),
    *(Ask("console", f"/api/v1/topics/blue_orders{page}") for page in ("", "/records", "/config")),
    *(Ask("console", f"/api/v1/{page}") for page in ("tiers", "registry/subjects", "registry/schemas")),
    *(Ask("console", f"/api/{page}") for page in ("topics", "groups")),
    Ask("console", "/api/v1/sql/statements", {"sql": "DESCRIBE blue_orders;"}),
)


def observed_requests(rng: Random, rounds: int) -> list[Ask]:
    """Return each kind of request ``rounds`` times. None creates a name of the other team, which would be taken."""
    requests = []
    for _ in range(rounds):
        requests += [sql(_filled(rng, text)) for text in _STATEMENTS]
        requests += [Ask("sql", _filled(rng, path)) for path in _SQL_PATHS]
        requests += [Ask("registry", _filled(rng, path)) for path in _REGISTRY_PATHS]
        requests += [
            Ask("sql", "/inserts-stream", {"target": _filled(rng, "{other}")}),
            Ask("registry", _filled(rng, "/subjects/{any}-value"), schema(SECRET_COLUMN)),
            Ask("registry", _filled(rng, "/compatibility/subjects/{blue}-value/versions?verbose=true"), schema("a")),
            Ask("registry", "/subjects/own_new-value/versions", schema("a", _filled(rng, "{blue}-value"))),
            Ask("registry", _filled(rng, "/subjects/{other}-value"), method="DELETE"),
        ]
    rng.shuffle(requests)
    return requests


def blue_request(rng: Random) -> Ask:
    """Return a change that is cheap, and may fail."""
    name = f"blue_{_misspelt(rng, rng.choice(SUFFIXES))}"
    return rng.choice(
        (
            stream(name, SECRET_COLUMN, "CREATE OR REPLACE"),
            sql(f"DROP STREAM {name};"),
            sql(f"{rng.choice(('PAUSE', 'RESUME'))} {{query:blue_copy}};"),
            Ask("registry", f"/subjects/{name}-value/versions", schema(SECRET_COLUMN)),
        )
    )


def comparable(text: str, team: str) -> Any:
    """Return a response without the team's prefix, the numbers in the ids of queries, and volatile fields."""
    text = text.replace(team, "own").replace(team.upper(), "OWN")
    text = re.sub(r"((?:CSAS|CTAS|INSERTQUERY|transient)_(?:\w+_)?)\d+", r"\1N", text)
    text = re.sub(r"\b(Schema|schema) \d+", r"\1 N", text)
    return json.loads(text, object_hook=_without_volatile_fields)


def _without_volatile_fields(fields: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in fields.items() if key not in _VOLATILE or (key == "id" and type(value) is str)}


def _filled(rng: Random, template: str) -> str:
    blue, own = (f"{team}_{rng.choice(SUFFIXES)}" for team in ("blue", "own"))
    # A misspelt name gets a hint with a similar one.
    other = rng.choice((blue, blue, f"blue_{_misspelt(rng, blue[5:])}", f"own_{_misspelt(rng, own[4:])}"))
    return template.format(
        blue=blue,
        other=other,
        any=rng.choice((own, other)),
        upper=rng.choice((own, blue)).upper(),
        column=rng.choice(("amount", "id", SECRET_COLUMN, SECRET_COLUMN[:-1])),
        kind=rng.choice(("STREAM", "TABLE")),
        control=rng.choice(("PAUSE", "RESUME", "TERMINATE")),
    )


def _misspelt(rng: Random, word: str) -> str:
    position = rng.randrange(len(word))
    return word[:position] + word[position + 1 :]
