"""The properties that scripts for ksqlDB set. Covers: sql/properties."""

import pytest

from harness.sql_engine import OfflineEngine
from ottla.sql.errors import SqlError
from ottla.sql.execution.persistent_query import RunningQuery
from ottla.sql.parser.statements import parse
from ottla.sql.properties import checked_properties
from ottla.sql.server_settings import server_settings
from ottla.streams.runtime.settings import settings_of


async def test_a_query_gives_its_clients_their_properties() -> None:
    engine = OfflineEngine()
    await engine.run("CREATE STREAM s (a INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');")
    properties = checked_properties({"ksql.streams.producer.linger.ms": 77, "max.poll.records": "9"})
    await engine.execute(parse("CREATE STREAM o AS SELECT * FROM s;")[0], properties)
    (query,) = engine.catalog.queries.values()
    settings = settings_of(await RunningQuery(query, "application", engine.cluster)._application())
    assert (settings.producer["linger_ms"], settings.consumer["max_poll_records"]) == (77, 9)


@pytest.mark.parametrize(
    ("name", "accepted", "rejected"),
    [("ksql.suppress.enabled", True, False), ("ksql.timestamp.throw.on.invalid", False, True)],
)
def test_a_switch_is_accepted_only_as_it_is_here(name: str, accepted: bool, rejected: bool) -> None:
    assert checked_properties({name: accepted}, warn=pytest.fail) == {name: str(accepted).lower()}
    with pytest.raises(SqlError, match=f"'{rejected}' is not valid: only {str(accepted).lower()} is supported"):
        checked_properties({name: rejected})


def test_a_property_without_an_effect_causes_a_warning() -> None:
    given = {"ksql.streams.num.stream.threads": "4"}
    warnings: list[str] = []
    checked_properties(given, warn=warnings.append)
    assert warnings == ["ksql.streams.num.stream.threads has no effect: queries share one worker process for each core"]
    assert server_settings(given).warnings == tuple(warnings)


def test_the_later_of_two_names_wins_with_a_warning() -> None:
    warnings: list[str] = []
    given = {"statestore.cache.max.bytes": "1", "ksql.streams.cache.max.bytes.buffering": "0"}
    assert checked_properties(given, warn=warnings.append) == {"statestore.cache.max.bytes": "0"}
    assert warnings == ["statestore.cache.max.bytes has no effect: ksql.streams.cache.max.bytes.buffering overrides it"]


def test_json_values_are_read_as_their_text() -> None:
    assert checked_properties({"linger.ms": 5.0, "ksql.output.topic.name.prefix": None}) == {"producer.linger.ms": "5"}
    with pytest.raises(SqlError, match="'True' is not valid: expected a number"):
        checked_properties({"linger.ms": True})


async def test_a_stored_query_runs_with_numbers_beyond_64_bits() -> None:
    engine = OfflineEngine()
    await engine.run("CREATE STREAM s (a INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');")
    properties = checked_properties({"max.task.idle.ms": 10**20, "statestore.cache.max.bytes": "1e20"})
    await engine.execute(parse("CREATE STREAM o AS SELECT * FROM s;")[0], properties)
    (query,) = engine.catalog.queries.values()
    settings = settings_of(await RunningQuery(query, "application", engine.cluster)._application())
    assert settings.max_task_idle_ms == settings.cache_bytes_max == 10**20
