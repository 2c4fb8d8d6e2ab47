"""The SASL states of one connection (KIP-43, KIP-152, KIP-368), in front of the listener's dispatch.

The order is [ApiVersions], SaslHandshake, then SaslAuthenticate until the mechanism is done. After SaslHandshake v0 the
mechanism's messages are frames of their own. A session that has an end may begin again with SaslHandshake, as the same
user with the same mechanism.

Invariants:
- Only ApiVersions reaches the dispatch before the authentication is complete, and nothing after the session's end.
- A connection serves requests of different APIs one after the other, so no request overlaps a change of the session.
- After a failure nothing more is served. The response and the close are delayed (KIP-306).
"""

from collections.abc import Callable
from enum import Enum, auto
from typing import Any, Final

from ottla.broker.authentication.mechanisms import Mechanisms
from ottla.broker.server.dispatch import Serve, encode_answer
from ottla.net.connection import LENGTH_BYTES, Answer, CloseConnection, Connection, Segments
from ottla.runtime.logging import get_logger
from ottla.security.identity import ANONYMOUS, AuthenticationFailed, Identity
from ottla.security.sasl.exchange import Exchange, quoted
from ottla.wire import DecodeError, decode
from ottla.wire.apis import API_SPECS, ApiKey
from ottla.wire.errors import ErrorCode
from ottla.wire.frame import RequestHeader, read_request_header
from ottla.wire.messages.sasl_authenticate_response import SaslAuthenticateResponse
from ottla.wire.messages.sasl_handshake_response import SaslHandshakeResponse

log = get_logger(__name__)

API_VERSIONS_MAX: Final = 3
"""A client repeats ApiVersions only to find a version. More would let it fill the send queue without a login."""
REAUTHENTICATION_INTERVAL_MS_MIN: Final = 1000
_HANDSHAKE_KEY: Final = ApiKey.SASL_HANDSHAKE.to_bytes(2)


class _State(Enum):
    HANDSHAKE = auto()
    EXCHANGE = auto()
    EXCHANGE_IN_BARE_FRAMES = auto()
    AUTHENTICATED = auto()
    FAILED = auto()


