"""The names and addresses of listeners that Apache Kafka accepts, and the settings with their prefixes."""

import pytest

from harness.credentials import jaas
from ottla.cli.launch.image_variables import read_variables, setting_key
from ottla.config.authentication import read_authentication
from ottla.config.broker import BrokerConfig
from ottla.config.listeners import parse_address
from ottla.config.without_effect import explain_unknown, find_without_effect


@pytest.mark.parametrize("name", ["REPLICATION-9091", "plain_9092", "eu.west.ssl", "9094", "TLS+SASL"])
def test_a_listener_has_the_settings_with_its_name(name: str) -> None:
    own = {
        f"listener.name.{name.lower()}.sasl.enabled.mechanisms": "PLAIN",
        f"listener.name.{name.lower()}.plain.sasl.jaas.config": jaas("PLAIN", user_ann="a"),
    }
    assert not any(map(explain_unknown, own))
    listener = {"listeners": f"{name}://127.0.0.1:0", "listener.security.protocol.map": f"{name}:SASL_PLAINTEXT"}
    assert not list(find_without_effect(listener | own))
    config = BrokerConfig.parse(listener | own | {"inter.broker.listener.name": name})
    assert read_authentication(config).listeners[name.upper()].mechanisms["PLAIN"].options == {"user_ann": "a"}


@pytest.mark.parametrize(
    ("text", "host"), [("[::1]", "::1"), ("::1", "::1"), ("[fe80::1%eth0]", "fe80::1%eth0"), ("my_host", "my_host")]
)
def test_the_forms_of_a_host(text: str, host: str) -> None:
    assert parse_address("listeners", f"a://{text}:9092") == ("A", host, 9092)


@pytest.mark.parametrize(
    ("variable", "key"),
    [
        ("KAFKA_LISTENER_NAME_TLS___9093_SSL_CLIENT_AUTH", "tls-9093.ssl.client.auth"),
        ("KAFKA_LISTENER_NAME_TLS-9093_SCRAM-SHA-512_SASL_JAAS_CONFIG", "tls-9093.scram-sha-512.sasl.jaas.config"),
        ("KAFKA_LISTENER_NAME_SASL__SSL_PLAIN_SASL_JAAS_CONFIG", "sasl_ssl.plain.sasl.jaas.config"),
        ("KAFKA_CFG_LISTENER_NAME_SASL_SSL_PLAIN_SASL_JAAS_CONFIG", "sasl_ssl.plain.sasl.jaas.config"),
        ("KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH", "sasl_ssl.ssl.client.auth"),
        ("KAFKA_CFG_LISTENER_NAME_SASL_SSL_CLIENT_AUTH", "sasl.ssl.client.auth"),
    ],
)
def test_the_spellings_of_a_prefix_in_variables(variable: str, key: str) -> None:
    assert setting_key(variable) == f"listener.name.{key}"
    assert f"listener.name.{key}" in read_variables({variable: "x"}).settings


def test_an_underscore_that_is_not_doubled_is_reported() -> None:
    name = "KAFKA_LISTENER_NAME_SASL_SSL_PLAIN_SASL_JAAS_CONFIG"
    assert "write _ as __" in read_variables({name: "x"}).ignored[name]


def test_a_controller_may_name_the_listener_between_brokers() -> None:
    controller = {
        "process.roles": "controller",
        "controller.quorum.voters": "1@127.0.0.1:1",
        "listeners": "CONTROLLER://127.0.0.1:1",
        "inter.broker.listener.name": "INTERNAL",
    }
    assert BrokerConfig.parse(controller).broker_listeners == ()


@pytest.mark.parametrize("rest", ["scram.sha.256.sasl.jaas.config", "internal.ssl.client.auth"])
def test_a_key_with_other_words_after_the_listener_is_reported(rest: str) -> None:
    settings = {"listener.security.protocol.map": "EXT:SASL_SSL", f"listener.name.ext.{rest}": "none"}
    ((key, reason),) = find_without_effect(settings)
    assert key.endswith(rest)
    assert "is not a listener" in reason
