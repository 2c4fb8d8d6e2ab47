"""Which variables configure `ottla start`, and how they combine with its other sources."""

from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path

import pytest

from ottla.cli.commands import start
from ottla.cli.launch.container import defaults
from ottla.cli.launch.environment import StartEnvironment
from ottla.cli.launch.image_variables import NODE_KEYS, read_variables, setting_key, variable_name
from ottla.cli.launch.start_settings import read_settings
from ottla.client._config import keys
from ottla.config.broker import BrokerConfig
from ottla.config.definitions import broker_key_names
from ottla.config.key import ConfigError

NODE = {"KAFKA_NODE_ID": "1"}


@pytest.fixture(autouse=True)
def _in_an_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def applied(variables: Mapping[str, str]) -> dict[str, str]:
    return {key: variable.value for key, variable in read_variables(variables).settings.items()}


def combined(
    variables: Mapping[str, str],
    *assignments: str,
    file: Path | None = None,
    data: Path | None = None,
    in_container: bool = False,
) -> dict[str, str]:
    environment = StartEnvironment(variables, is_requested=in_container)
    return read_settings(None, None, data, file, assignments, environment=environment, container=in_container).values


def test_underscores_stand_for_dots_underscores_and_hyphens() -> None:
    name = "KAFKA_LISTENER_NAME_A__B_SCRAM___SHA___256_SASL_JAAS_CONFIG"
    assert setting_key(name) == "listener.name.a_b.scram-sha-256.sasl.jaas.config"
    assert variable_name(setting_key(name)) == name


def test_every_broker_setting_has_a_variable() -> None:
    variables = {variable_name(key): "1" for key in broker_key_names()}
    assert applied(variables).keys() == set(broker_key_names())


def test_no_setting_of_a_client_configures_the_broker() -> None:
    names = {*keys.COMMON, *keys.PRODUCER, *keys.CONSUMER, *keys.ADMIN}
    names |= {"security.protocol", "sasl.jaas.config", "ssl.keystore.location", "connect.url", "ksql.url", "log.dir"}
    variables = {variable_name(name): "1" for name in names} | {"CLUSTER_ID": "lkc-1", "KAFKA_CLUSTER_ID": "lkc-1"}
    found = read_variables(variables)
    assert (found.settings, found.indirect, found.describes_node) == ({}, {}, False)
    # Each one that could have been meant for the broker is reported.
    shared = {variable_name(name) for name in names & set(broker_key_names())}
    assert found.ignored.keys() == shared | {"CLUSTER_ID"}


@pytest.mark.parametrize("node", [{}, NODE], ids=["alone", "for a node"])
def test_the_variables_of_kubernetes_are_not_for_the_broker(node: dict[str, str]) -> None:
    links = {
        "KAFKA_PORT": "tcp://10.0.0.1:9092",
        "KAFKA_SERVICE_HOST": "10.0.0.1",
        "KAFKA_SERVICE_PORT_CLIENT": "9092",
        "KAFKA_PORT_9092_TCP_ADDR": "10.0.0.1",
        "KAFKA_CONNECT_PORT": "tcp://10.0.0.2:8083",
        "KAFKA_UI_SERVICE_PORT": "80",
    }
    assert read_variables(links | node) == read_variables(node)


@pytest.mark.parametrize("key", sorted(NODE_KEYS))
def test_shared_names_apply_if_the_environment_describes_a_node(key: str) -> None:
    assert applied({variable_name(key): "1", "KAFKA_COMPRESSION_TYPE": "gzip"})["compression.type"] == "gzip"


def test_bitnamis_prefix_is_always_for_the_broker() -> None:
    variables = {"KAFKA_CFG_COMPRESSION_TYPE": "gzip", "KAFKA_CFG_CONNECT_GROUP_ID": "workers"}
    assert applied(variables) == {"compression.type": "gzip", "connect.group.id": "workers"}


