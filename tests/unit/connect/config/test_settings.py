"""Settings of connectors and workers: obeyed or refused by name, and secrets stay secret."""

import pytest

from ottla.connect.api import ConfigError
from ottla.connect.config.connector_config import ConnectorConfig, definition_of, masked, problems
from ottla.connect.config.worker_settings import SETTINGS as WORKER_SETTINGS
from ottla.connect.config.worker_settings import worker_settings
from ottla.connect.connectors import CONNECTORS
from ottla.connect.converters import CONVERTERS
from ottla.formats.registry.config import SETTINGS as REGISTRY_CLIENT_SETTINGS
from ottla.masking.names import HIDDEN
from ottla.masking.settings import masked_settings
from ottla.settings.values import render

JDBC = {
    "name": "orders",
    "connector.class": "io.confluent.connect.jdbc.JdbcSourceConnector",
    "connection.url": "jdbc:postgresql://db.example:5432/shop",
    "connection.user": "reader",
    "connection.password": "s3cret",
    "mode": "incrementing",
    "incrementing.column.name": "id",
    "topic.prefix": "shop-",
}
SINK = {"name": "out", "connector.class": "FileStreamSink", "file": "/tmp/x", "topics": "a"}


@pytest.fixture(autouse=True)
def installed_drivers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Validation only looks whether a driver exists, and the quick tests run without the extras."""
    monkeypatch.setattr("ottla.connect.api.drivers.find_spec", lambda module: module)


def wrong(config: dict[str, str]) -> dict[str, str]:
    return {error.key: error.reason for error in problems(config)}


def test_a_configuration_from_confluents_examples_is_accepted() -> None:
    config = {
        **JDBC,
        "tasks.max": "1",
        "table.whitelist": "orders, customers",
        "schema.pattern": "public",
        "numeric.mapping": "best_fit",
        "validate.non.null": "false",
        "poll.interval.ms": "1000",
        "batch.max.rows": "500",
        "table.types": "TABLE",
        "dialect.name": "PostgreSqlDatabaseDialect",
        "connection.attempts": "3",
        "connection.backoff.ms": "10000",
        "timestamp.delay.interval.ms": "0",
        "key.converter": "org.apache.kafka.connect.storage.StringConverter",
        "value.converter": "io.confluent.connect.avro.AvroConverter",
        "value.converter.schema.registry.url": "http://localhost:8081",
        "errors.tolerance": "all",
        "errors.log.enable": "true",
        "transforms": "",
        "confluent.topic.bootstrap.servers": "localhost:9092",
        "confluent.topic.replication.factor": "1",
    }
    assert wrong(config) == {}


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("tasks.max", "0"),
        ("errors.retry.timeout", "-2"),
        ("mode", "xmin"),
        ("table.include.list", "("),
        ("table.types", "SYNONYM"),
        ("numeric.mapping", "worst_fit"),
        ("poll.interval.ms", "soon"),
        ("db.timezone", "Mars/Olympus"),
        ("producer.override.lingr.ms", "5"),
        ("value.converter", "ParquetConverter"),
        ("value.converter.use.latest.version", "true"),
        ("table.whitlist", "orders"),
        ("connection.url", "jdbc:sqlserver://db/shop"),
        ("connection.url", "jdbc:postgresql://db/shop?socketFactory=any"),
        ("connection.user", "${env:USER}"),
        ("connection.password", HIDDEN),
        ("connection.url", f"jdbc:postgresql://db/shop?password={HIDDEN}"),
    ],
)
def test_what_is_not_supported_is_refused_by_its_name(key: str, value: str) -> None:
    assert list(wrong({**JDBC, key: value})) == [key]


@pytest.mark.parametrize(
    ("url", "reason"),
    [
        ("jdbc:sqlserver://db/shop", "this database is not supported"),
        ("jdbc:sqlite:shop.db?mode=ro", "the parameter mode is not supported"),
        ("jdbc:sqlite::memory:", "an in-memory database"),
    ],
)
def test_an_unsupported_database_url_is_rejected_with_its_cause(url: str, reason: str) -> None:
    assert reason in wrong({**JDBC, "connection.url": url})["connection.url"]


def test_a_sink_needs_topics_or_a_pattern() -> None:
    assert wrong(SINK) == {}
    assert wrong({**SINK, "topics.regex": "b.*"}).keys() == {"topics"}
    assert wrong({**SINK, "topics": "", "topics.regex": "b.*"}) == {}
    assert "not a valid regular expression" in wrong({**SINK, "topics": "", "topics.regex": "("})["topics.regex"]
    assert wrong({**SINK, "errors.deadletterqueue.topic.name": "a"}).keys() == {"errors.deadletterqueue.topic.name"}


def test_missing_settings_are_named_once() -> None:
    assert wrong({"connector.class": "JdbcSource"}) == dict.fromkeys(
        ("connection.url", "mode"), "this setting is missing"
    )
    assert "unknown connector class 'Nope'" in wrong({"connector.class": "Nope"})["connector.class"]


def test_the_settings_of_a_worker_are_told_from_those_of_clients() -> None:
    settings = worker_settings(
        {
            "bootstrap.servers": "kafka:9092",
            "security.protocol": "SSL",
            "group.id": "team",
            "config.storage.topic": "team-configs",
            "config.storage.replication.factor": "1",
            "offset.storage.replication.factor": "2",
            "offset.flush.interval.ms": "10000",
            "plugin.path": "/usr/share/java",
            "value.converter": "org.apache.kafka.connect.json.JsonConverter",
            "value.converter.schemas.enable": "false",
            "rest.advertised.port": "18083",
        }
    )
    assert settings.clients == {"bootstrap.servers": "kafka:9092", "security.protocol": "SSL"}
    assert (settings.group_id, settings.configs_topic, settings.status_topic) == (
        "team",
        "team-configs",
        "connect-status",
    )
    assert (settings.worker_id, settings.replicas_max) == ("127.0.0.1:18083", 1)
    assert (settings.offsets_replicas_max, settings.status_replicas_max) == (2, None)
    assert settings.with_converters({"a": "b"})["value.converter.schemas.enable"] == "false"
    assert settings.with_converters({"value.converter": "StringConverter"}) == {"value.converter": "StringConverter"}
    with pytest.raises(ConfigError, match=r"rest\.extension\.classes"):
        worker_settings({"rest.extension.classes": "com.example.Auth"})


def test_all_errors_of_a_worker_are_reported_with_suggestions_from_worker_and_client_settings() -> None:
    with pytest.raises(ConfigError) as raised:
        worker_settings({"session.timeout.ms": "soon", "grop.id": "a", "bootstrap.server": "a:1"})
    assert str(raised.value).splitlines() == [
        "session.timeout.ms: 'soon' is not valid: expected a number",
        "grop.id: unknown setting; did you mean group.id?",
        "bootstrap.server: unknown setting; did you mean bootstrap.servers?",
    ]


def test_a_worker_warns_about_settings_that_it_does_not_use() -> None:
    settings = worker_settings({"plugin.path": "/opt", "value.converter.schemas.enabled": "false"})
    assert settings.warnings == (
        "plugin.path has no effect: plugins are built in or installed with pip",
        "value.converter.schemas.enabled: unknown setting; did you mean schemas.enable?",
    )


def test_all_errors_of_a_converters_registry_client_are_reported() -> None:
    invalid = {"value.converter.max.retries": "-1", "value.converter.schema.registry.timeout": "0"}
    assert wrong(SINK | {"value.converter": "AvroConverter"} | invalid).keys() == invalid.keys()


def test_a_stored_configuration_may_have_unknown_settings_but_no_invalid_ones() -> None:
    stored = ConnectorConfig(SINK | {"connector.class": "com.example.FileStreamSink", "flush": "1"}, stored=True)
    assert (stored.errors, stored.warnings) == ([], ["flush has no effect: it is unknown"])
    with pytest.raises(ConfigError, match=r"errors\.tolerance: 'some' is not valid"):
        ConnectorConfig(SINK | {"errors.tolerance": "some"}, stored=True).raise_errors()


def test_a_class_of_another_package_is_not_taken_for_a_built_in_one() -> None:
    reason = wrong(SINK | {"connector.class": "com.example.FileStreamSinkConnector"})["connector.class"]
    assert "if it is compatible with org.apache.kafka.connect.file.FileStreamSinkConnector" in reason


def test_every_password_is_masked_and_every_default_is_valid() -> None:
    for plugin in CONNECTORS:
        for setting in definition_of(plugin):
            shown = masked({"connector.class": plugin.class_name, setting.name: "s3cret"})
            assert not setting.secret or shown[setting.name] == HIDDEN
            # The console does not know the types of another cluster's connectors.
            for name in (setting.name, *setting.aliases) if setting.secret and setting.prefix is None else ():
                assert masked_settings({name: "s3cret"}) == {name: HIDDEN}
            assert setting.default in (None, "", ()) or setting.parse(render(setting.default)) == setting.default
    for definition in (*(plugin.load().settings for plugin in CONVERTERS), WORKER_SETTINGS, REGISTRY_CLIENT_SETTINGS):
        for setting in definition:
            assert not setting.secret or masked_settings({setting.name: "s3cret"}) == {setting.name: HIDDEN}
            assert setting.default is None or setting.parse(render(setting.default)) == setting.default
