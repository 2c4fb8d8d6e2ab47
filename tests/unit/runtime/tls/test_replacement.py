"""Certificates that clients or other nodes would reject do not replace working ones, and are reported at a start."""

import shutil
from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import Mock

import pytest

from harness.credentials import Authority
from ottla.broker.authentication.node_authentication import NodeAuthentication
from ottla.config.broker import BrokerConfig
from ottla.config.key import ConfigError
from ottla.runtime.tls import server

NODE = {
    "process.roles": "broker,controller",
    "node.id": "1",
    "controller.quorum.voters": "1@localhost:3,2@localhost:4",
    "listeners": "CLIENTS://localhost:1,BROKERS://localhost:2,CONTROLLER://localhost:3",
    "listener.security.protocol.map": "CLIENTS:SSL,BROKERS:SSL,CONTROLLER:SSL",
    "controller.listener.names": "CONTROLLER",
    "inter.broker.listener.name": "BROKERS",
    "listener.name.controller.ssl.client.auth": "required",
}


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    authority = Authority(tmp_path_factory.mktemp("authority"))
    authority.issue("renewed", "/CN=broker")
    authority.issue("server", "/CN=broker", usage="serverAuth")
    authority.issue_for_period("expired", "/CN=broker", "19990101000000Z", "20200102030405Z")
    authority.issue_for_period("early", "/CN=broker", "21000101000000Z", "21010101000000Z")
    shutil.copy(Authority(authority.directory / "other").file("broker.store.pem"), authority.file("foreign.store.pem"))
    return authority


def config(authority: Authority, listener: str, store: str) -> BrokerConfig:
    own = {f"listener.name.{listener}.ssl.keystore.location": authority.file(f"{store}.store.pem")}
    return BrokerConfig.parse(NODE | authority.stores() | own)


@pytest.mark.parametrize(
    ("listener", "store", "reason"),
    [
        ("clients", "expired", "the certificate expired at 2020-01-02 03:04:05 UTC"),
        ("clients", "early", "the certificate is not valid before 2100-01-01"),
        ("brokers", "foreign", "reject it as a server certificate"),
        ("controller", "server", "reject it as a client certificate"),
    ],
)
def test_a_rejected_certificate_fails_a_request_and_is_reported_at_a_start(
    authority: Authority, caplog: pytest.LogCaptureFixture, listener: str, store: str, reason: str
) -> None:
    working, broken = config(authority, listener, "broker"), config(authority, listener, store)
    node = NodeAuthentication(working, Mock())
    assert not caplog.text
    with pytest.raises(ConfigError, match=reason):
        node.check(broken)
    NodeAuthentication(broken, Mock()).check(working)
    assert reason in caplog.text


@pytest.mark.parametrize(
    ("listener", "store"), [("clients", "foreign"), ("brokers", "server"), ("controller", "renewed")]
)
def test_a_certificate_that_the_listeners_clients_can_accept(authority: Authority, listener: str, store: str) -> None:
    NodeAuthentication(config(authority, listener, "broker"), Mock()).check(config(authority, listener, store))


def test_a_replaced_file_is_served_once_it_is_valid(
    authority: Authority, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(server, "CHECK_SECONDS", 0.0)
    monkeypatch.setattr(server, "RETRY_SECONDS", 0.0)
    live = str(shutil.copy(authority.file("broker.store.pem"), tmp_path / "live.store.pem"))
    tls = NodeAuthentication(config(authority, "clients", str(tmp_path / "live")), Mock()).listeners["CLIENTS"].tls
    assert tls is not None
    first = tls.server_context()
    Path(shutil.copy(authority.file("early.store.pem"), tmp_path / "new")).replace(live)
    assert tls.server_context() is first
    assert "the previous ones stay in use" in caplog.text
    monkeypatch.setattr(server, "datetime", Mock(now=lambda _: datetime(2100, 6, 1, tzinfo=UTC)))
    assert tls.server_context() is not first
