"""The client side of a connection: sends requests and matches responses by correlation id. Every wait has a deadline.

Invariants:
- The broker's API versions are known before the first request, because ``connect`` negotiates them (KIP-35, KIP-511).
- The length of a response is checked before memory is allocated for it. That memory is not used again while a
  memoryview of it exists, so the records of a decoded message stay valid as long as they are referenced.
- Responses come in the order of their requests. After a missed deadline, a response out of order or a malformed
  response the connection is closed, because later responses could no longer be matched.
- Nothing is sent while the broker throttles the client (KIP-219), because the broker would not read it.
- A connection that was idle for a long time is closed, not used: a firewall may have dropped it without notice.
- The buffers of a closed connection are in no reference cycle. The garbage collector counts objects and not bytes, so
  it would let hundreds of them pile up.
"""

import asyncio
import math
import struct
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import cache, partial
from typing import TYPE_CHECKING, Any, Final, Self, cast

from msgspec import Struct

from ottla import __version__
from ottla.net.deferred import Deferred
from ottla.net.dial import Dialer, missing_tls_reason, reason
from ottla.net.frames import Frames
from ottla.runtime.turn import of_running_loop
from ottla.wire import DecodeError, decode
from ottla.wire.apis import API_SPECS, ApiKey
from ottla.wire.codec import Message
from ottla.wire.errors import ErrorCode, KafkaError
from ottla.wire.frame import RequestHeader, encode_request, encode_request_parts, response_begin

if TYPE_CHECKING:
    from socket import socket
    from ssl import SSLContext

SCRATCH_BYTES: Final = 64 * 1024
"""Smaller responses are copied from one shared buffer. Larger ones are received into a buffer of their own."""

WRITE_BUFFER_BYTES: Final = 4 * 1024 * 1024
"""The most bytes that may wait to be encrypted and sent."""

TIMER_TOLERANCE: Final = 0.001
"""Seconds by which a timer may be early: event loops count in milliseconds."""

_LENGTH_BYTES: Final = 4
_unpack_length = struct.Struct(">i").unpack_from
_CORRELATION_MODULUS: Final = 2**31
_TLS_ALERT: Final = b"\x15\x03"
"""The first bytes from a TLS port that has received something other than TLS."""
_UNSUPPORTED_VERSION: Final = ErrorCode.UNSUPPORTED_VERSION.to_bytes(2, "big")


class PeerLost(ConnectionError):
    """The connection was lost. Whether the broker has carried out the request is unknown."""


class PeerUnreachable(PeerLost):
    """No connection could be opened: nothing listens at the address, or the TLS handshake failed."""


class PeerMisrouted(PeerLost):
    """Another broker than the expected one listens at the address."""


class PeerTimeout(PeerLost):
    """The broker did not answer within the deadline."""


class PeerLimits(Struct, frozen=True, kw_only=True):
    """Limits of one connection. Times are in seconds, sizes in bytes."""

    connect_seconds: float = 10.0
    request_seconds: float = 30.0
    response_bytes_max: int = 128 * 1024 * 1024
    pending_requests_max: int = 64
    idle_seconds: float = 540.0
    """Time without a request after which the connection is closed. The broker's own limit is 600 s by default."""


class _Pending(Struct):
    api_key: int
    version: int
    answer: Deferred[Any]
    sent_at: float
    deadline: float
    read: Callable[[bytes], Any] | None
    """Decodes a response of the expected form faster. Returns None for any other response."""


