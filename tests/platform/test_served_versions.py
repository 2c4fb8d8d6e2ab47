"""Each version that a foreign client interprets is that of the served API, followed by Ottla's."""

import re
import subprocess
from collections.abc import Iterator

import pytest

from harness.clusters import ottla_command
from harness.started import ask, started
from oracle import DEBEZIUM_VERSION, KAFKA_VERSION
from ottla import __version__

SUFFIX = f"-ottla-{__version__}"


@pytest.fixture(scope="module")
def at(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    with started(tmp_path_factory.mktemp("versions"), "--services", "registry,connect,sql", lines=4) as (_, addresses):
        yield addresses


def test_connect_has_the_version_of_apache_kafka_that_the_tests_compare_with(at: dict[str, str]) -> None:
    version = ask(f"{at['connect']}/")["version"]
    assert version == KAFKA_VERSION + SUFFIX
    # kcctl splits it at the dots, and needs 3.7 for all its commands.
    assert tuple(map(int, version.split(".")[:2])) >= (3, 7)


def test_a_plugin_has_the_version_of_the_release_that_it_follows(at: dict[str, str]) -> None:
    plugins = ask(f"{at['connect']}/connector-plugins?connectorsOnly=false")
    versions = {plugin["class"]: plugin["version"] for plugin in plugins}
    assert versions["org.apache.kafka.connect.mirror.MirrorSourceConnector"] == KAFKA_VERSION + SUFFIX
    assert versions["org.apache.kafka.connect.transforms.RegexRouter"] == KAFKA_VERSION + SUFFIX
    assert versions["io.debezium.connector.postgresql.PostgresConnector"] == DEBEZIUM_VERSION + SUFFIX
    assert versions["org.apache.iceberg.connect.IcebergSinkConnector"] == __version__


def test_sql_and_the_registry_have_a_version_of_confluent_platform(at: dict[str, str]) -> None:
    version = ask(f"{at['sql']}/info")["KsqlServerInfo"]["version"]
    assert version == "8.0.0" + SUFFIX
    assert ask(f"{at['sql']}/v1/metadata")["version"] == version
    assert ask(f"{at['registry']}/v1/metadata/version")["version"] == version
    # ksqlDB's CLI and ksql-migrations take the first match. They need 6.0, and 6.1 for pull queries with several keys.
    assert tuple(map(int, re.search(r"(\d+)\.(\d+)\.", version).groups())) >= (6, 1)


def test_ottla_sql_lists_the_plugins_with_their_versions(at: dict[str, str]) -> None:
    command = [*ottla_command(), "sql", "--server", at["sql"], "-e", "SHOW CONNECTOR PLUGINS;"]
    assert KAFKA_VERSION + SUFFIX in subprocess.check_output(command, text=True, timeout=120)


def test_ottlas_own_version_is_valid_in_an_api_versions_request() -> None:
    assert re.fullmatch(r"[a-zA-Z0-9]([a-zA-Z0-9.-]*[a-zA-Z0-9])?", __version__)
