"""Certificates, and the settings of nodes and clients with TLS and SASL."""

import base64
import contextlib
import json
import shutil
import ssl
import subprocess
import time
from pathlib import Path
from typing import Any

import pytest

MODULE = "org.apache.kafka.common.security"
LOGIN_MODULES = {
    "PLAIN": f"{MODULE}.plain.PlainLoginModule",
    "SCRAM-SHA-256": f"{MODULE}.scram.ScramLoginModule",
    "SCRAM-SHA-512": f"{MODULE}.scram.ScramLoginModule",
    "OAUTHBEARER": f"{MODULE}.oauthbearer.OAuthBearerLoginModule",
}
UNSECURED_TOKENS = {"ottla.sasl.oauthbearer.allow.unsecured.tokens": "true"}
LOCAL_NAMES = "IP:127.0.0.1,DNS:localhost"
_NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")


def openssl(*arguments: object) -> None:
    if shutil.which("openssl") is None:
        pytest.skip("openssl makes the certificates, and is not installed")
    subprocess.run(["openssl", *map(str, arguments)], check=True, capture_output=True)


class Authority:
    """A certificate authority in a directory, with the certificates ``broker`` and ``client`` for this machine."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        directory.mkdir(exist_ok=True)
        openssl(
            *("req", "-x509", *_NEW_KEY, "-keyout", self.file("ca.key"), "-out", self.file("ca.pem"), "-days", 2),
            *("-subj", "/CN=Ottla tests", "-addext", "keyUsage=critical,keyCertSign,cRLSign"),
        )
        self.issue("broker")
        self.issue("client")

    def file(self, name: str) -> str:
        return str(self.directory / name)

    def issue(self, name: str, subject: str = "", names: str = LOCAL_NAMES, usage: str = "") -> str:
        """Write NAME.key, NAME.pem and NAME.store.pem, Java's PEM key store. Return the path of the store."""
        key, request, signed, extensions, store = (
            self.directory / f"{name}.{kind}" for kind in ("key", "csr", "pem", "ext", "store.pem")
        )
        extensions.write_text(f"subjectAltName={names}\n" + (f"extendedKeyUsage={usage}\n" if usage else ""))
        openssl("req", *_NEW_KEY, "-keyout", key, "-out", request, "-utf8", "-subj", subject or f"/CN={name}")
        openssl(
            *("x509", "-req", "-in", request, "-CA", self.file("ca.pem"), "-CAkey", self.file("ca.key")),
            *("-CAcreateserial", "-out", signed, "-days", 2, "-extfile", extensions),
        )
        store.write_text(key.read_text() + signed.read_text())
        return str(store)

    def issue_for_period(self, name: str, subject: str, start: str, end: str) -> str:
        """Like ``issue``, with a validity period in the form YYYYMMDDHHMMSSZ. Only ``openssl ca`` takes one."""
        store, index, config = Path(self.issue(name, subject)), self.file(f"{name}.index"), self.file(f"{name}.cnf")
        Path(index).touch()
        Path(config).write_text(f"[own]\ndatabase={index}\nserial={index}.serial\npolicy=any\n[any]\nCN=supplied\n")
        key, signed = self.directory / f"{name}.key", self.directory / f"{name}.pem"
        openssl(
            *("ca", "-batch", "-notext", "-config", config, "-name", "own", "-md", "sha256", "-create_serial"),
            *("-cert", self.file("ca.pem"), "-keyfile", self.file("ca.key"), "-in", self.file(f"{name}.csr")),
            *("-extfile", self.file(f"{name}.ext"), "-startdate", start, "-enddate", end),
            *("-outdir", self.directory, "-out", signed),
        )
        store.write_text(key.read_text() + signed.read_text())
        return str(store)

    def stores(self, name: str = "broker") -> dict[str, str]:
        """Return the ``ssl.*`` settings of a node or a Java client with the certificate ``name``."""
        return {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": self.file(f"{name}.store.pem"),
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": self.file("ca.pem"),
        }


def client_hello(context: ssl.SSLContext) -> bytes:
    """Return the first bytes of a TLS client."""
    outgoing = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost").do_handshake()
    return outgoing.read()


def jaas(mechanism: str, **options: str) -> str:
    """Return the JAAS entry of a mechanism."""
    return " ".join((LOGIN_MODULES[mechanism], "required", *(f'{key}="{text}"' for key, text in options.items()))) + ";"


def closed_cluster(*users: str) -> dict[str, str]:
    """Return the settings of nodes that need a SASL login on both listeners, and allow nothing without an ACL.

    The password of each of these PLAIN users is its name. The user `node` is the only super user.
    """
    passwords = {f"user_{name}": name for name in ("node", *users)}
    entry = jaas("PLAIN", username="node", password="node", **passwords)
    return {
        "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "inter.broker.listener.name": "PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.plaintext.plain.sasl.jaas.config": entry,
        "listener.name.controller.plain.sasl.jaas.config": entry,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:node",
    }


def plain_login(user: str) -> dict[str, str]:
    """Return the client settings of a user of ``closed_cluster``."""
    return {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.username": user,
        "sasl.password": user,
    }


def unsigned_token(**claims: Any) -> str:
    """Return a JSON Web Token of alice without a signature."""

    def part(content: dict[str, Any]) -> str:
        return base64.urlsafe_b64encode(json.dumps(content).encode()).rstrip(b"=").decode()

    # Whole seconds, as issuers write them: a token of this very millisecond is one of the future to the broker's clock.
    now = int(time.time())
    return f"{part({'alg': 'none'})}.{part({'sub': 'alice', 'iat': now, 'exp': now + 600, **claims})}."
