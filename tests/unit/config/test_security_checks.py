"""Settings with which a node would be less secure than they appear."""

import pytest

from harness.credentials import jaas
from ottla.config.authentication import read_authentication
from ottla.config.broker import BrokerConfig
from ottla.config.key import ConfigError
from ottla.config.security_checks import refuse_misspelt_restriction

SASL = {
    "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.jaas.config": jaas("PLAIN", user_ann="a${b}c"),
}


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("listener.name.sasl_plaintext.plain.sasl.jaas.config", jaas("PLAIN", user_ann="${file:/secrets:ann}")),
        ("delegation.token.secret.key", "${env:SECRET}"),
        ("ottla.bootstrap.scram.credentials", "SCRAM-SHA-512=[name=ann,password=${env:SECRET}]"),
    ],
)
def test_the_placeholder_of_a_config_provider_does_not_become_a_secret(key: str, value: str) -> None:
    BrokerConfig.parse(SASL | {"connect.producer.sasl.jaas.config": value})
    with pytest.raises(ConfigError, match="config providers apply only to the static") as refusal:
        BrokerConfig.parse(SASL | {key: value})
    assert refusal.value.key == key


@pytest.mark.parametrize(
    ("key", "intended"),
    [
        ("authorizer.class", "authorizer.class.name"),
        ("authoriser.class.name", "authorizer.class.name"),
        ("ottla.service.authentication", "ottla.services.authentication"),
    ],
)
def test_a_misspelt_restriction_stops_the_start(key: str, intended: str) -> None:
    with pytest.raises(ConfigError) as refusal:
        refuse_misspelt_restriction(key, "server.properties")
    assert refusal.value.suggestion == f"Did you mean {intended}?"


def test_client_certificates_without_a_trust_store_are_warned_of() -> None:
    settings = {"listeners": "SSL://127.0.0.1:0", "ssl.keystore.location": "node.pem", "ssl.client.auth": "required"}
    (warning,) = read_authentication(BrokerConfig.parse(settings)).warnings
    assert "all the system's authorities" in warning
    assert not read_authentication(BrokerConfig.parse(settings | {"ssl.truststore.location": "ca.pem"})).warnings
