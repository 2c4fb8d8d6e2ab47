"""Where the services listen, and the warning if that is not a loopback address.
Covers: cli/launch/embedded_services, cli/launch/standalone_service.

No test binds such an address: the sockets are mocks.
"""

from __future__ import annotations

import logging
import socket
from pathlib import Path
from unittest.mock import Mock

import pytest

from ottla.cli.launch import embedded_services, standalone_service
from ottla.cli.launch.service_choice import ServiceChoice
from ottla.cli.main import run
from ottla.config.broker import BrokerConfig
from ottla.runtime import logging as runtime_logging
from ottla.runtime import loop

PORTS = {"registry": 8081, "connect": 8083, "sql": 8088, "console": 8080}
EVERYWHERE = {"listeners": "PLAINTEXT://0.0.0.0:9092", "advertised.listeners": "PLAINTEXT://kafka.example.org:9092"}


@pytest.fixture(autouse=True)
def nothing_listens(monkeypatch: pytest.MonkeyPatch) -> None:
    def open_socket(host: str, port: int) -> Mock:
        return Mock(spec=socket.socket, getsockname=lambda: (host, port))

    monkeypatch.setattr(embedded_services, "open_socket", open_socket)
    monkeypatch.setattr(embedded_services, "ServicesProcess", Mock())
    monkeypatch.setattr(standalone_service, "open_socket", open_socket)
    monkeypatch.setattr(loop, "run", lambda coroutine: coroutine.close())
    monkeypatch.setattr(runtime_logging, "log_to_stderr", Mock())


def start_beside(settings: dict[str, str]) -> embedded_services.ServicesPlan:
    plan = embedded_services.plan_services(PORTS, BrokerConfig.parse(settings))
    embedded_services.start_services(plan, "kafka.example.org:9092", lambda _: False)
    return plan


def test_one_warning_names_each_exposed_service(capsys: pytest.CaptureFixture[str]) -> None:
    start_beside(EVERYWHERE)
    assert capsys.readouterr().err == (
        "warning: exposed to the network without authentication: registry (0.0.0.0:8081), connect (0.0.0.0:8083), "
        "sql (0.0.0.0:8088), console (0.0.0.0:8080). Connectors can read and write any file of this user until "
        "ottla.connect.allowed.directories is set. For local access only, use -c ottla.services.host=127.0.0.1.\n"
    )


