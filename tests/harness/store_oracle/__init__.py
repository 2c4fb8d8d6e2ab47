"""TLS handshakes in memory with the stores of `tests/data/stores`: between Apache Kafka's engines, and between Ottla's.

Both take Kafka's settings, with locations relative to that directory, and return the common names of the server and of
the client, or None if the settings are refused or the handshake fails.
"""

import hashlib
import json
import ssl
import subprocess
from collections.abc import Mapping
from contextlib import suppress
from functools import cache
from pathlib import Path

import oracle
from harness.recordings import Recording, fingerprint
from ottla.client._config.security import tls_settings
from ottla.runtime.tls.server import ServerTls
from ottla.security.tls.certificates import subject_of
from ottla.security.tls.settings import ServerTlsSettings
from ottla.settings.errors import ConfigError

STORES = Path(__file__).parents[2] / "data" / "stores"
Settings = Mapping[str, str]
Names = tuple[str, str] | None

_SOURCE = Path(__file__).with_name("StoreOracle.java")
_ROUNDS = 4


class Kafka:
    """The JVM, which starts with the first question that is not replayed."""

    def __init__(self) -> None:
        self._program = fingerprint(oracle.KAFKA_VERSION, [_SOURCE])
        self._process: subprocess.Popen[str] | None = None

    def handshake(self, recording: Recording, server: Settings, client: Settings) -> Names:
        files = [text for side in (server, client) for key, text in side.items() if key.endswith(".location")]
        question = [server, client, [_digest(file) for file in files]]
        return recording.answer(self._program, question, lambda: self._ask(server, client))

    def close(self) -> None:
        if self._process is not None:
            self._process.communicate()

    def _ask(self, server: Settings, client: Settings) -> Names:
        if self._process is None:
            options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off"]
            # Otherwise a client withholds a certificate whose issuer the server does not name, even a trusted one.
            options.append("-Djdk.tls.server.disableExtensions=certificate_authorities")
            command = [oracle.require_java(), *options, "-cp", oracle.compiled(_SOURCE), "StoreOracle"]
            self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8")
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        print(json.dumps({"server": located(server), "client": located(client)}), file=self._process.stdin, flush=True)
        subjects = json.loads(self._process.stdout.readline())
        return None if subjects is None else (subjects[0].removeprefix("CN="), subjects[1].removeprefix("CN="))


def handshake(server: Settings, client: Settings) -> Names:
    """Connect Ottla's client to the context that its brokers, controllers and HTTPS services share."""
    server_context, client_context = _server_context(*server.items()), _client_context(*client.items())
    if server_context is None or client_context is None:
        return None
    try:
        sides = connect(server_context, client_context)
    except ssl.SSLError:
        return None
    names = [subject_of(peer) if (peer := side.getpeercert(binary_form=True)) else "" for side in sides]
    return names[0].removeprefix("CN="), names[1].removeprefix("CN=")


def connect(server: ssl.SSLContext, client: ssl.SSLContext) -> tuple[ssl.SSLObject, ssl.SSLObject]:
    """Return the client's end and the server's. Raises `ssl.SSLError`."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    sides = (
        client.wrap_bio(to_client, to_server, server_hostname="localhost"),
        server.wrap_bio(to_server, to_client, server_side=True),
    )
    for side in sides * _ROUNDS:
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    return sides


def server_tls(settings: Settings) -> ServerTls:
    return ServerTls(ServerTlsSettings.read(located(settings).get))


def located(settings: Settings) -> dict[str, str]:
    return {key: str(STORES / text) if key.endswith(".location") else text for key, text in settings.items()}


@cache
def _server_context(*settings: tuple[str, str]) -> ssl.SSLContext | None:
    try:
        return server_tls(dict(settings)).server_context()
    except ConfigError:
        return None


@cache
def _client_context(*settings: tuple[str, str]) -> ssl.SSLContext | None:
    try:
        return tls_settings(located(dict(settings))).context()
    except ConfigError:
        return None


@cache
def _digest(file: str) -> str:
    return hashlib.sha256((STORES / file).read_bytes()).hexdigest()
