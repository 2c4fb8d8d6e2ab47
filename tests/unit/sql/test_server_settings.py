"""The settings of a SQL server. Covers: sql/server_settings."""

import pytest

from ottla.client import ConfigError
from ottla.sql.server_settings import server_settings


def test_the_settings_of_the_registry_client_are_separated_from_those_of_kafka_clients() -> None:
    registry = {"schema.registry.url": "http://a", "ksql.schema.registry.timeout": "1", "basic.auth.user.info": "a:b"}
    settings = server_settings({"bootstrap.servers": "a:1", **registry})
    assert (settings.clients, settings.registry) == ({"bootstrap.servers": "a:1"}, registry)


def test_unsupported_and_unknown_settings_are_reported_together() -> None:
    with pytest.raises(ConfigError, match=r"always default_\n.*did you mean ksql\.schema\.registry\.url\?"):
        server_settings({"ksql.service.id": "mine", "ksql.shema.registry.url": "http://a"})


def test_a_misspelled_property_gets_a_suggestion() -> None:
    with pytest.raises(ConfigError, match=r"did you mean ksql\.query\.pull\.table\.scan\.enabled\?"):
        server_settings({"ksql.query.pull.table.scan.enable": "false"})


def test_the_properties_of_statements_have_defaults_under_ksql_names() -> None:
    settings = server_settings({"ksql.streams.cache.max.bytes.buffering": "0", "ksql.streams.state.dir": "state"})
    assert (settings.properties, settings.clients) == ({"statestore.cache.max.bytes": "0"}, {})
    for name in ("ksql.streams.auto.offset.reset", "ksql.advertised.listener", "ksql.streams.linger.ms"):
        with pytest.raises(ConfigError, match=name):
            server_settings({name: "x"})
