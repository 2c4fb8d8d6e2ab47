"""No refusal, warning or profile shows a secret in the settings of a broker, a service or a client.

The names come from the definitions of the settings. Each gets random secrets in values that are well-formed and
malformed, under each of its prefixes. The commands run in this process, up to the point where they would use the
network; `test_service_secrets.py` searches a running platform.
"""

from __future__ import annotations

import json
import logging
import re
import socket
import time
from collections.abc import Callable, Coroutine, Iterable, Mapping
from contextlib import closing, suppress
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import pytest

from harness import planted_secrets, seeds
from harness.credentials import UNSECURED_TOKENS, Authority, jaas
from harness.planted_secrets import HOLDERS, properties_text
from ottla.cli.main import run
from ottla.client._config import keys, security
from ottla.config.definitions import broker_keys
from ottla.connect.config import worker_settings
from ottla.console.settings import CONNECT_URL, SQL_URL
from ottla.formats.registry import config as registry_client
from ottla.masking.names import is_secret
from ottla.registry import instance_settings
from ottla.runtime import garbage_collector, limits, loop
from ottla.settings.definition import Definition
from ottla.sql import server_settings

CASES_IN_CI = 15
"""For each command."""
ADDRESS = re.compile(r"(url|uri|endpoint|listeners?|servers)$")

Hold = Callable[[str], str]
OF_SECRETS: tuple[Hold, ...] = (
    lambda text: text,
    lambda text: f"app:{text}",
    lambda text: f"{text}\n{text}",
    HOLDERS["sasl.jaas.config"],
    lambda text: HOLDERS["sasl.jaas.config"](text)[:-2],
    lambda text: f"org.apache.kafka.common.security.plain.PlainLoginModule required password={text};",
    lambda text: f"org.apache.kafka.common.security.plain.PlainLoginModule {text};",
    lambda text: f"SCRAM-SHA-512=[name=app,password={text}]",
    lambda text: f"-----BEGIN PRIVATE KEY-----\n{text}\n-----END PRIVATE KEY-----",
)
OF_ADDRESSES: tuple[Hold, ...] = (
    *(HOLDERS[name] for name in ("raw.url", "encoded.url", "short.url", "list")),
    lambda text: HOLDERS["encoded.url"](text).replace("https", "ftp"),
    lambda text: HOLDERS["encoded.url"](text).replace("https", "s3"),
    lambda text: HOLDERS["encoded.url"](text).replace(":1/", ":port/"),
    lambda text: HOLDERS["encoded.url"](text).replace("https", "SASL_SSL").removesuffix("/path"),
    lambda text: f"https://127.0.0.1:port/?token={planted_secrets.MARKER.findall(text)[0]}",
)


def names_in(definition: Definition, prefixes: Iterable[str] = ("",)) -> dict[str, bool]:
    """Return for each setting that can hold a secret whether it is one as a whole, rather than an address."""
    named = [(name, setting.secret) for setting in definition for name in (setting.name, *setting.aliases)]
    return prefixed(holders(named), prefixes)


def holders(settings: Iterable[tuple[str, bool]]) -> dict[str, bool]:
    whole = {name: is_declared or is_secret(name) for name, is_declared in settings}
    return {name: is_whole for name, is_whole in whole.items() if is_whole or ADDRESS.search(name)}


def prefixed(names: Mapping[str, bool], prefixes: Iterable[str]) -> dict[str, bool]:
    return {prefix + name: is_whole for prefix in prefixes for name, is_whole in names.items()}


BROKER = holders((key.name, key.sensitive) for key in broker_keys())
KAFKA_CLIENT = holders((name, False) for name in (*keys.COMMON, *security.SUGGESTED))
REGISTRY_CLIENT = names_in(registry_client.SETTINGS, ("", "schema.registry."))
CLIENT = KAFKA_CLIENT | REGISTRY_CLIENT | {f"ottla.{name}.url": False for name in ("connect", "sql", "metrics")}
HTTPS = prefixed({name: True for name in BROKER if name.startswith("ssl.") and BROKER[name]}, ("listeners.https.",))
SERVICE = CLIENT | HTTPS
SQL = names_in(server_settings.SETTINGS) | names_in(registry_client.SETTINGS, ("ksql.schema.registry.",))
SQL |= {server_settings.CONNECT_URL: False}
WORKER = (
    names_in(worker_settings.SETTINGS)
    | prefixed(KAFKA_CLIENT, ("producer.", "consumer.", "admin."))
    | prefixed(REGISTRY_CLIENT, ("value.converter.", "ottla.converter.registry."))
)
COMMANDS = {
    "start": (
        prefixed(BROKER, ("", "listener.name.sasl_ssl.", "listener.name.sasl_ssl.plain."))
        | prefixed(KAFKA_CLIENT, ("ottla.services.client.", "rlmm.config.", "rsm.config."))
        | prefixed(WORKER, ("connect.",))
        | SQL
    ),
    "registry start": SERVICE | names_in(instance_settings.SETTINGS) | prefixed(KAFKA_CLIENT, ("kafkastore.",)),
    "connect start": SERVICE | WORKER,
    "sql start": SERVICE | SQL,
    "console start": SERVICE | {CONNECT_URL: False, SQL_URL: False},
    "topic list": CLIENT,
    "schema list": CLIENT,
    "doctor": CLIENT,
    "profile create": CLIENT,
}
"""For each command, the settings that can hold a secret."""
LOGINS = (
    {"sasl.mechanism": "PLAIN", "sasl.jaas.config": jaas("PLAIN", username="app", password="public")},
    {"sasl.mechanism": "OAUTHBEARER", "sasl.oauthbearer.client.id": "app", "sasl.oauthbearer.client.secret": "public"},
)


