"""Certificates as clusters have them: verified in every version of Python, and refused with the reason."""

from __future__ import annotations

import shutil
import ssl
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from ottla.client import ConfigError, Tls

pytestmark = pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl makes the certificates")


def openssl(*arguments: object) -> None:
    subprocess.run(["openssl", *map(str, arguments)], check=True, capture_output=True)


@pytest.fixture(scope="module")
def partition(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """An authority without the extensions of RFC 5280, a broker's certificate by it, and a key with a password."""
    partition = tmp_path_factory.mktemp("certificates")
    settings = partition / "settings"
    settings.write_text("[req]\ndistinguished_name=name\n[name]\n[authority]\nbasicConstraints=CA:TRUE\n")
    (partition / "names").write_text("subjectAltName=DNS:localhost\n")
    new = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-config", settings)
    ca = (partition / "ca.pem", partition / "ca.key")
    openssl(
        *("req", "-x509", *new, "-nodes", "-extensions", "authority", "-subj", "/CN=ca", "-days", 2),
        *("-out", ca[0], "-keyout", ca[1]),
    )
    openssl("req", *new, "-nodes", "-subj", "/CN=b", "-out", partition / "b.csr", "-keyout", partition / "b.key")
    openssl(
        *("x509", "-req", "-in", partition / "b.csr", "-CA", ca[0], "-CAkey", ca[1], "-CAcreateserial", "-days", 2),
        *("-out", partition / "b.pem", "-extfile", partition / "names"),
    )
    openssl("pkcs12", "-export", "-in", ca[0], "-inkey", ca[1], "-passout", "pass:x", "-out", partition / "store.p12")
    openssl("pkey", "-in", partition / "b.key", "-aes256", "-passout", "pass:secret", "-out", partition / "locked.key")
    return partition


def handshake(client: ssl.SSLContext, partition: Path, name: str = "localhost") -> None:
    """Both sides in memory."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(partition / "b.pem", partition / "b.key")
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    sides = [
        client.wrap_bio(to_client, to_server, server_hostname=name),
        context.wrap_bio(to_server, to_client, server_side=True),
    ]
    for _ in range(4):
        for side in sides:
            try:
                side.do_handshake()
            except ssl.SSLWantReadError:
                continue
    assert sides[0].version() is not None


def test_an_authority_without_extensions_is_trusted_in_every_version_of_python(
    partition: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    made: Callable[..., ssl.SSLContext] = ssl.create_default_context

    def strict(**arguments: str | None) -> ssl.SSLContext:
        """As Python 3.13 and later make it."""
        context = made(**arguments)  # type: ignore[arg-type]
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", strict)
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(strict(cafile=str(partition / "ca.pem")), partition)
    context = Tls(ca_file=str(partition / "ca.pem")).context()
    handshake(context, partition)
    assert (context.verify_mode, context.check_hostname) == (ssl.CERT_REQUIRED, True)
    with pytest.raises(ssl.SSLCertVerificationError, match="Hostname mismatch"):
        handshake(context, partition, "elsewhere")


def test_strangers_are_refused_and_a_directory_of_authorities_will_do(partition: Path, tmp_path: Path) -> None:
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(Tls().context(), partition)
    shutil.copy(partition / "ca.pem", tmp_path)
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(Tls(ca_file=str(tmp_path)).context(), partition)
    openssl("rehash", tmp_path)
    handshake(Tls(ca_file=str(tmp_path)).context(), partition)


def test_files_that_cannot_be_used_are_named(partition: Path) -> None:
    def file(name: str) -> str:
        return str(partition / name)

    certificate = {"cert_file": file("b.pem")}
    for tls, message in (
        (Tls(ca_file=file("none")), "ca_file=.*none': No such file"),
        (Tls(ca_file=file("store.p12")), r"store.p12': .*password is not set"),
        (Tls(ca_file=file("names")), "is not PEM"),
        (Tls(**certificate, key_file=file("none")), "key_file=.*none': No such file"),
        (Tls(**certificate, key_file=file("ca.key")), "belongs to another certificate"),
        # Without a password OpenSSL would ask for one on the terminal.
        (Tls(**certificate, key_file=file("locked.key")), "the password of the key"),
        (Tls(cert_chain_and_key="nonsense"), "cert_chain_and_key: a certificate and its key are needed"),
    ):
        with pytest.raises(ConfigError, match=message):
            tls.check()
        with pytest.raises(ConfigError, match=message):
            tls.context()
    with pytest.raises(ConfigError, match="ca_data contains no PEM certificate"):
        Tls(ca_data="nonsense").context()
    Tls(**certificate, key_file=file("locked.key"), key_password="secret").check()