class Peer:
    """One connection to one broker. Any number of tasks may send requests without waiting for earlier responses."""

    def __init__(self, address: tuple[str, int], client_id: str, limits: PeerLimits) -> None:
        self.address = address
        self.limits = limits
        self.client_id = client_id
        self._turn = of_running_loop()
        self._loop = self._turn.loop
        self._link: _Link | None = None
        self._versions: Mapping[int, tuple[int, int]] = {}
        self._correlation_id = 0
        self._pending: dict[int, _Pending] = {}
        self._timer: asyncio.TimerHandle | None = None
        """The one timer of the connection, set to the earliest deadline. It is not changed when responses arrive.

        While no request is pending it is set to the time at which the connection has been idle for too long.
        """
        self._expires_at = math.inf
        self._used_at = self._loop.time()
        """Loop time of the last request."""
        self._posted_at = -math.inf
        """Loop time of the last request that gets no response."""
        self._waiting: deque[asyncio.Future[None]] = deque()
        """The callers that wait to send, in their order."""
        self._woken = 0
        """Number of callers that were woken to send and have not run yet. Room is reserved for them."""
        self._failure: PeerLost | None = None
        self._throttled_until = 0.0
        """Loop time until which the broker throttles this client."""
        self.features: Mapping[str, int] = {}
        """The finalized level of each feature of the cluster, as the broker reported it at the start."""
        self.grace_seconds = 0.0
        """How long the broker may hold a request before it begins to owe the response."""
        self._closing = False
        self.renew_at: float | None = None
        """Loop time from which another connection must be used, because the authentication expires (KIP-368)."""

    @classmethod
    async def connect(
        cls,
        host: str,
        port: int,
        *,
        client_id: str = "ottla",
        limits: PeerLimits | None = None,
        tls: "SSLContext | None" = None,
        authenticate: "Callable[[Peer], Awaitable[float]] | None" = None,
        like: "Peer | None" = None,
        dialer: Dialer | None = None,
        expected: tuple[str, int] | None = None,
    ) -> Self:
        """Connect to a broker, negotiate the API versions and authenticate.

        ``authenticate`` returns the seconds for which the authentication is valid, or 0 if it does not expire. ``like``
        is an open connection to the same broker; its versions are used. ``dialer`` knows the addresses that failed
        before. ``expected`` are the cluster id and the node id that the broker must have (KIP-1242).

        Raises ``PeerLost``, ``PeerMisrouted`` among them, and the errors of ``authenticate``.
        """
        limits, dialer = limits or PeerLimits(), dialer or Dialer()
        peer, address = cls((host, port), client_id, limits), None
        try:
            async with asyncio.timeout(limits.connect_seconds):
                sock, address = await dialer.open(host, port, limits.connect_seconds)
                await peer._use_socket(sock, tls)
                if like is None or not like.connected:
                    await peer._negotiate(expected)
                else:
                    peer._versions, peer.features = like._versions, like.features  # noqa: SLF001 - of this class, too
                if authenticate is not None:
                    valid_seconds = await authenticate(peer)
                    peer.renew_at = peer._loop.time() + valid_seconds if valid_seconds > 0 else None
        except OSError as error:
            peer.close()
            if address is not None:
                dialer.failed(address)
            if isinstance(error, PeerLost):
                raise
            raise peer._no_connection(error) from error
        except BaseException:
            peer.close()
            raise
        return peer

    def _no_connection(self, error: OSError) -> PeerLost:
        host, port = self.address
        if isinstance(error, TimeoutError):
            return PeerTimeout(f"{host}:{port} did not answer within {self.limits.connect_seconds:g} s")
        return PeerUnreachable(f"cannot connect to {host}:{port}: {reason(error)}")

    @property
    def connected(self) -> bool:
        return self._failure is None and self._link is not None

    @property
    def versions(self) -> Mapping[int, tuple[int, int]]:
        """The lowest and highest version of each API that the broker serves."""
        return self._versions

    def version_of(self, api_key: ApiKey) -> int:
        """Return the newest version of an API that both sides know. Raises ``KafkaError(UNSUPPORTED_VERSION)``."""
        spec = API_SPECS[api_key]
        lowest, highest = self._versions.get(api_key, (0, -1))
        version = min(highest, spec.latest_stable)
        if version < max(lowest, spec.lowest):
            raise KafkaError(
                ErrorCode.UNSUPPORTED_VERSION,
                f"{self.address[0]}:{self.address[1]} does not speak a version of {spec.name} that Ottla knows",
            )
        return version

    def speaks(self, api_key: ApiKey) -> bool:
        """Return True if the broker serves a version of the API that Ottla knows."""
        try:
            self.version_of(api_key)
        except KafkaError:
            return False
        return True

    async def request(
        self, api_key: ApiKey, message: Message, version: int | None = None, *, seconds: float | None = None
    ) -> Any:
        """Send a request, wait for its response and return it, as the response class of ``api_key``.

        Without ``version`` the newest common one is used. ``seconds`` replaces the default time limit. Raises
        ``PeerLost`` if the connection is lost or the time is over, ``KafkaError(UNSUPPORTED_VERSION)``, and
        ``EncodeError``.
        """
        return await (await self.submit(api_key, message, version, seconds=seconds)).future()

    async def submit(
        self, api_key: ApiKey, message: Message, version: int | None = None, *, seconds: float | None = None
    ) -> Deferred[Any]:
        """Send a request and return a ``Deferred`` for its response. Requests are sent in the order of the calls.

        The listener of the ``Deferred`` is called in the turn of the event loop in which the response is read. Raises
        the same errors as ``request``. If the connection is lost later, the ``Deferred`` fails with ``PeerLost``.
        """
        if version is None:
            version = self.version_of(api_key)
        await self.wait_ready(seconds)
        return self.submit_now(api_key, message, version, seconds=seconds)

    @property
    def ready(self) -> bool:
        """True if ``submit_now`` may be called."""
        link = self._link
        if self._failure is not None or link is None or (self._throttled_until and self.throttled):
            return False
        return not link.paused and len(self._pending) + self._woken < self.limits.pending_requests_max

    @property
    def fresh(self) -> bool:
        """True if the authentication is valid for new requests."""
        return self.renew_at is None or self.fresh_for(0.0)

    def fresh_for(self, seconds: float) -> bool:
        """Return True if the authentication is valid for at least ``seconds`` more."""
        return self.renew_at is None or self._loop.time() + seconds < self.renew_at

    @property
    def throttled(self) -> bool:
        """True while the broker throttles this client."""
        return self._throttled_until > self._loop.time()

    def silent_for(self, seconds: float) -> bool:
        """Return True if the broker has owed a response for ``seconds``, or takes no more bytes.

        Requests without a response (acks=0) prove nothing about the broker, so it counts as silent while they are sent.
        """
        if self._failure is not None or self._link is None:
            return False
        since = self._loop.time() - seconds
        oldest = next(iter(self._pending.values()), None)
        is_overdue = oldest is not None and oldest.sent_at + self.grace_seconds <= since
        return is_overdue or self._link.paused or self._posted_at > since

    def submit_now(
        self, api_key: ApiKey, message: Message, version: int, *, seconds: float | None = None
    ) -> Deferred[Any]:
        """Send a request without waiting. Only while ``ready`` is true. Raises ``EncodeError``."""
        correlation_id = self.next_correlation_id()
        parts = encode_request_parts(RequestHeader(api_key, version, correlation_id, self.client_id), message)
        seconds = seconds or self.limits.request_seconds
        return self.submit_frame(api_key, version, correlation_id, parts, seconds=seconds)

    def submit_frame(
        self,
        api_key: ApiKey,
        version: int,
        correlation_id: int,
        parts: list[bytes],
        *,
        seconds: float,
        read: Callable[[bytes], Any] | None = None,
    ) -> Deferred[Any]:
        """Send an encoded request without waiting. Only while ``ready`` is true.

        The request must have the correlation id from ``next_correlation_id``. ``read`` may decode the response: it gets
        the frame without the length. If it returns None, the ordinary decoder is used. ``read`` is not called for
        frames of ``SCRATCH_BYTES`` and more, and must return None for a response that throttles the client.
        """
        link = self._link
        assert link is not None, "only while ready is true"
        answer: Deferred[Any] = Deferred()
        self._used_at = self._loop.time()
        deadline = self._used_at + seconds
        self._pending[correlation_id] = _Pending(api_key, version, answer, self._used_at, deadline, read)
        if deadline < self._expires_at:
            self._set_timer(deadline)
        if len(parts) == 1:
            link.transport.write(parts[0])
        else:
            link.transport.writelines(parts)
        return answer

    def next_correlation_id(self) -> int:
        """Return the correlation id for the next request."""
        self._correlation_id = (self._correlation_id + 1) % _CORRELATION_MODULUS
        return self._correlation_id

    async def wait_ready(self, seconds: float | None = None) -> None:
        """Wait until ``ready`` is true, at most for ``seconds``. Raises ``PeerLost``."""
        deadline = self._loop.time() + (seconds or self.limits.request_seconds)
        woken = False
        while self._failure is None and not self.ready:
            woken = await self._wait_turn(deadline, again=woken)
            if not woken:
                host, port = self.address
                full = self._link is not None and self._link.paused
                raise PeerTimeout(f"{host}:{port} takes no {'more bytes' if full else 'requests for now'}")
        if self._failure is not None:
            # Create an error for each caller: one that is raised again keeps the stack frames of all callers.
            raise type(self._failure)(*self._failure.args)
        if woken and self._waiting:
            # If this caller does not send a request after all, the next one can use the room.
            self._loop.call_soon(self._wake_waiting)

    async def _wait_turn(self, deadline: float, *, again: bool) -> bool:
        """Wait in the queue until a request may be sent. Return False if ``deadline`` came first."""
        turn: asyncio.Future[None] = self._loop.create_future()
        if again:
            self._waiting.appendleft(turn)
        else:
            self._waiting.append(turn)
        try:
            async with asyncio.timeout_at(deadline):
                await turn
        except TimeoutError:
            pass
        except asyncio.CancelledError:
            if not turn.cancelled():
                self._woken -= 1
                self._wake_waiting()
            raise
        if turn.cancelled():
            return False
        self._woken -= 1
        return True

    def _wake_waiting(self) -> None:
        """Wake as many waiting callers as may send now, or all if the connection has failed."""
        while self._waiting and (self._failure is not None or self.ready):
            turn = self._waiting.popleft()
            if not turn.done():
                self._woken += 1
                turn.set_result(None)

    def post_now(self, api_key: ApiKey, message: Message, version: int) -> None:
        """Send a request without a response (Produce with acks=0). Only while ``ready``. Raises ``EncodeError``."""
        assert self._link is not None, "only while ready is true"
        self._used_at = self._posted_at = self._loop.time()
        header = RequestHeader(api_key, version, self.next_correlation_id(), self.client_id)
        self._link.transport.write(encode_request(header, message))

    def close_when_idle(self) -> None:
        """Close the connection as soon as all requests have been answered."""
        self._closing = True
        if not self._pending:
            self.close()

    def close(self, reason: PeerLost | None = None) -> None:
        """Close the connection now. Pending requests fail with ``reason``."""
        if self._failure is None:
            self._failure = reason or PeerLost(f"the connection to {self.address[0]}:{self.address[1]} was closed")
        if self._link is not None:
            self._link.transport.abort()
        pending, self._pending = self._pending, {}
        for entry in pending.values():
            self._turn.at_end(partial(entry.answer.fail, self._failure))
        self._set_timer(math.inf)
        self._wake_waiting()

    async def _negotiate(self, expected: tuple[str, int] | None) -> None:
        from ottla.wire.messages.api_versions_request import ApiVersionsRequest  # noqa: PLC0415 - loaded on demand

        request = ApiVersionsRequest(client_software_name="ottla", client_software_version=__version__)
        if expected is not None:
            request.cluster_id, request.node_id = expected
        version = API_SPECS[ApiKey.API_VERSIONS].latest_stable
        response = await self.request(ApiKey.API_VERSIONS, request, version)
        if response.error_code == ErrorCode.UNSUPPORTED_VERSION:
            known = {entry.api_key: entry.max_version for entry in response.api_keys}
            version = min(version, known.get(ApiKey.API_VERSIONS, 0))
            response = await self.request(ApiKey.API_VERSIONS, request, version)
        if response.error_code == ErrorCode.REBOOTSTRAP_REQUIRED:
            host, port = self.address
            raise PeerMisrouted(f"{host}:{port} is not broker {request.node_id} of cluster {request.cluster_id}")
        if response.error_code != ErrorCode.NONE:
            raise KafkaError(ErrorCode.of(response.error_code), "the broker refused to tell its versions")
        self._versions = {entry.api_key: (entry.min_version, entry.max_version) for entry in response.api_keys}
        self.features = {entry.name: entry.max_version_level for entry in response.finalized_features}

    def _set_timer(self, deadline: float) -> None:
        """Set the timer to ``deadline``, or switch it off with ``math.inf``."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._expires_at = deadline
        if deadline < math.inf:
            self._timer = self._loop.call_at(deadline, self._expire)

    def _expire(self) -> None:
        # Requests count even if their caller no longer waits: responses come in order, so a missing one blocks all
        # later ones.
        now = self._loop.time() + TIMER_TOLERANCE
        late = next((entry for entry in self._pending.values() if entry.deadline <= now), None)
        if late is not None:
            host, port = self.address
            self.close(PeerTimeout(f"{host}:{port} did not answer {API_SPECS[late.api_key].name} in time"))
        elif self._pending:
            # Wake at the next request deadline, or at the idle timeout that would apply if all responses came now.
            self._set_timer(min(now + self.limits.idle_seconds, *(one.deadline for one in self._pending.values())))
        elif self._idle_at <= now:
            host, port = self.address
            self.close(PeerLost(f"{host}:{port}: closed after {self.limits.idle_seconds:g} s without a request"))
        else:
            self._set_timer(self._idle_at)

    @property
    def _idle_at(self) -> float:
        return self._used_at + self.limits.idle_seconds

    async def _use_socket(self, sock: "socket", tls: "SSLContext | None") -> None:
        """Use a connected socket for this connection. Raises ``OSError``."""
        host, port = self.address
        try:
            await self._loop.create_connection(
                lambda: _Link(self), sock=sock, ssl=tls, server_hostname=host if tls else None
            )
        except OSError as error:
            if tls is not None and (cause := missing_tls_reason(error)):
                raise PeerUnreachable(f"{host}:{port}: {cause}") from error
            raise
        self._set_timer(self._idle_at)

    def _attach(self, link: "_Link") -> None:
        self._link = link

    def _lost(self, error: Exception | None) -> None:
        host, port = self.address
        self.close(PeerLost(f"{host}:{port} closed the connection{f': {error}' if error else ''}"))
        self._link = None

    def _receive(self, frame: bytes | memoryview) -> None:
        """Handle a whole response frame, without its length. Close the connection if the frame is malformed."""
        entry: _Pending | None = None
        try:
            correlation_id = _unpack_length(frame)[0]
            expected = next(iter(self._pending), None)
            if correlation_id != expected:
                raise DecodeError(f"an answer to request {correlation_id}, where that to {expected} is due")
            entry = self._pending.pop(correlation_id)
            if self._waiting:
                self._wake_waiting()
            message = entry.read(frame) if entry.read is not None and isinstance(frame, bytes) else None
            throttle_ms = 0
            if message is None:
                message = self._decode(entry, frame)
                throttle_ms = getattr(message, "throttle_time_ms", 0)
        except (DecodeError, ValueError) as error:
            host, port = self.address
            failure = PeerLost(f"{host}:{port} sent a malformed answer: {error}")
            if entry is not None:
                self._turn.at_end(partial(entry.answer.fail, failure))
            self.close(failure)
            return
        if throttle_ms > 0:
            self._throttled_until = max(self._throttled_until, self._loop.time() + throttle_ms / 1000)
            self._loop.call_at(self._throttled_until + 2 * TIMER_TOLERANCE, self._wake_waiting)
        self._turn.at_end(partial(entry.answer.set, message))
        if self._closing and not self._pending:
            self.close()

    def _decode(self, entry: _Pending, frame: bytes | memoryview) -> Any:
        api_key, version = entry.api_key, entry.version
        position = response_begin(api_key, version, frame)
        if api_key == ApiKey.API_VERSIONS and frame[position : position + 2] == _UNSUPPORTED_VERSION:
            # A broker that does not know the requested version answers with version 0.
            version = 0
        return decode(_response_class(api_key), frame, version, start=position)


@cache
def _response_class(api_key: int) -> type[Message]:
    return API_SPECS[api_key].load_response()


class _Link(asyncio.BufferedProtocol):
    """Splits the received bytes into frames, without decoding them."""

    def __init__(self, peer: Peer) -> None:
        self._peer = peer
        self._turn = of_running_loop()
        self._scratch = memoryview(bytearray(SCRATCH_BYTES))
        self._filled = 0
        self._frames = Frames()
        self._frame: memoryview | None = None
        self._frame_filled = 0
        self.paused = False
        """True while the operating system accepts no more bytes."""
        self.transport: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports are not of asyncio's class.
        self.transport = cast(asyncio.Transport, transport)
        # With a limit of 0 each write goes to the system at once, and the next one waits until the system has accepted
        # it. Otherwise uvloop keeps even a small write until the end of the loop's turn. TLS has its own buffers.
        encrypted = transport.get_extra_info("sslcontext") is not None
        self.transport.set_write_buffer_limits(high=WRITE_BUFFER_BYTES if encrypted else 0)
        self._peer._attach(self)  # noqa: SLF001 - two halves of one connection

    def get_buffer(self, sizehint: int) -> memoryview:
        if self._frame is not None:
            return self._frame[self._frame_filled :]
        return self._scratch[self._filled :] if self._filled else self._scratch

    def buffer_updated(self, nbytes: int) -> None:
        if self._frame is not None:
            self._frame_filled += nbytes
            if self._frame_filled == len(self._frame):
                frame, self._frame = self._frame, None
                self._turn.run(partial(self._peer._receive, frame))  # noqa: SLF001
            return
        self._filled += nbytes
        self._turn.run(self._cut_frames)

    def connection_lost(self, exc: Exception | None) -> None:
        self._peer._lost(exc)  # noqa: SLF001
        with suppress(AttributeError):  # asyncio may report the loss of a connection that it has not made.
            del self.transport  # With TLS, uvloop's transport still refers to this protocol.

    def pause_writing(self) -> None:
        self.paused = True

    def resume_writing(self) -> None:
        self.paused = False
        self._peer._wake_waiting()  # noqa: SLF001

    def _cut_frames(self) -> None:
        position, filled = 0, self._filled
        while filled - position >= _LENGTH_BYTES:
            (length,) = _unpack_length(self._scratch, position)
            if not _LENGTH_BYTES <= length <= self._peer.limits.response_bytes_max:
                self._refuse_length(length, bytes(self._scratch[position : position + 2]))
                return
            start = position + _LENGTH_BYTES
            if start + length > filled:
                if _LENGTH_BYTES + length > SCRATCH_BYTES:
                    self._receive_in_place(start, length)
                    return
                break
            if self._frames.kept_bytes:
                # Small responses again: release a buffer of the earlier large ones.
                self._frames.forget_one()
            position = start + length
            self._peer._receive(self._scratch[start:position].tobytes())  # noqa: SLF001
        if position:
            remaining = filled - position
            if remaining:
                self._scratch[:remaining] = self._scratch[position:filled].tobytes()
            self._filled = remaining

    def _refuse_length(self, length: int, begin: bytes) -> None:
        host, port = self._peer.address
        if begin == _TLS_ALERT:
            self._peer.close(PeerUnreachable(f"{host}:{port}: the port answers, but with TLS"))
        else:
            self._peer.close(PeerLost(f"{host}:{port} announced an answer of {length} bytes"))

    def _receive_in_place(self, start: int, length: int) -> None:
        """Receive the rest of a frame that is larger than the shared buffer into a buffer of its own."""
        self._frame = self._frames.take(length)
        self._frame_filled = self._filled - start
        self._frame[: self._frame_filled] = self._scratch[start : self._filled]
        self._filled = 0
