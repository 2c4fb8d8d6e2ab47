"""Logins that fail, and requests in the wrong SASL state; see ``tests/interop/test_authorization.py``.

A case has a connection of its own and returns its transcript: the error code of each response, and ``CLOSED`` where the
node has closed the connection. The messages of SaslAuthenticate are part of it, because clients show them to users.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping
from typing import Any

from harness.credentials import UNSECURED_TOKENS, jaas, unsigned_token
from harness.processes import wait_until
from harness.raw import ProtocolFailure, RawConnection
from harness.wire import call
from ottla.client._security.sasl import scram_proof
from ottla.security.sasl.scram import ITERATIONS_MIN, SCRAM_MECHANISMS, ScramMechanism
from ottla.wire.frame import RequestHeader, encode_request
from ottla.wire.messages.alter_user_scram_credentials_request import (
    AlterUserScramCredentialsRequest,
    ScramCredentialUpsertion,
)
from ottla.wire.messages.api_versions_request import ApiVersionsRequest
from ottla.wire.messages.list_groups_request import ListGroupsRequest
from ottla.wire.messages.sasl_authenticate_request import SaslAuthenticateRequest
from ottla.wire.messages.sasl_handshake_request import SaslHandshakeRequest

CLOSED = "closed"
PLAIN, SCRAM, EXPIRING, BEARER = "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"
"""A session of ``SCRAM`` lasts an hour, one of ``EXPIRING`` a millisecond, and one of ``PLAIN`` has no end."""
FRAME_BYTES_MAX = 2000
_OWN = "listener.name.users"
CONFIG = UNSECURED_TOKENS | {
    "sasl.server.max.receive.size": str(FRAME_BYTES_MAX),
    f"{_OWN}.sasl.enabled.mechanisms": f"{PLAIN},{SCRAM},{EXPIRING},{BEARER}",
    f"{_OWN}.scram-sha-256.sasl.jaas.config": jaas(SCRAM),
    f"{_OWN}.scram-sha-256.connections.max.reauth.ms": "3600000",
    f"{_OWN}.scram-sha-512.sasl.jaas.config": jaas(EXPIRING),
    f"{_OWN}.scram-sha-512.connections.max.reauth.ms": "1",
    f"{_OWN}.oauthbearer.sasl.jaas.config": jaas(BEARER, unsecuredLoginStringClaim_sub="node"),
}
"""The settings of the listener USERS of a ``SecuredNode``. The cases need the PLAIN user ``owner``."""
SCRAM_USERS = {"alice": SCRAM, "bob": SCRAM, "carol": EXPIRING}
"""A user's password is its name."""
AS_OWNER = b"\0owner\0owner"
type Transcript = list[Any]


def create_scram_users() -> AlterUserScramCredentialsRequest:
    def upsertion(name: str, mechanism: ScramMechanism) -> ScramCredentialUpsertion:
        salted = mechanism.salted_password(name, b"salt", ITERATIONS_MIN)
        return ScramCredentialUpsertion(
            name=name, mechanism=mechanism, iterations=ITERATIONS_MIN, salt=b"salt", salted_password=salted
        )

    upsertions = [upsertion(name, SCRAM_MECHANISMS[mechanism]) for name, mechanism in SCRAM_USERS.items()]
    return AlterUserScramCredentialsRequest(upsertions=upsertions)