def test_with_an_allowlist_the_warning_does_not_mention_files(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    start_beside({"ottla.services.host": "[::]", "ottla.connect.allowed.directories": str(tmp_path)})
    warning = capsys.readouterr().err
    assert ("connect ([::]:8083)" in warning, "any file" in warning) == (True, False)


@pytest.mark.parametrize("settings", [{}, {**EVERYWHERE, "ottla.services.host": "127.0.0.1"}])
def test_services_on_loopback_start_without_a_warning(
    settings: dict[str, str], capsys: pytest.CaptureFixture[str]
) -> None:
    assert start_beside(settings).host == "127.0.0.1"
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize("name", PORTS)
def test_a_standalone_service_warns_too(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run([name, "start"]) == 0
    assert capsys.readouterr().err == ""
    assert run([name, "start", "--host", "192.0.2.1"]) == 0
    (warning,) = capsys.readouterr().err.splitlines()
    assert f"without authentication: {name} (192.0.2.1:{PORTS[name]})." in warning
    assert warning.endswith("use --host 127.0.0.1.")


def test_a_standalone_service_warns_about_an_ignored_setting(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["connect", "start", "-c", "plugin.path=/opt"]) == 0
    assert capsys.readouterr().err == "warning: plugin.path has no effect: plugins are built in or installed with pip\n"


@pytest.mark.parametrize(
    ("name", "setting", "message"),
    [
        *((name, "ottla.services.allowed.origins=localhost", "is not an origin") for name in PORTS),
        *((name, "ottla.services.allowed.origin=*", "unknown setting") for name in PORTS),
        ("connect", "ottla.connect.allowed.directories=/no/such/directory", "is not a directory"),
        ("sql", "ottla.services.worker.processes=all", "'all' is not valid"),
        ("registry", "ottla.services.worker.processes=2", "the registry service has no worker processes"),
    ],
)
def test_an_invalid_setting_stops_a_standalone_service(
    name: str, setting: str, message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run([name, "start", "-c", setting]) == 2
    assert message in capsys.readouterr().err


@pytest.mark.parametrize(
    "key", ["ottla.services.allowed.origins", "ottla.services.allowed.hosts", "ottla.connect.allowed.directories"]
)
def test_an_invalid_setting_is_found_before_the_services_process_starts(key: str) -> None:
    with pytest.raises(ValueError, match=f"{key}: '/no/such/thing' is not"):
        start_beside({key: "/no/such/thing"})


def test_a_setting_for_services_that_do_not_run_is_reported(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.WARNING, "ottla")
    config = BrokerConfig.parse({"listeners": "PLAINTEXT://127.0.0.1:0", "ottla.services.host": "127.0.0.1"})
    assert ServiceChoice(None).plan(config) is None
    assert ["ottla.services.host" in record.getMessage() for record in caplog.records] == [True]


def test_sql_settings_are_checked_and_go_to_the_sql_server_only() -> None:
    given = {"ksql.streams.state.dir": "/state", "ksql.query.pull.table.scan.enabled": "false"}
    plan = embedded_services.plan_services({"sql": 0}, BrokerConfig.parse(given))
    assert (plan.settings, plan.own_settings) == ({}, {"sql": given, "connect": {}, "rest": {}})
    with pytest.raises(ValueError, match=r"did you mean ksql\.extension\.dir"):
        embedded_services.plan_services({"sql": 0}, BrokerConfig.parse({"ksql.extention.dir": "ext"}))
    with pytest.raises(ValueError, match="'sometimes' is not valid: it is neither true nor false"):
        embedded_services.plan_services({"sql": 0}, BrokerConfig.parse(dict.fromkeys(given, "sometimes")))


def test_a_sql_setting_without_the_sql_server_is_reported(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.WARNING, "ottla")
    embedded_services.plan_services({"registry": 0}, BrokerConfig.parse({"ksql.extension.dir": "ext"}))
    assert ["ksql.extension.dir" in record.getMessage() for record in caplog.records] == [True]


def test_connect_settings_are_checked_and_go_to_the_worker_without_their_prefix() -> None:
    plan = embedded_services.plan_services({"connect": 0}, BrokerConfig.parse({"connect.group.id": "team"}))
    assert (plan.settings, plan.own_settings["connect"]) == ({}, {"group.id": "team"})
    with pytest.raises(ValueError, match=r"did you mean group\.id"):
        embedded_services.plan_services({"connect": 0}, BrokerConfig.parse({"connect.grop.id": "team"}))


@pytest.mark.parametrize("kind", ["producer", "consumer", "admin"])
def test_the_clients_of_connectors_are_checked_with_the_settings_that_they_inherit(kind: str) -> None:
    secured = {
        "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
        "sasl.enabled.mechanisms": "SCRAM-SHA-256",
        "ottla.services.client.sasl.username": "services",
        "ottla.services.client.sasl.password": "services-secret",
    }
    user = {f"{kind}.sasl.username": "connectors", f"{kind}.sasl.password": "connectors-secret"}
    for broker, own in (({}, {f"{kind}.request.timeout.ms": "5000"}), (secured, user)):
        config = BrokerConfig.parse(broker | {f"connect.{key}": value for key, value in own.items()})
        assert embedded_services.plan_services({"connect": 0}, config).own_settings["connect"] == own
    without_password = BrokerConfig.parse(secured | {f"connect.{kind}.sasl.username": "connectors"})
    with pytest.raises(ValueError, match=rf"{kind}\.\*: sasl\.username and sasl\.password are missing"):
        embedded_services.plan_services({"connect": 0}, without_password)


def test_connect_resumes_its_work_from_a_config_topic_of_another_name() -> None:
    plan = embedded_services.plan_services({"connect": 0}, BrokerConfig.parse({"connect.config.storage.topic": "mine"}))
    assert embedded_services.work_topics(plan)["connect"] == "mine"


def test_in_a_container_other_instances_reach_the_services_at_the_brokers_host() -> None:
    plan = embedded_services.plan_services(PORTS, BrokerConfig.parse(EVERYWHERE))
    embedded_services.start_services(plan, "ottla-0.ottla-nodes:9094", lambda _: False, in_container=True)
    _, launch = embedded_services.ServicesProcess.call_args.args
    own = launch({})[1].own_config
    assert own["registry"]["host.name"] == own["connect"]["rest.advertised.host.name"] == "ottla-0.ottla-nodes"
    assert own["sql"]["ksql.advertised.listener"] == "http://ottla-0.ottla-nodes:8088"