@pytest.mark.parametrize(
    ("variables", "name", "reason"),
    [
        ({}, "KAFKA_NUM_PARTITION", "did you mean KAFKA_NUM_PARTITIONS?"),
        ({}, "KAFKA_ADVERTISED_HOST_NAME", "use KAFKA_ADVERTISED_LISTENERS"),
        ({}, "KAFKA_LISTENER", "did you mean KAFKA_LISTENERS?"),
        ({}, "KAFKA_CREATE_TOPICS", "an application's switch"),
        ({}, "KAFKA_CFG_NO_SUCH_THING", "it is not a Kafka 4 setting"),
        (NODE, "KAFKA_NO_SUCH_THING", "it is not a Kafka 4 setting"),
        (NODE, "KAFKA_PORT", "use KAFKA_LISTENERS"),
        (NODE, "KAFKA_CLUSTER_ID", "use CLUSTER_ID"),
        (NODE, "KAFKA_LOG4J_LOGGERS", "use OTTLA_LOG_LEVEL"),
        (NODE, "KAFKA_CLIENT_USERS", "use KAFKA_SASL_JAAS_CONFIG"),
        (NODE, "KAFKA_CONNECT_GROUP_ID", "use KAFKA_CFG_CONNECT_GROUP_ID"),
        (NODE, "KAFKA_BOOTSTRAP_SERVERS", "it is for clients"),
    ],
)
def test_a_variable_without_effect_has_a_reason(variables: dict[str, str], name: str, reason: str) -> None:
    assert reason in read_variables(variables | {name: "1"}).ignored[name]


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        (NODE | {"KAFKA_SSL_CLIENT_AUHT": "required"}, "Did you mean ssl.client.auth"),
        (NODE | {"KAFKA_TLS_CLIENT_AUTH": "required"}, "Use KAFKA_SSL_CLIENT_AUTH"),
        (NODE | {"KAFKA_CFG_NODE_ID": "2"}, "KAFKA_CFG_NODE_ID and KAFKA_NODE_ID give different values"),
        (NODE | {"KAFKA_SSL_KEY_CREDENTIALS": "creds"}, "cannot read /etc/kafka/secrets/creds"),
        ({"KAFKA_BROKER_ID": "2", "KAFKA_ZOOKEEPER_CONNECT": "zk:2181"}, "would not find the other brokers"),
        ({"KAFKA_ADVERTISED_LISTENERS": "kafka:9092"}, "KAFKA_ADVERTISED_LISTENERS: .* NAME://HOST:PORT"),
    ],
)
def test_variables_that_would_give_another_broker_are_refused(variables: dict[str, str], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        combined(variables)


def test_an_empty_variable_is_unset_unless_it_clears_a_default() -> None:
    empty = ("KAFKA_LISTENERS", "KAFKA_NUM_PARTITIONS", "KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM")
    assert applied(NODE | dict.fromkeys(empty, "")) == {"node.id": "1", "ssl.endpoint.identification.algorithm": ""}


def test_a_value_keeps_all_its_lines() -> None:
    values = applied(NODE | {"KAFKA_SASL_JAAS_CONFIG": "Module required \\\n  a=b\n  c=d;\n"})
    assert values["sasl.jaas.config"] == "Module required a=b\n  c=d;"


def test_variables_override_the_file_and_options_override_them(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    file = tmp_path / "server.properties"
    file.write_text("num.partitions=1\nlog.retention.hours=1\n")
    variables = {"KAFKA_NUM_PARTITIONS": "2", "KAFKA_LOG_RETENTION_HOURS": "2", "KAFKA_METADATA_LOG_DIR": "other"}
    environment = StartEnvironment(variables, is_requested=False)
    settings = read_settings(None, None, Path("own"), file, ("num.partitions=3",), environment=environment)
    assert settings.values == {"num.partitions": "3", "log.retention.hours": "2", "log.dirs": "own"}
    environment.report(settings)
    assert caplog.messages == [
        "variable without effect name=KAFKA_METADATA_LOG_DIR reason=the command line gives the data directory",
        "variable without effect name=KAFKA_NUM_PARTITIONS reason=command line sets num.partitions",
    ]


@pytest.mark.parametrize("existing", [".ottla", "other"])
def test_variables_neither_leave_nor_take_over_the_directory_of_an_existing_broker(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], existing: str
) -> None:
    (tmp_path / existing).mkdir()
    (tmp_path / existing / "meta.properties").touch()
    assert combined(NODE | {"KAFKA_LOG_DIRS": "other"}) == {}
    assert f"the broker in {existing} has run without them" in capsys.readouterr().err


@pytest.mark.parametrize(("in_container", "host"), [(False, "127.0.0.1"), (True, "0.0.0.0")])
def test_listeners_follow_from_the_advertised_ones(in_container: bool, host: str) -> None:
    values = combined({"KAFKA_ADVERTISED_LISTENERS": "A://kafka:1,B-C://localhost:2"}, in_container=in_container)
    assert values["listeners"] == f"A://{host}:1,B-C://{host}:2"


def test_a_container_without_settings_serves_its_published_port() -> None:
    assert combined({}, in_container=True) == {
        "listeners": "PLAINTEXT://0.0.0.0:9092",
        "advertised.listeners": "PLAINTEXT://127.0.0.1:9092",
        "log.dirs": "data",
    }


def test_an_advertised_listener_may_leave_out_its_host() -> None:
    values = combined({"KAFKA_CFG_ADVERTISED_LISTENERS": "PLAINTEXT://:9092"}, in_container=True)
    assert [listener.host for listener in BrokerConfig.parse(values).advertised_listeners] == [""]


def test_a_mounted_file_describes_the_node_of_a_container(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "server.properties"
    file.write_text("num.partitions=5\ncompression.type=lz4\n")
    monkeypatch.setattr(defaults, "MOUNTED_CONFIG", file)
    monkeypatch.setenv("KAFKA_COMPRESSION_TYPE", "gzip")
    options = start.StartOptions(**start.command.make_context("start", ["--container", "--env"]).params)
    with ExitStack() as cleanup:
        prepared = start._prepare(options, cleanup)
    assert prepared.config.topics.num_partitions == 5
    assert prepared.config.properties["compression.type"] == "gzip"
    assert prepared.services.plan(prepared.config) is None


def test_a_variable_whose_port_is_replaced_still_applies(capsys: pytest.CaptureFixture[str]) -> None:
    environment = StartEnvironment({"KAFKA_LISTENERS": "PLAINTEXT://kafka:9092"}, is_requested=False)
    settings = read_settings(None, 0, None, None, (), environment=environment)
    environment.report(settings)
    assert settings.values == {"listeners": "PLAINTEXT://kafka:0"}
    assert capsys.readouterr().err == "note: configured by KAFKA_LISTENERS\n"
