"""Config providers and JAAS files in the configuration of a node."""

from collections.abc import Mapping
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from harness.credentials import jaas
from ottla.cli.launch.embedded_services import plan_services
from ottla.cli.launch.environment import StartEnvironment
from ottla.cli.launch.start_settings import read_settings
from ottla.config.authentication import read_authentication
from ottla.config.broker import BrokerConfig
from ottla.config.describe import ConfigLayers, describe_broker
from ottla.config.dynamic import check_broker_settings
from ottla.config.key import ConfigError
from ottla.security.sasl.jaas import LoginModule, format_jaas, parse_jaas

SECRET = "planted-secret"
PROVIDERS = {
    "config.providers": "env,file,dir",
    "config.providers.env.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
    "config.providers.env.param.allowlist.pattern": "NODE_.*|KAFKA_.*",
    "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
    "config.providers.file.param.allowed.paths": "secrets",
    "config.providers.dir.class": "org.apache.kafka.common.config.provider.DirectoryConfigProvider",
    "config.providers.dir.param.allowed.paths": "secrets",
}
SASL = {
    "listeners": "INNER-1://127.0.0.1:0,OUTER://127.0.0.1:0",
    "listener.security.protocol.map": "INNER-1:SASL_PLAINTEXT,OUTER:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
}
JAVA_OPTIONS = {"KAFKA_OPTS": "-Xmx1G -Djava.security.auth.login.config=jaas.conf"}


@pytest.fixture(autouse=True)
def _with_secrets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("secrets").mkdir()
    Path("secrets/ann").write_text(SECRET)
    Path("secrets/users.properties").write_text(f"ann={SECRET}\n")
    Path("private.properties").write_text(f"ann={SECRET}\n")
    for name in ("NODE_SECRET", "OTHER_SECRET"):
        monkeypatch.setenv(name, SECRET)


def started(file: Mapping[str, str], variables: Mapping[str, str] | None = None) -> BrokerConfig:
    path = Path("server.properties")
    path.write_text("".join(f"{key}={value}\n" for key, value in file.items()))
    environment = StartEnvironment(variables or {}, is_requested=False)
    settings = read_settings(None, None, None, path, (), environment=environment)
    environment.report(settings)
    return BrokerConfig.parse(settings.values, settings.origins, settings.resolved)


def plain_options(config: BrokerConfig) -> dict[str, Mapping[str, str]]:
    return {name: found.mechanisms["PLAIN"].options for name, found in read_authentication(config).listeners.items()}


def section(name: str, *entries: str) -> str:
    return f"{name} {{\n" + "\n".join(entries) + "\n};\n"


@pytest.mark.parametrize(
    "reference", ["${env:NODE_SECRET}", "${file:secrets/users.properties:ann}", "${dir:secrets:ann}"]
)
def test_a_provided_password_is_used_and_not_shown(reference: str, caplog: pytest.LogCaptureFixture) -> None:
    config = started(PROVIDERS | SASL | {"sasl.jaas.config": jaas("PLAIN", user_ann=reference)})
    assert plain_options(config)["OUTER"] == {"user_ann": SECRET}
    assert SECRET not in repr(describe_broker(ConfigLayers(static=config.properties, cluster={}, broker={})))
    assert caplog.messages == []


@pytest.mark.parametrize(
    ("reference", "reason"),
    [
        ("${vault:kafka:ann}", "there is no config provider 'vault'"),
        ("${env:NODE_UNSET}", "there is no 'NODE_UNSET'"),
        ("${env:OTHER_SECRET}", "does not match the provider's allowlist.pattern"),
        ("${file:secrets/users.properties:bob}", "there is no 'bob'"),
        ("${file:secrets/../private.properties:ann}", "outside the provider's allowed.paths"),
        ("${dir:secrets:bob}", "no such regular file"),
    ],
)
def test_an_unresolved_reference_stops_the_start(reference: str, reason: str) -> None:
    entry = jaas("PLAIN", user_cy="${env:NODE_SECRET}", user_ann=reference)
    with pytest.raises(ConfigError, match=rf"server\.properties: sasl\.jaas\.config: .*{reason}") as refusal:
        started(PROVIDERS | SASL | {"sasl.jaas.config": entry})
    assert SECRET not in str(refusal.value)