class Login:
    """A connection that keeps a transcript. Its steps do nothing once the node has closed it."""

    def __init__(self, connection: RawConnection) -> None:
        self.transcript: Transcript = []
        self._connection = connection
        self._reply = b""

    def handshake(self, mechanism: str, version: int = 1) -> Login:
        request = SaslHandshakeRequest(mechanism=mechanism)
        return self._call(request, version, lambda response: (response.error_code, sorted(response.mechanisms)))

    def authenticate(self, message: bytes, version: int = 1) -> Login:
        def summary(response: Any) -> tuple[int, str, bool]:
            self._reply = bytes(response.auth_bytes)
            return response.error_code, response.error_message, response.session_lifetime_ms > 0

        return self._call(SaslAuthenticateRequest(auth_bytes=message), version, summary)

    def scram(
        self,
        name: str,
        password: str = "",
        *,
        mechanism: str = SCRAM,
        is_token: bool = False,
        change: tuple[bytes, ...] = (),
    ) -> Login:
        """Send the handshake and both messages. ``change`` is a replacement in the final message."""
        first = f"n={name},r=nonce{',tokenauth=true' if is_token else ''}"
        self._reply = b""
        self.handshake(mechanism).authenticate(f"n,,{first}".encode())
        if not self._reply:
            return self
        final, _ = scram_proof(SCRAM_MECHANISMS[mechanism], password or name, first, self._reply.decode())
        return self.authenticate(final.replace(*change, 1) if change else final)

    def api_versions(self) -> Login:
        return self._call(ApiVersionsRequest(), 0, lambda response: response.error_code)

    def request(self, size: int = 1) -> Login:
        """Send an ordinary request of more than ``size`` bytes."""
        return self._call(ListGroupsRequest(states_filter=["x" * size]), 4, lambda response: response.error_code)

    def bare_frame(self, message: bytes) -> Login:
        def exchange() -> bytes:
            self._connection.socket.sendall(struct.pack(">i", len(message)) + message)
            return self._connection.read_exactly(*struct.unpack(">i", self._connection.read_exactly(4)))

        return self._step(exchange)

    def until_closed(self) -> Login:
        """Wait, without another request, until the node closes the connection."""
        return self._step(lambda: self._connection.read_exactly(1))

    def request_until_closed(self) -> Login:
        before = len(self.transcript)
        wait_until(lambda: CLOSED in self.request().transcript, seconds=30, what="the end of the session")
        del self.transcript[before:-1]
        return self

    def _call(self, request: Any, version: int, summary: Callable[[Any], Any]) -> Login:
        return self._step(lambda: summary(call(self._connection, request, version)))

    def _step(self, exchange: Callable[[], Any]) -> Login:
        if CLOSED not in self.transcript:
            try:
                self.transcript.append(exchange())
            except ProtocolFailure, ConnectionError:
                self.transcript.append(CLOSED)
            except TimeoutError:
                self.transcript.append("silent")
        return self


def _padded(message: bytes, frame_bytes: int) -> bytes:
    """Return the message with which the frame of SaslAuthenticate has this size."""
    request = SaslAuthenticateRequest(auth_bytes=message)
    size = len(encode_request(RequestHeader(request.API_KEY, 1, 1, "twin"), request)) - 4
    return message + b"x" * (frame_bytes - size)


def _first_message(mechanism: str, message: bytes) -> Callable[[Login], Login]:
    return lambda login: login.handshake(mechanism).authenticate(message)


def _bearer(token: str, header: str = "n,,") -> bytes:
    return f"{header}\x01auth=Bearer {token}\x01\x01".encode()


