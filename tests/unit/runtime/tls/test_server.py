"""Key stores and trust stores in the forms that Kafka's settings allow, and the reasons why one cannot be used."""

import sys
from pathlib import Path

import pytest

from harness.credentials import Authority, openssl
from ottla.runtime.tls.server import ServerTls
from ottla.security.tls.settings import ServerTlsSettings
from ottla.settings.errors import SettingError

KEYSTORE = "ssl.keystore.location"


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    authority = Authority(tmp_path_factory.mktemp("authority"))
    file = authority.file
    openssl("pkcs8", "-topk8", "-in", file("broker.key"), "-passout", "pass:hunter2", "-out", file("locked.key"))
    openssl(
        "pkcs12", "-export", "-in", file("broker.store.pem"), "-passout", "pass:hunter2", "-out", file("broker.jks")
    )
    openssl("pkcs12", "-export", "-nokeys", "-in", file("ca.pem"), "-passout", "pass:hunter2", "-out", file("ca.p12"))
    for name, key in (("locked.pem", "locked.key"), ("mismatch.pem", "client.key")):
        Path(file(name)).write_text(Path(file(key)).read_text() + Path(file("broker.pem")).read_text())
    Path(file("old.jks")).write_bytes(b"\xfe\xed\xfe\xed\0\0\0\2")
    return authority


def load(authority: Authority, settings: dict[str, str]) -> ServerTls:
    located = {key: authority.file(text) if key.endswith("location") else text for key, text in settings.items()}
    return ServerTls(
        ServerTlsSettings.read(
            {"ssl.client.auth": "required", "ssl.truststore.location": authority.file("ca.pem"), **located}.get
        )
    )


def test_pem_in_a_properties_file_has_no_line_breaks(authority: Authority) -> None:
    key, chain, trusted = (
        Path(authority.file(name)).read_text().replace("\n", " ") for name in ("locked.key", "broker.pem", "ca.pem")
    )
    settings = {
        "ssl.keystore.key": key,
        "ssl.key.password": "hunter2",
        "ssl.keystore.certificate.chain": chain,
        "ssl.truststore.certificates": trusted,
        "ssl.client.auth": "requested",
    }
    tls = ServerTls(ServerTlsSettings.read(settings.get))
    assert tls.own_identity().principal == "User:CN=broker"
    assert len(tls.server_context().get_ca_certs()) == 1


@pytest.mark.slow
def test_pkcs12_is_recognized_by_its_content(authority: Authority) -> None:
    pytest.importorskip("cryptography")
    settings = {KEYSTORE: "broker.jks", "ssl.truststore.location": "ca.p12"}
    tls = load(authority, settings | {"ssl.keystore.password": "hunter2", "ssl.truststore.password": "hunter2"})
    assert tls.own_identity().principal == "User:CN=broker"
    assert len(tls.server_context().get_ca_certs()) == 1
    assert ["Java ignores them" in warning for warning in tls.warnings()] == [True]
    with pytest.raises(SettingError, match=r"ssl\.truststore\.location: .*password is not set"):
        load(authority, settings | {"ssl.keystore.password": "hunter2"})


def test_pkcs12_names_its_extra(authority: Authority, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "cryptography.hazmat.primitives.ciphers", None)
    with pytest.raises(SettingError, match=r"pip install 'ottla\[pkcs12\]'"):
        load(authority, {KEYSTORE: "broker.jks", "ssl.keystore.password": "hunter2"})


def test_cipher_suites_have_javas_names_and_choose_the_versions(authority: Authority) -> None:
    suites = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"
    context = load(authority, {KEYSTORE: "broker.store.pem", "ssl.cipher.suites": suites}).server_context()
    assert context.maximum_version.name == "TLSv1_2"
    assert [cipher["name"] for cipher in context.get_ciphers() if cipher["protocol"] == "TLSv1.2"] == [
        "ECDHE-RSA-AES128-GCM-SHA256",
        "ECDHE-ECDSA-CHACHA20-POLY1305",
    ]


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({KEYSTORE: "old.jks"}, "the store is truncated"),
        ({KEYSTORE: "locked.pem"}, "ssl.key.password is missing or wrong"),
        ({KEYSTORE: "locked.pem", "ssl.key.password": "hunter2x"}, "ssl.key.password is missing or wrong"),
        ({KEYSTORE: "mismatch.pem"}, "does not belong to the first certificate"),
        ({KEYSTORE: "broker.key"}, "there is no certificate"),
        ({KEYSTORE: "broker.ext"}, "not PEM, PKCS12 or JKS"),
        ({"ssl.truststore.location": "broker.key"}, "contains no valid certificate"),
        ({"ssl.keystore.key": "hunter2"}, "ssl.keystore.certificate.chain: it is missing"),
        ({"ssl.truststore.certificates": "hunter2"}, "cannot be set together"),
        ({"ssl.cipher.suites": "TLS_RSA_WITH_RC4_128_MD5"}, "unknown or too weak"),
        ({"ssl.enabled.protocols": "TLSv1.1"}, "only TLSv1.2 and TLSv1.3"),
        ({"ssl.client.auth": "yes"}, "is not one of"),
        ({"ssl.provider": "BCFIPS"}, "cannot be loaded"),
    ],
)
def test_unusable_settings(authority: Authority, settings: dict[str, str], message: str) -> None:
    with pytest.raises(SettingError, match=message) as failure:
        load(authority, settings)
    assert "hunter2" not in str(failure.value)
