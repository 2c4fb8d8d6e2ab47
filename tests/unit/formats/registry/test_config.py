"""Confluent's settings for the registry's client. Covers: formats/registry/config."""

from __future__ import annotations

import re
import ssl
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from harness.http_stub import Reply, Stub, http_stub, self_signed
from ottla.client import ConfigError
from ottla.connect.config.connector_config import problems
from ottla.formats import RegistryClient, RegistryClientError
from ottla.formats.registry.config import registry_config
from ottla.masking.names import HIDDEN
from ottla.masking.settings import masked_settings

SCHEMA = Reply(200, {"schema": '"string"'})
BASIC = "Basic a2V5OnNlOmNyZXQ="
"""key:se:cret"""
OAUTH = {"bearer.auth.client.id": "key", "bearer.auth.client.secret": "se:cret", "max.retries": 0}


@pytest.fixture
def registry() -> Iterator[Stub]:
    with http_stub(SCHEMA) as stub:
        yield stub


@pytest.mark.parametrize("prefix", ["", "schema.registry.", "ksql.schema.registry."])
@pytest.mark.parametrize(
    ("settings", "headers"),
    [
        ({"basic.auth.user.info": "key:se:cret"}, {"Authorization": BASIC}),
        (
            {"basic.auth.credentials.source": "USER_INFO", "basic.auth.user.info": "key:se:cret"},
            {"Authorization": BASIC},
        ),
        ({"basic.auth.user.info": "", "bearer.auth.credentials.source": "STATIC_TOKEN"}, {"Authorization": None}),
        (
            {"bearer.auth.token": "t", "bearer.auth.logical.cluster": "lsrc-1", "bearer.auth.identity.pool.id": "p"},
            {"Authorization": "Bearer t", "target-sr-cluster": "lsrc-1", "Confluent-Identity-Pool-Id": "p"},
        ),
    ],
)
def test_credentials_are_sent(registry: Stub, prefix: str, settings: dict[str, str], headers: dict[str, str]) -> None:
    config = {prefix + name: value for name, value in {"url": registry.url, **settings}.items()}
    RegistryClient.from_config(config).schema(1)
    assert {name: registry.requests[0].headers[name] for name in headers} == headers


def test_a_shared_configuration_keeps_kafkas_settings_apart(registry: Stub) -> None:
    kafka = {"bootstrap.servers": "127.0.0.1:1", "acks": "all", "ssl.truststore.type": "JKS"}
    own = {"schema.registry.url": registry.url, "basic.auth.user.info": "key:se:cret"}
    RegistryClient.from_config(kafka | own).schema(1)
    assert registry.requests[0].headers["Authorization"] == BASIC


def test_a_token_comes_from_the_issuer_once(registry: Stub) -> None:
    with http_stub(Reply(200, {"access_token": "issued", "expires_in": 3600})) as issuer:
        settings = {"bearer.auth.issuer.endpoint.url": f"{issuer.url}/token?tenant=1", "bearer.auth.scope": "read"}
        client = RegistryClient(registry.url, OAUTH | settings | {"bearer.auth.credentials.source": "OAUTHBEARER"})
        client.schema(1)
        client.schema(2)
    assert [request.headers["Authorization"] for request in registry.requests] == ["Bearer issued"] * 2
    assert [(request.target, request.headers["Authorization"], request.body) for request in issuer.requests] == [
        ("/token?tenant=1", BASIC, b"grant_type=client_credentials&scope=read")
    ]


@pytest.mark.parametrize(("status", "retriable"), [(401, False), (302, False), (503, True), (0, True)])
def test_only_an_outage_of_the_issuer_is_retriable(registry: Stub, status: int, retriable: bool) -> None:
    with http_stub(Reply(status)) as issuer, pytest.raises(RegistryClientError, match="returned no token") as raised:
        RegistryClient(registry.url, OAUTH | {"bearer.auth.issuer.endpoint.url": issuer.url}).schema(1)
    assert (raised.value.retriable, raised.value.fatal) == (retriable, not retriable)


def test_a_configured_proxy_is_used(registry: Stub) -> None:
    with http_stub(SCHEMA) as proxy:
        RegistryClient(registry.url, {"proxy": proxy.url.replace("//", "//key:se%3Acret@")}).schema(1)
        RegistryClient(registry.url, {"proxy.host": "127.0.0.1", "proxy.port": proxy.url.rpartition(":")[2]}).schema(1)
    assert [request.target for request in proxy.requests] == [f"{registry.url}/schemas/ids/1"] * 2
    assert [request.headers["Proxy-Authorization"] for request in proxy.requests] == [BASIC, None]
    assert not registry.requests


def test_timeouts_have_both_spellings() -> None:
    parsed = registry_config({"url": "registry", "timeout": 2.5, "http.read.timeout.ms": "60000"})
    assert (parsed.connect_seconds, parsed.read_seconds) == (2.5, 60)