def test_a_variable_that_a_provider_reads_is_not_reported_as_ignored(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setenv("KAFKA_ZONE", "eu-1")
    variables = {"KAFKA_NODE_ID": "1", "KAFKA_BROKER_RACK": "${env:KAFKA_ZONE}", "KAFKA_ZONE": "eu-1"}
    assert started(PROVIDERS, variables).rack == "eu-1"
    assert caplog.messages == []


def test_settings_at_run_time_cannot_read_through_a_provider() -> None:
    config = started(PROVIDERS | SASL | {"sasl.jaas.config": jaas("PLAIN", user_ann="a")})
    layers = ConfigLayers(static=config.properties, cluster={}, broker={})
    reference = "${dir:secrets:ann}"
    for key, value in (
        ("config.providers", "dir"),
        ("listener.name.outer.plain.sasl.jaas.config", jaas("PLAIN", user_eve=reference)),
        ("log.retention.ms", reference),
    ):
        with pytest.raises(ConfigError) as refusal:
            check_broker_settings({key: value}, layers, per_broker=True)
        assert refusal.value.key == key
        assert SECRET not in str(refusal.value)


def test_connectors_do_not_get_the_providers_of_the_node() -> None:
    client_id = {"connect.producer.client.id": "${env:NODE_SECRET}"}
    plan = plan_services({"connect": 0}, started(PROVIDERS | client_id))
    assert (plan.settings, plan.own_settings["connect"]) == ({}, {"producer.client.id": SECRET})


def test_a_worker_with_providers_resolves_its_settings_except_those_of_converters() -> None:
    later = {"value.converter.basic.auth.user.info": "${env:NODE_SECRET}"}
    worker = PROVIDERS | later | {"producer.client.id": "${env:NODE_SECRET}"}
    plan = plan_services({"connect": 0}, started({f"connect.{key}": value for key, value in worker.items()}))
    assert plan.own_settings["connect"] == PROVIDERS | later | {"producer.client.id": SECRET}


def test_a_listener_has_its_own_section_or_else_that_of_all() -> None:
    Path("jaas.conf").write_text(
        "/* The users. */\n"
        + section(
            "KafkaServer", jaas("PLAIN", user_ann="a"), "// A second list.", jaas("PLAIN", user_ann="x", user_bob="b")
        )
        + section("inner-1.KafkaServer", jaas("SCRAM-SHA-256"), jaas("PLAIN", user_node="n"))
        + section("KafkaClient", jaas("PLAIN", user_eve="e"))
    )
    assert plain_options(started(SASL, JAVA_OPTIONS)) == {
        "INNER-1": {"user_node": "n"},
        "OUTER": {"user_ann": "a", "user_bob": "b"},
    }
    own = {"listener.name.outer.plain.sasl.jaas.config": jaas("PLAIN", user_cy="c")}
    assert plain_options(started(SASL | own, JAVA_OPTIONS))["OUTER"] == {"user_cy": "c"}


def test_a_listener_with_a_section_never_has_the_users_of_all() -> None:
    Path("jaas.conf").write_text(
        section("KafkaServer", jaas("PLAIN", user_ann="a")) + section("inner-1.KafkaServer", jaas("SCRAM-SHA-256"))
    )
    with pytest.raises(ConfigError, match="listener INNER-1 has no users for PLAIN"):
        started(SASL, JAVA_OPTIONS)


def test_a_setting_without_a_prefix_overrides_the_file_only_if_it_has_users(caplog: pytest.LogCaptureFixture) -> None:
    Path("jaas.conf").write_text(section("KafkaServer", jaas("PLAIN", user_ann="a")))
    of_client = {"sasl.jaas.config": jaas("PLAIN", username="bob", password="b")}
    assert plain_options(started(SASL | of_client, JAVA_OPTIONS))["OUTER"] == {"user_ann": "a"}
    of_server = {"sasl.jaas.config": jaas("PLAIN", user_bob="b")}
    assert plain_options(started(SASL | of_server, JAVA_OPTIONS))["OUTER"] == {"user_bob": "b"}
    assert "sasl.jaas.config overrides it" in caplog.text


@pytest.mark.parametrize("option", ["=jaas.conf", "==jaas.conf", '="jaas.conf"', "=file:jaas.conf"])
def test_a_file_takes_values_from_system_properties(option: str) -> None:
    Path("jaas.conf").write_text(section("KafkaServer", jaas("PLAIN", user_ann="${ann.password}!")))
    variables = {"KAFKA_OPTS": f"-Dann.password=a -Djava.security.auth.login.config{option}"}
    assert plain_options(started(SASL, variables))["OUTER"] == {"user_ann": "a!"}


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (None, "cannot read jaas.conf"),
        (section("KafkaServer", jaas("PLAIN", user_ann=f"${{{SECRET}}}")), "user_ann refers to a system property"),
        (section("KafkaServer", f"PlainLoginModule required user_ann={SECRET}!;"), "put values in double quotes"),
    ],
)
def test_a_faulty_file_is_named_without_its_passwords(
    text: str | None, reason: str, caplog: pytest.LogCaptureFixture
) -> None:
    if text is not None:
        Path("jaas.conf").write_text(text)
    with pytest.raises(ConfigError, match=f"KAFKA_OPTS: .*{reason}") as refusal:
        started(SASL, JAVA_OPTIONS | {"KAFKA_NODE_ID": "1"})
    # Outside a node's own environment, the variable may be for another program.
    started(SASL | {"sasl.jaas.config": jaas("PLAIN", user_ann="a")}, JAVA_OPTIONS)
    assert reason in caplog.text
    assert SECRET not in caplog.text + str(refusal.value)


