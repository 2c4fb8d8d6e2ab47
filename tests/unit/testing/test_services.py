"""Connect and SQL of the broker for tests."""

import json
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import pytest

from harness.processes import wait_until
from ottla.client.sync import Admin
from ottla.config.key import ConfigError
from ottla.testing import KafkaBroker

pytestmark = pytest.mark.slow


def ask(url: str, body: Any = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    with urlopen(Request(url, data, {"Content-Type": "application/json"}), timeout=60) as response:
        return json.load(response)


@pytest.mark.parametrize("protocol", ["SASL_PLAINTEXT", pytest.param("PLAINTEXT", marks=pytest.mark.soak)])
def test_a_pipeline_survives_a_restart_and_a_reset_removes_it(protocol: Any, tmp_path: Path) -> None:
    """SQL writes Avro and creates a connector, so it must know the registry and Connect."""
    file = tmp_path / "orders.txt"

    def sql(text: str) -> Any:
        return ask(f"{sql_url}/ksql", {"ksql": text})

    def wait_for(text: str) -> None:
        wait_until(lambda: file.exists() and text in file.read_text(), seconds=60, what=f"{text} in the file")

    with KafkaBroker(security_protocol=protocol) as kafka:
        sql_url = kafka.sql_url
        connect_url = kafka.connect_url
        stream = "CREATE STREAM orders (item STRING) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='AVRO', PARTITIONS=1);"
        sql(f"""{stream}
            INSERT INTO orders VALUES ('tea');
            CREATE SINK CONNECTOR `to-file` WITH (
              'connector.class'='FileStreamSink', 'topics'='orders', 'file'='{file}',
              'value.converter'='io.confluent.connect.avro.AvroConverter');""")
        wait_for("tea")
        kafka.restart()
        sql("INSERT INTO orders VALUES ('rice');")
        wait_for("rice")
        assert ask(f"{connect_url}/connectors") == ["to-file"]

        kafka.reset()
        with Admin.from_config(kafka.client_config) as admin:
            assert admin.list_topics() == []
            assert admin.list_groups() == []
        # The URLs are still those from before the reset.
        assert ask(f"{connect_url}/connectors") == []
        assert sql("SHOW STREAMS;")[0]["streams"] == []


@pytest.mark.parametrize(
    ("key", "value", "message"),
    [
        ("connect.session.timeout.ms", "soon", r"session\.timeout\.ms"),
        ("ottla.services.authentication", "basic", "without a login"),
    ],
)
def test_settings_of_the_services_are_checked(key: str, value: str, message: str) -> None:
    with KafkaBroker(config={key: value}) as kafka, pytest.raises((ValueError, ConfigError), match=message):
        kafka.connect_url  # noqa: B018 - reading it is the test
