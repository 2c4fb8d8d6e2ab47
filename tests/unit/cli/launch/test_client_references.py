"""Config providers and JAAS files in the configuration of commands and standalone services."""

from pathlib import Path

import click
import pytest

from harness.credentials import jaas
from ottla.cli.connection import connect
from ottla.cli.launch.client_references import resolve_client_settings
from ottla.cli.main import run
from ottla.client import ConfigError, Producer
from ottla.client._internal import security_options

PASSWORD = 'a "quoted" \\ secret'
PROVIDER = {"config.providers": "env", "config.providers.env.class": "EnvVarConfigProvider"}
SASL = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512"}
USER = {"sasl.username": "ann", "sasl.password": "${env:ANN_PASSWORD}"}


@pytest.fixture(autouse=True)
def _in_an_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setenv("ANN_PASSWORD", PASSWORD)
    monkeypatch.delenv("KAFKA_OPTS", raising=False)


def login(settings: dict[str, str]) -> tuple[str, str]:
    """Return the user and the password of a command with this file."""
    Path("client.properties").write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    sasl = security_options(connect(None, None, (), "client.properties").config)["sasl"]
    return sasl.username, sasl.password


def test_a_client_file_takes_its_password_from_a_provider() -> None:
    assert login(PROVIDER | SASL | USER) == ("ann", PASSWORD)
    with pytest.raises(click.UsageError, match=r"sasl\.password: there is no config provider 'env'"):
        login(SASL | USER)


def test_only_a_connect_worker_keeps_the_providers() -> None:
    resolved = {"sasl.username": "ann", "sasl.password": PASSWORD}
    assert resolve_client_settings(PROVIDER | USER, "registry") == resolved
    assert resolve_client_settings(PROVIDER | USER, "connect") == PROVIDER | resolved


def test_the_library_resolves_no_reference_because_its_settings_may_come_from_a_request() -> None:
    with pytest.raises(ConfigError, match="only commands and services resolve references"):
        Producer.from_config({"bootstrap.servers": "127.0.0.1:1", **PROVIDER, **SASL, **USER})


def test_a_profile_stores_the_reference_unless_it_belongs_to_a_project() -> None:
    settings = [f"-X{key}={value}" for key, value in (PROVIDER | SASL | USER).items()]
    assert run(["profile", "create", "own", "-b", "127.0.0.1:1", *settings]) == 0
    stored = Path("ottla/profiles.toml").read_text()
    assert "${env:ANN_PASSWORD}" in stored
    assert connect(None, None, (), None).config["sasl.password"] == PASSWORD
    assert run(["profile", "create", "shared", "--project", "-b", "127.0.0.1:1", *settings]) != 0
    Path(".ottla.toml").write_text(stored)
    with pytest.raises(click.UsageError, match="of a project cannot use config providers"):
        connect(None, None, (), None)


def test_a_client_without_a_user_has_that_of_the_jaas_file(monkeypatch: pytest.MonkeyPatch) -> None:
    escaped = PASSWORD.replace("\\", "\\\\").replace('"', '\\"')
    Path("jaas.conf").write_text(
        f"KafkaServer {{ {jaas('SCRAM-SHA-512', username='node', password='n')} }};\n"
        f"KafkaClient {{ {jaas('PLAIN', username='bob', password='b')}\n"
        f"  {jaas('SCRAM-SHA-512', username='ann', password=escaped)} }};\n"
    )
    monkeypatch.setenv("KAFKA_OPTS", "-Djava.security.auth.login.config=jaas.conf")
    assert login(SASL) == ("ann", PASSWORD)
    assert login(SASL | {"sasl.username": "cy", "sasl.password": "c"}) == ("cy", "c")
    assert resolve_client_settings({"security.protocol": "SSL"}) == {"security.protocol": "SSL"}
    Path("jaas.conf").write_text(f"KafkaServer {{ {jaas('PLAIN', username='node', password='n')} }};")
    with pytest.raises(click.UsageError, match=r"KAFKA_OPTS: jaas\.conf has no section KafkaClient"):
        login(SASL)


def test_a_jaas_file_outranks_the_user_of_the_current_profile_but_not_of_a_named_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    settings = [f"-X{key}={value}" for key, value in (SASL | {"sasl.username": "admin", "sasl.password": "a"}).items()]
    assert run(["profile", "create", "own", "-b", "127.0.0.1:1", *settings]) == 0
    monkeypatch.setenv("KAFKA_OPTS", "-Djava.security.auth.login.config=jaas.conf")
    Path("jaas.conf").write_text(f"KafkaClient {{ {jaas('SCRAM-SHA-512', username='bob', password='b')} }};")
    assert login({}) == login(SASL) == ("bob", "b")
    assert security_options(connect(None, "own", (), None).config)["sasl"].username == "admin"
    for section in ("KafkaServer", "KafkaClient", "not a JAAS file {"):
        Path("jaas.conf").write_text(f"{section} {{ {jaas('PLAIN', username='node', password='n')} }};")
        assert login({}) == ("admin", "a")


@pytest.mark.parametrize(
    ("service", "variable", "prefix"),
    [("registry", "SCHEMA_REGISTRY_OPTS", "kafkastore."), ("sql", "KSQL_OPTS", ""), ("connect", "KAFKA_OPTS", "")],
)
def test_a_service_reads_the_variable_of_its_java_counterpart(
    service: str, variable: str, prefix: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    Path("jaas.conf").write_text(f"KafkaClient {{ {jaas('SCRAM-SHA-512', username='ann', password='a')} }};")
    monkeypatch.setenv(variable, "-Djava.security.auth.login.config=jaas.conf")
    config = resolve_client_settings({prefix + key: value for key, value in SASL.items()}, service)
    assert config["sasl.jaas.config"] == 'ScramLoginModule required username="ann" password="a";'