REJECTED: list[dict[str, str]] = [
    {"schema.registry.basic.auth.userinfo": "a:b"},
    {"basic.auth.credentials.source": "SASL_INHERIT"},
    {"bearer.auth.credentials.source": "CUSTOM"},
    {"bearer.auth.custom.provider.class": "org.example.Tokens"},
    {"basic.auth.user.info": "a:b", "bearer.auth.token": "t"},
    {"bearer.auth.token": "two\nlines"},
    {"bearer.auth.client.id": "a", "bearer.auth.token": "t"},
    {
        "bearer.auth.issuer.endpoint.url": "file:///token",
        "bearer.auth.client.id": "a",
        "bearer.auth.client.secret": "b",
    },
    {"schema.registry.ssl.truststore.type": "PKCS11"},
    {"schema.registry.ssl.cipher.suites": "ECDHE+AESGCM"},
    {"schema.registry.ssl.truststore.locaton": "ca.pem"},
    {"ssl.key.location": "client.key"},
    {"max.retries": "-1"},
    {"retries.wait.ms": "nan"},
    {"http.read.timeout.ms": "0"},
    {"proxy.host": "proxy"},
    {"proxy": "socks5://proxy:1080"},
    {"schema.registry.url": "ftp://registry"},
]


@pytest.mark.parametrize("settings", REJECTED, ids=lambda settings: next(iter(settings)))
def test_what_cannot_be_obeyed_is_rejected_by_name(settings: dict[str, str]) -> None:
    name, config = next(iter(settings)), {"schema.registry.url": "https://registry", **settings}
    with pytest.raises(ConfigError, match=f"^{re.escape(name)}: "):
        RegistryClient.from_config(config)
    connector = {"connector.class": "FileStreamSink", "topics": "t", "file": "out", "value.converter": "AvroConverter"}
    connector |= {f"value.converter.{key}": value for key, value in config.items()}
    assert [problem.key for problem in problems(connector)] == [f"value.converter.{name}"]


@pytest.mark.parametrize("name", ["bearer.auth.token", "schema.registry.ssl.keystore.key", "ssl.key.pem"])
def test_connect_hides_the_secrets_of_a_converter(name: str) -> None:
    assert masked_settings({f"value.converter.{name}": "secret"}) == {f"value.converter.{name}": HIDDEN}


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Self-signed certificates with their keys: ``server`` for 127.0.0.1, ``client`` for another name."""
    directory = tmp_path_factory.mktemp("certificates")
    for name, alternative in (("server", "IP:127.0.0.1"), ("client", "DNS:client.invalid")):
        self_signed(directory, name, alternative)
    keystore = (directory / "client.key").read_text() + (directory / "client.pem").read_text()
    (directory / "keystore.pem").write_text(keystore)
    return directory


def server_context(name: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(f"{name}.pem", f"{name}.key")
    return context


@pytest.mark.parametrize(
    "settings",
    [
        {"ssl.ca.location": "server.pem", "ssl.certificate.location": "client.pem", "ssl.key.location": "client.key"},
        {
            "schema.registry.ssl.truststore.type": "PEM",
            "schema.registry.ssl.truststore.location": "server.pem",
            "schema.registry.ssl.keystore.location": "keystore.pem",
        },
    ],
    ids=["python", "java"],
)
def test_mutual_tls(certificates: Path, monkeypatch: pytest.MonkeyPatch, settings: dict[str, str]) -> None:
    monkeypatch.chdir(certificates)
    context = server_context("server")
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_verify_locations("client.pem")
    with http_stub(SCHEMA, context) as registry:
        assert RegistryClient(registry.url, settings).schema(1).text == '"string"'


@pytest.mark.parametrize(
    ("settings", "accepted"),
    [
        ({}, False),
        ({"ssl.ca.location": "client.pem"}, False),
        ({"ssl.ca.location": "client.pem", "ssl.endpoint.identification.algorithm": ""}, True),
        ({"ssl.ca.location": "server.pem", "ssl.endpoint.identification.algorithm": ""}, False),
        pytest.param({"ssl.ca.location": False}, True, marks=pytest.mark.filterwarnings("ignore:Unverified HTTPS")),
    ],
)
def test_the_certificate_and_its_name_are_verified_unless_that_is_turned_off(
    certificates: Path, monkeypatch: pytest.MonkeyPatch, settings: dict[str, Any], accepted: bool
) -> None:
    monkeypatch.chdir(certificates)
    with http_stub(SCHEMA, server_context("client")) as registry:
        client = RegistryClient(registry.url, settings)
        if accepted:
            assert client.schema(1).text == '"string"'
            return
        with pytest.raises(RegistryClientError, match="CERTIFICATE_VERIFY_FAILED") as raised:
            client.schema(1)
    assert raised.value.fatal
    assert ("ssl.truststore.location" in str(raised.value)) == ("mismatch" not in str(raised.value))


def test_a_missing_truststore_is_reported_at_once(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"ssl\.\* settings of the schema registry: .*No such file"):
        RegistryClient("https://registry", {"ssl.truststore.location": str(tmp_path / "absent.pem")})
