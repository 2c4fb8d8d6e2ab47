"""A masked configuration that is written back keeps its secrets, but sends none elsewhere. Covers: masking."""

import pytest

from ottla.masking.names import HIDDEN
from ottla.masking.round_trip import restored
from ottla.masking.settings import masked_settings

OWN, CONVERTERS = {"password", "pin", "jdbc.url"}, {"value.converter.basic.auth.user.info"}
STORED = {
    "connector.class": "Sink",
    "database.hostname": "db",
    "api.url": "https://api:8443/v1/orders?batch=1",
    "jdbc.url": "jdbc:postgresql://db/shop?password=x1y2",
    "password": "s3cret",
    "pin": "1234",
    "value.converter.schema.registry.url": "http://registry",
    "value.converter.basic.auth.user.info": "me:s3cret",
}


@pytest.mark.parametrize(
    ("changes", "withheld"),
    [
        ({}, set()),
        ({"topics": "a", "password": "new", "report.errors.as": "text"}, set()),
        ({"api.url": "https://api:8443/v2/${topic}?batch=2"}, set()),
        ({"jdbc.url": "jdbc:postgresql://db/shop?password=rotated"}, set()),
        ({"database.hostname": "other"}, OWN),
        ({"database.hostname": None}, OWN),
        ({"database.port": "1"}, OWN),
        ({"connector.class": "Other"}, OWN),
        ({"http.proxy.host": "other"}, OWN),
        ({"producer.override.bootstrap.servers": "other:9092"}, OWN),
        ({"driver.socksProxyHost": "other"}, OWN),
        ({"target": "https://other"}, OWN),
        ({"api.url": "https://api:8444/v1/orders"}, OWN),
        ({"api.url": "http://api:8443/v1/orders"}, OWN),
        ({"api.url": "https://api:8443@other/v1/orders"}, OWN),
        ({"api.url": "https://other\\@api:8443/v1/orders"}, OWN),
        ({"jdbc.url": "jdbc:postgresql://db/shop?password=new&host=other"}, {"password", "pin"}),
        ({"jdbc.url": f"jdbc:postgresql://other/shop?password={HIDDEN}"}, OWN),
        ({"value.converter.schema.registry.url": "http://other"}, CONVERTERS),
    ],
)
def test_secrets_are_kept_unless_their_destination_changes(changes: dict[str, str | None], withheld: set[str]) -> None:
    given = {name: value for name, value in (masked_settings(STORED, ["pin"]) | changes).items() if value is not None}
    result = restored(given, STORED)
    assert {name for name, value in result.items() if HIDDEN in value} == withheld
    assert result == {name: given[name] if name in {*withheld, *changes} else STORED[name] for name in given}


def test_a_secret_cannot_be_moved_to_another_setting() -> None:
    assert restored({"topic": HIDDEN}, STORED) == {"topic": HIDDEN}


@pytest.mark.parametrize(
    "name",
    [
        "consumer.override.metadata.broker.list",
        "consumer.override.bootstrap.servers ",
        "value.converter.schema.registry.proxy",
    ],
)
def test_the_login_of_a_connector_is_not_kept_for_another_broker_or_proxy(name: str) -> None:
    written = {"ottla.client.sasl.password": "[hidden]", name: "other.test:9092"}
    assert restored(written, {"ottla.client.sasl.password": "secret"}) == written