@given(st.dictionaries(st.text(), st.text(), max_size=3))
def test_an_entry_keeps_any_names_and_passwords(options: dict[str, str]) -> None:
    entry = LoginModule("PlainLoginModule", options)
    assert parse_jaas(format_jaas(entry)) == [entry]


def test_a_provided_secret_may_resemble_a_reference(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NODE_SECRET", "ab${x:y}cd")
    key = "listener.name.outer.plain.sasl.jaas.config"
    entries = {"sasl.jaas.config": jaas("PLAIN", user_bob="b"), key: jaas("PLAIN", user_ann="${env:NODE_SECRET}")}
    assert "ab${x:y}cd" in started(PROVIDERS | SASL | entries).properties[key]


@pytest.mark.parametrize("listener", ["outer", "inner-1"])
def test_a_misspelt_provider_at_run_time_does_not_become_a_password(
    listener: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NODE_SECRET", "ab${x:y}cd")
    provided = {"listener.name.outer.plain.sasl.jaas.config": jaas("PLAIN", user_ann="${env:NODE_SECRET}")}
    config = started(PROVIDERS | SASL | provided | {"sasl.jaas.config": jaas("PLAIN", user_bob="b")})
    layers = ConfigLayers(static=config.properties, cluster={}, broker={})
    key = f"listener.name.{listener}.plain.sasl.jaas.config"
    check_broker_settings({key: jaas("PLAIN", user_eve="e")}, layers, per_broker=True)
    with pytest.raises(ConfigError, match="config providers apply only to the static") as refusal:
        check_broker_settings({key: jaas("PLAIN", user_eve="${evn:PW}")}, layers, per_broker=True)
    assert refusal.value.key == key