CLOSING: Mapping[str, Callable[[Login], Login]] = {
    "unknown mechanism": lambda login: login.handshake("GSSAPI"),
    "mechanism in lower case": lambda login: login.handshake("plain"),
    "request before the handshake": lambda login: login.api_versions().request(),
    "SaslAuthenticate before the handshake": lambda login: login.authenticate(AS_OWNER),
    "second ApiVersions": lambda login: login.api_versions().api_versions().request(),
    "request after the handshake": lambda login: login.handshake(PLAIN).request(),
    "second handshake": lambda login: login.handshake(PLAIN).handshake(PLAIN),
    "PLAIN wrong password": _first_message(PLAIN, b"\0owner\0guess"),
    "PLAIN unknown user": _first_message(PLAIN, b"\0stranger\0guess"),
    "PLAIN no user": _first_message(PLAIN, b"\0\0guess"),
    "PLAIN no password": _first_message(PLAIN, b"\0owner\0"),
    "PLAIN two parts": _first_message(PLAIN, b"owner\0owner"),
    "PLAIN five parts": _first_message(PLAIN, AS_OWNER + b"\0\0"),
    "PLAIN empty": _first_message(PLAIN, b""),
    "PLAIN for another user": _first_message(PLAIN, b"operator" + AS_OWNER),
    "PLAIN wrong password in a bare frame": lambda login: login.handshake(PLAIN, 0).bare_frame(b"\0owner\0guess"),
    "credential at the size limit": _first_message(PLAIN, _padded(AS_OWNER, FRAME_BYTES_MAX)),
    "credential above the size limit": _first_message(PLAIN, _padded(AS_OWNER, FRAME_BYTES_MAX + 1)),
    "SCRAM wrong password": lambda login: login.scram("alice", "guess"),
    "SCRAM unknown user": lambda login: login.scram("stranger"),
    "SCRAM malformed first message": _first_message(SCRAM, b"n,,alice"),
    "SCRAM empty first message": _first_message(SCRAM, b""),
    "SCRAM channel binding": _first_message(SCRAM, b"y,,n=alice,r=nonce"),
    "SCRAM for another user": _first_message(SCRAM, b"n,a=bob,n=alice,r=nonce"),
    "SCRAM malformed final message": lambda login: login.scram("alice", change=(b",p=", b",")),
    "SCRAM malformed proof": lambda login: login.scram("alice", change=(b",p=", b",p=AAAA")),
    "SCRAM another nonce": lambda login: login.scram("alice", change=(b"r=nonce", b"r=other")),
    "OAUTHBEARER malformed message": _first_message(BEARER, b"n,,token"),
    "OAUTHBEARER expired token": lambda login: (
        login.handshake(BEARER).authenticate(_bearer(unsigned_token(iat=1, exp=2))).authenticate(b"\x01")
    ),
    "OAUTHBEARER for another user": lambda login: login.handshake(BEARER).authenticate(
        _bearer(unsigned_token(), "n,a=bob,")
    ),
    "re-authentication as another user": lambda login: login.scram("alice").scram("bob"),
    "re-authentication with a wrong password": lambda login: login.scram("alice").scram("alice", "guess"),
    "re-authentication with another mechanism": lambda login: (
        login.scram("alice").handshake(PLAIN).authenticate(AS_OWNER)
    ),
    "re-authentication above the size limit": lambda login: (
        login.scram("alice").handshake(SCRAM).authenticate(_padded(b"n,,n=alice,r=", FRAME_BYTES_MAX + 1))
    ),
    "request during a re-authentication": lambda login: login.scram("alice").handshake(SCRAM).request(),
    "request after the end of the session": lambda login: login.scram(
        "carol", mechanism=EXPIRING
    ).request_until_closed(),
}
"""After these steps the node closes the connection by itself."""

CONTINUING: Mapping[str, Callable[[Login], Login]] = {
    "PLAIN": _first_message(PLAIN, AS_OWNER),
    "PLAIN in a bare frame": lambda login: login.handshake(PLAIN, 0).bare_frame(AS_OWNER),
    "OAUTHBEARER": lambda login: login.handshake(BEARER).authenticate(_bearer(unsigned_token())),
    "SaslAuthenticate v0": lambda login: login.handshake(BEARER).authenticate(_bearer(unsigned_token()), 0),
    "handshake in a session without an end": lambda login: (
        login.handshake(PLAIN).authenticate(AS_OWNER).handshake(PLAIN)
    ),
    "SaslAuthenticate after the login": lambda login: login.scram("alice").authenticate(AS_OWNER),
    "re-authentication": lambda login: login.scram("alice").scram("alice"),
}
"""After these steps the node serves requests, also above the size limit of a login."""

DELIBERATE: Mapping[str, tuple[Transcript, Transcript]] = {
    "second ApiVersions": ([0, CLOSED], [0, 0, CLOSED]),
    "request after the handshake": ([0, 34, CLOSED], [0, CLOSED]),
    "request during a re-authentication": ([0, 0, 0, 0, 34, CLOSED], [0, 0, 0, 0, CLOSED]),
    "SCRAM unknown user": ([0, 58, CLOSED], [0, 0, 58, CLOSED]),
    "SCRAM malformed proof": ([0, 0, CLOSED], [0, 0, 58, CLOSED]),
    "re-authentication with another mechanism": ([0, 0, 0, 0, CLOSED], [0, 0, 0, 34, CLOSED]),
}
"""The error codes of Apache Kafka and of Ottla where they differ. ``docs/security/sasl.md`` lists them for users."""
OTHER_WORDING = frozenset(
    (
        "SCRAM for another user",
        "OAUTHBEARER malformed message",
        "OAUTHBEARER for another user",
        "re-authentication with a wrong password",
    )
)


def codes_of(transcript: Transcript) -> Transcript:
    return [step[0] if isinstance(step, tuple) else step for step in transcript]


def transcript_of(case: str, port: int) -> Transcript:
    with RawConnection("127.0.0.1", port, timeout=30.0) as connection:
        if case in CLOSING:
            return CLOSING[case](Login(connection)).until_closed().transcript
        return CONTINUING[case](Login(connection)).request(FRAME_BYTES_MAX).transcript
