"""The broker exempts the very user with which the services of `ottla start` log in."""

import pytest

from harness.credentials import jaas
from ottla.cli.launch.embedded_security import secured_settings
from ottla.client._internal import security_options
from ottla.config.broker import BrokerConfig
from ottla.config.quotas import service_user

CLIENT = "ottla.services.client."
SASL = {
    "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.sasl_plaintext.plain.sasl.jaas.config": jaas("PLAIN", username="n", password="p", user_n="p"),
}


@pytest.mark.parametrize(
    ("settings", "name"),
    [
        ({}, "n"),
        ({f"{CLIENT}sasl.username": "s", f"{CLIENT}sasl.password": "p"}, "s"),
        ({f"{CLIENT}sasl.jaas.config": jaas("PLAIN", username="j", password="p")}, "j"),
    ],
)
def test_the_exempt_user_is_that_of_the_services(settings: dict[str, str], name: str) -> None:
    config = BrokerConfig.parse(SASL | settings)
    assert service_user(config) == security_options(secured_settings(config))["sasl"].username == name


@pytest.mark.parametrize(
    "settings", [{"listeners": "PLAINTEXT://127.0.0.1:0"}, SASL | {f"{CLIENT}sasl.oauthbearer.token": "t"}]
)
def test_no_user_is_exempt_without_a_password(settings: dict[str, str]) -> None:
    assert service_user(BrokerConfig.parse(settings)) is None