class Case(NamedTuple):
    name: str
    hold: Hold


class Commands:
    """Runs commands with valid settings, to which one is added."""

    def __init__(self, home: Path, authority: Authority, capture: pytest.CaptureFixture[str]) -> None:
        self._home = home
        self._authority = authority
        self._capture = capture

    def output(self, command: str, name: str, value: str, rng: Random) -> str:
        settings = self._valid_settings(command, rng) | {name: value}
        if command == "profile create":
            options = [f"-X{key}={text}" for key, text in settings.items()]
            created = self._run("profile", "create", "planted", "-b", "localhost", "--yes", *options)
            return created + self._run("profile", "show", "planted") + self._run("profile", "list")
        (file := self._home / "planted.properties").write_text(properties_text(settings))
        if command == "start":
            return self._run("start", "--ephemeral", "--services", "all", "--log-level", "debug", "--config", str(file))
        option = "--config" if command.endswith("start") else "--command-config"
        return self._run(*command.split(), option, str(file))

    def _valid_settings(self, command: str, rng: Random) -> dict[str, str]:
        if command != "start":
            endpoint = {"sasl.oauthbearer.token.endpoint.url": "https://localhost/token"}
            return {"security.protocol": "SASL_SSL", **endpoint, **rng.choice(LOGINS)}
        return {
            "listeners": "SASL_SSL://127.0.0.1:0",
            "sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER",
            "listener.name.sasl_ssl.plain.sasl.jaas.config": jaas("PLAIN", username="a", password="b", user_a="b"),
            **UNSECURED_TOKENS,
            **self._authority.stores(),
        }

    def _run(self, *arguments: str) -> str:
        logger = logging.getLogger("ottla")
        handlers, level, propagates = list(logger.handlers), logger.level, logger.propagate
        try:
            code = run(list(arguments))
        finally:
            logger.handlers, logger.propagate = handlers, propagates
            logger.setLevel(level)
        return "".join((*self._capture.readouterr(), f"exit code {code}\n"))


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("tls") / "tls")


@pytest.fixture
def commands(
    tmp_path: Path, authority: Authority, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> Commands:
    def refuse(*_: object, **__: object) -> None:
        raise ConnectionError("the test has no network")

    def run_until_it_waits(main: Coroutine[Any, Any, Any]) -> None:
        """`ottla start` checks the settings of its services in its main coroutine, before it needs a loop."""
        with closing(main), suppress(RuntimeError):
            main.send(None)
        refuse()

    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setattr(loop, "run", run_until_it_waits)
    monkeypatch.setattr(limits, "raise_open_files_limit", lambda: None)
    monkeypatch.setattr(time, "sleep", lambda _: None)  # Between the retries of the registry's client.
    monkeypatch.setattr(garbage_collector, "relax", lambda: None)
    for name in ("getaddrinfo", "create_connection", "create_server"):
        monkeypatch.setattr(socket, name, refuse)
    for name in ("bind", "connect"):
        monkeypatch.setattr(socket.socket, name, refuse)
    return Commands(tmp_path, authority, capsys)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("count", [CASES_IN_CI, pytest.param(None, marks=pytest.mark.soak, id="all")])
@pytest.mark.parametrize("command", COMMANDS)
def test_no_command_shows_a_secret_of_its_settings(commands: Commands, command: str, count: int | None) -> None:
    rng = Random(seeds.seed())
    cases = [
        Case(name, hold)
        for name, is_whole in COMMANDS[command].items()
        for hold in (OF_SECRETS if is_whole else OF_ADDRESSES)
    ]
    outputs = {}
    for name, hold in cases if count is None else rng.sample(cases, count):
        value = hold(planted_secrets.secret(rng))
        outputs[f"{name}={value}"] = commands.output(command, name, value, rng)
    found = planted_secrets.leaks(outputs)
    assert not found, json.dumps(found, indent=1)
    # Some values are refused, and with others the command gets as far as the network or the profile.
    assert count is not None or {"exit code 2" in output for output in outputs.values()} == {True, False}