class SaslSession:
    """Serves one connection, and passes its requests to ``dispatch`` when the user is known."""

    def __init__(self, mechanisms: Mechanisms, dispatch: Serve, now_ms: Callable[[], int]) -> None:
        self._mechanisms = mechanisms
        self._dispatch = dispatch
        self._now_ms = now_ms
        self._state = _State.HANDSHAKE
        self._api_versions_left = API_VERSIONS_MAX
        self._mechanism = ""
        self._exchange: Exchange
        self._identity: Identity | None = None
        self._ends_ms: int | None = None
        self._renewable_ms = 0

    def serve(self, connection: Connection, frame: memoryview) -> Answer:
        """Handle one frame. Raises ``CloseConnection``."""
        if self._state is _State.AUTHENTICATED:
            if self._ends_ms is not None and not self._may_dispatch(frame, self._ends_ms):
                return self._serve_sasl(connection, frame)
            return self._dispatch(connection, frame, self._identity or ANONYMOUS)
        # The connection itself has this limit only until the first login.
        if len(frame) > (size_max := self._mechanisms.config.frame_bytes_max):
            raise CloseConnection(f"sent a frame of {len(frame)} bytes during a re-authentication (limit {size_max})")
        if self._state is _State.EXCHANGE_IN_BARE_FRAMES:
            return self._step(connection, None, bytes(frame))
        return None if self._state is _State.FAILED else self._serve_sasl(connection, frame)

    def _may_dispatch(self, frame: memoryview, ends_ms: int) -> bool:
        """Return False if the frame begins a re-authentication. Raises ``CloseConnection`` after the session's end."""
        now_ms = self._now_ms()
        if frame[:2] == _HANDSHAKE_KEY and now_ms >= self._renewable_ms:
            self._renewable_ms = now_ms + REAUTHENTICATION_INTERVAL_MS_MIN
            self._state = _State.HANDSHAKE
            return False
        if now_ms >= ends_ms and frame[:2] != _HANDSHAKE_KEY:
            raise CloseConnection(
                "the SASL session has expired, and the client has not re-authenticated: it may be too old for "
                "connections.max.reauth.ms or for expiring tokens (KIP-368)"
            )
        return True

    def _serve_sasl(self, connection: Connection, frame: memoryview) -> Answer:
        try:
            header, position = read_request_header(frame)
        except DecodeError as error:
            raise CloseConnection(f"request header: {error}") from error
        if self._state is _State.EXCHANGE:
            if header.api_key == ApiKey.SASL_AUTHENTICATE:
                return self._step(connection, header, bytes(_decode(header, frame[position:]).auth_bytes))
            response: Segments = []
            if header.api_key == ApiKey.SASL_HANDSHAKE:
                _decode(header, frame[position:])
                response = encode_answer(header, SaslHandshakeResponse(error_code=ErrorCode.ILLEGAL_SASL_STATE))
            self._fail(connection, response, f"the client sent {_api_name(header)} instead of SaslAuthenticate")
            return None
        if header.api_key == ApiKey.SASL_HANDSHAKE:
            return self._handshake(connection, header, _decode(header, frame[position:]).mechanism)
        if header.api_key == ApiKey.API_VERSIONS and self._api_versions_left > 0:
            self._api_versions_left -= 1
            return self._dispatch(connection, frame, ANONYMOUS)
        config = self._mechanisms.config
        raise CloseConnection(
            f"listener {config.name} needs SASL ({', '.join(config.mechanisms)}), but the client sent "
            f"{_api_name(header)} first: set its security.protocol to {'SASL_SSL' if config.tls else 'SASL_PLAINTEXT'}"
        )

    def _handshake(self, connection: Connection, header: RequestHeader, mechanism: str) -> Segments | None:
        enabled = list(self._mechanisms.config.mechanisms)
        response = SaslHandshakeResponse(mechanisms=enabled)
        if mechanism not in enabled:
            response.error_code = ErrorCode.UNSUPPORTED_SASL_MECHANISM
            cause = f"the client asks for the mechanism {quoted(mechanism)}; enabled: {', '.join(enabled)}"
        elif self._identity is not None and mechanism != self._mechanism:
            response.error_code = ErrorCode.ILLEGAL_SASL_STATE
            cause = f"the client re-authenticates with another mechanism, {mechanism}"
        else:
            self._mechanism, self._exchange = mechanism, self._mechanisms.begin(mechanism)
            self._state = _State.EXCHANGE if header.api_version > 0 else _State.EXCHANGE_IN_BARE_FRAMES
            return encode_answer(header, response)
        self._fail(connection, encode_answer(header, response), cause)
        return None

    async def _step(self, connection: Connection, header: RequestHeader | None, message: bytes) -> Segments | None:
        """Pass one message to the mechanism. Without ``header`` the reply is a bare frame."""
        try:
            await self._mechanisms.prepare(self._mechanism, message)
            now_ms = self._now_ms()
            reply = self._exchange.step(message, now_ms)
            identity = self._exchange.identity
            lifetime_ms = 0 if identity is None else self._complete(connection, identity, now_ms)
        except AuthenticationFailed as error:
            failure = SaslAuthenticateResponse(
                error_code=ErrorCode.SASL_AUTHENTICATION_FAILED, error_message=str(error)
            )
            self._fail(connection, [] if header is None else encode_answer(header, failure), error.cause)
            return None
        if header is None:
            return [len(reply).to_bytes(LENGTH_BYTES) + reply]
        response = SaslAuthenticateResponse(error_message="", auth_bytes=reply, session_lifetime_ms=lifetime_ms)
        return encode_answer(header, response)

    def _complete(self, connection: Connection, identity: Identity, now_ms: int) -> int:
        """Begin the session. Return its lifetime, or 0 if it has no end. Raises ``AuthenticationFailed``."""
        if self._identity is not None and identity.principal != self._identity.principal:
            before, after = (user.principal.replace(":", ".", 1) for user in (self._identity, identity))
            raise AuthenticationFailed(f"Cannot change principals during re-authentication from {before}: {after}")
        session_ms = self._mechanisms.config.mechanisms[self._mechanism].session_ms_max
        ends = (identity.expires_ms, None if session_ms is None else now_ms + session_ms)
        self._ends_ms = min((end for end in ends if end is not None), default=None)
        self._identity, self._state = identity, _State.AUTHENTICATED
        connection.admit()
        log.debug("authenticated", peer=connection.peer, principal=repr(identity.principal), mechanism=self._mechanism)
        return 0 if self._ends_ms is None else min(self._ends_ms - now_ms, 2**63 - 1)

    def _fail(self, connection: Connection, response: Segments, cause: str) -> None:
        config, self._state = self._mechanisms.config, _State.FAILED
        log.warning(
            "authentication failed", peer=connection.peer, listener=config.name, mechanism=self._mechanism, reason=cause
        )
        connection.reject(response, config.failure_delay_ms / 1000)


def _decode(header: RequestHeader, body: memoryview) -> Any:
    spec = API_SPECS[header.api_key]
    if not spec.lowest <= header.api_version <= spec.latest_stable:
        raise CloseConnection(f"{spec.name} v{header.api_version} is not served")
    try:
        return decode(spec.load_request(), body, header.api_version, allow_trailing=True)
    except DecodeError as error:
        raise CloseConnection(f"{spec.name} v{header.api_version} is malformed") from error


def _api_name(header: RequestHeader) -> str:
    spec = API_SPECS.get(header.api_key)
    return f"api key {header.api_key}" if spec is None else spec.name
