"""The one HTTP client: for schema registries, identity providers, SQL servers and sinks (docs/design/services.md#http).

It blocks, so an event loop calls it in a thread. urllib3 is imported with the first request.

Invariants: a redirect is never followed, so credentials reach only the configured server. A request is sent once, by
default on a connection of its own; the caller knows whether a retry is safe.
"""

from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, nullcontext, suppress
from functools import cached_property
from time import monotonic
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import unquote, urlsplit, urlunsplit

from msgspec import Struct

from ottla.model.hosts import is_loopback

if TYPE_CHECKING:
    from ssl import SSLContext

    from urllib3 import BaseHTTPResponse, HTTPConnectionPool, PoolManager

BODY_BYTES_MAX: Final = 256 * 1024 * 1024
_CHUNK_BYTES: Final = 64 * 1024
_EXCERPT_BYTES: Final = 500


class TransportError(ConnectionError):
    """A request got no complete response. The message is the reason alone, without the URL.

    ``sent``: the server may have carried out the request. ``refused``: nothing listens at the address. ``permanent``: a
    retry would fail the same way, as with an untrusted certificate.
    """

    def __init__(self, reason: str, *, sent: bool = True, refused: bool = False, permanent: bool = False) -> None:
        super().__init__(reason)
        self.sent, self.refused, self.permanent = sent, refused, permanent


class Endpoint(Struct, frozen=True):
    """A base URL that is safe to show, and the ``Authorization`` header for the credentials that it had."""

    url: str
    authorization: str | None = None
    current_headers: Callable[[], Mapping[str, str]] | None = None
    """Is called for each request, for credentials that change."""

    def __repr__(self) -> str:
        return f"Endpoint({self.url!r})"


def parse_endpoint(url: str) -> Endpoint:
    """Parse ``[http[s]://][USER:PASSWORD@]HOST[:PORT][/PATH]``. Raises ``ValueError``, without the password."""
    try:
        parts = urlsplit(url if "://" in url else f"http://{url}")
        # In ``user:12/ab@host`` the user name and the digits would pass for a host and its port.
        is_cut_in_password = parts.port is not None and "@" in url and "@" not in parts.netloc
        valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
        valid = valid and not is_cut_in_password
    except ValueError:
        valid = False
    if not valid:
        from ottla.masking.settings import masked_invalid_url  # noqa: PLC0415 - only for errors

        shown = masked_invalid_url(url)
        hint = ", and percent-encode / ? # [ ] in a user name or password (/ is %2F)" if shown != url else ""
        raise ValueError(f"{shown!r} is not a valid URL: use http://HOST:PORT or https://HOST:PORT{hint}")
    authorization = basic_auth(unquote(parts.username), unquote(parts.password or "")) if parts.username else None
    return Endpoint(urlunsplit(parts._replace(netloc=parts.netloc.rpartition("@")[2], fragment="")), authorization)


def basic_auth(user: str, password: str) -> str:
    """Return the ``Authorization`` header of basic authentication (RFC 7617)."""
    return f"Basic {b64encode(f'{user}:{password}'.encode()).decode()}"


def is_transient(status: int) -> bool:
    """Return True for a status after which the same request may succeed: a timeout, throttling or a server error."""
    return status in (408, 429) or (status >= 500 and status not in (501, 505))


def environment_proxy(url: str) -> str | None:
    """Return the proxy that ``http_proxy``, ``https_proxy`` and ``no_proxy`` choose. Loopback hosts have none."""
    parts = urlsplit(url)
    if is_loopback(parts.hostname or "") or parts.hostname in ("0.0.0.0", "::"):  # noqa: S104 - compared with
        return None
    import urllib.request  # noqa: PLC0415 - slow to import

    # Not `getproxies` and `proxy_bypass`: on macOS they also ask the system, which crashes a forked process.
    proxies = urllib.request.getproxies_environment()
    if urllib.request.proxy_bypass_environment(parts.netloc, proxies):  # type: ignore[attr-defined]
        return None
    return proxies.get(parts.scheme)


class Response(Struct, frozen=True):
    """A complete response. The names of ``headers`` are in lower case."""

    status: int
    reason: str
    headers: Mapping[str, str]
    body: bytes

    @property
    def ok(self) -> bool:
        return 200 <= self.status < 300

    @property
    def excerpt(self) -> str:
        """The status and the start of the body, for an error message."""
        return f"{self.status_text} {self.body[:_EXCERPT_BYTES].decode(errors='replace')}".rstrip()

    @property
    def status_text(self) -> str:
        """The status for an error message; of a redirect, with its target."""
        text = f"{self.status} {self.reason}".rstrip()
        if 300 <= self.status < 400 and "location" in self.headers:
            return f"{text} to {self.headers['location']} (redirects are not followed: configure that URL)"
        return text


class StreamedResponse:
    """A response whose body has not been read yet."""

    def __init__(self, raw: "BaseHTTPResponse") -> None:
        self._raw = raw
        self.status = raw.status
        self._socket = getattr(raw.connection, "sock", None)

    def interrupt(self) -> None:
        """Shut the connection down. This ends a read that blocks in another thread."""
        from socket import SHUT_RDWR  # noqa: PLC0415 - urllib3 has imported it

        if self._socket is not None:
            with suppress(OSError):
                self._socket.shutdown(SHUT_RDWR)

    def read(self) -> Response:
        """Read the whole body. Raises ``TransportError``."""
        body = bytearray()
        for chunk in self._chunks():
            body += chunk
            _check_size(body)
        headers = {name.lower(): value for name, value in self._raw.headers.items()}
        return Response(self.status, self._raw.reason or "", headers, bytes(body))

    def lines(self) -> Iterator[bytes]:
        """Yield the lines of the body as they arrive, without the read timeout. Raises ``TransportError``."""
        connection = getattr(self._raw.connection, "sock", None)
        if connection is not None:
            connection.settimeout(None)
        pending = bytearray()
        for chunk in self._chunks():
            pending += chunk
            if b"\n" in chunk:
                *lines, pending = pending.split(b"\n")
                yield from map(bytes, lines)
            _check_size(pending)
        if pending:
            yield bytes(pending)

    def _chunks(self) -> Iterator[bytes]:
        with _transport_errors():
            while chunk := self._raw.read1(_CHUNK_BYTES):
                yield chunk


class HttpClient:
    """Sends requests to one server. Without keep-alive, threads can share it, and there is nothing to close."""

    def __init__(
        self,
        endpoint: Endpoint,
        *,
        connect_seconds: float,
        read_seconds: float,
        tls: "Callable[[], SSLContext] | None" = None,
        proxy: Callable[[str], str | None] = environment_proxy,
        keep_alive_seconds: float = 0,
    ) -> None:
        """``tls`` makes the context for an https URL; the default trusts the system's certificate authorities.
        ``proxy`` returns the URL of the proxy for a URL, or None. A connection that was idle for less than
        ``keep_alive_seconds`` is reused; a request then fails if the server closes it at the same moment."""
        self.url = endpoint.url
        self._headers = {} if endpoint.authorization is None else {"Authorization": endpoint.authorization}
        self._current_headers = endpoint.current_headers
        self._connect_seconds, self._read_seconds = connect_seconds, read_seconds
        self._tls = tls
        self._proxy = proxy
        self._keep_alive_seconds = keep_alive_seconds
        self._kept: HTTPConnectionPool | None = None
        self._kept_until = 0.0

    def request(
        self, method: str, path: str = "", body: bytes | None = None, headers: Mapping[str, str] | None = None
    ) -> Response:
        """Return the response to a request, whatever its status. Raises ``TransportError``.

        ``path`` is percent-encoded, may have a query, and is appended to the endpoint's URL.
        """
        with self.stream(method, path, body, headers) as response:
            return response.read()

    @contextmanager
    def stream(
        self, method: str, path: str = "", body: bytes | None = None, headers: Mapping[str, str] | None = None
    ) -> Iterator[StreamedResponse]:
        """Send a request as ``request`` does, and yield the response once its headers have arrived."""
        from urllib3 import Timeout  # noqa: PLC0415 - slow to import

        url = self.url.rstrip("/") + path if path else self.url
        current = {} if self._current_headers is None else self._current_headers()
        with _transport_errors():
            pool = self._pool()
        # The pool is called directly, because the manager would resolve the dots in a path such as /subjects/..
        forwarded = pool.proxy is not None and url.startswith("http:")
        target = url if forwarded else "/" + "".join(url.split("/", 3)[3:])
        with nullcontext() if pool is self._kept else pool:
            with _transport_errors():
                raw = pool.urlopen(
                    method,
                    target,
                    body,
                    {**self._headers, **current, **(headers or {})},
                    retries=False,
                    redirect=False,
                    assert_same_host=False,
                    timeout=Timeout(connect=self._connect_seconds, read=self._read_seconds),
                    preload_content=False,
                )
            with raw:
                yield StreamedResponse(raw)
        self._kept_until = monotonic() + self._keep_alive_seconds

    def close(self) -> None:
        """Close the connection that is kept alive."""
        if self._kept is not None:
            self._kept.close()
            self._kept = None

    def _pool(self) -> "HTTPConnectionPool":
        if monotonic() >= self._kept_until:
            self.close()
        pool = self._kept or self._manager().connection_from_url(self.url)
        if self._keep_alive_seconds:
            self._kept = pool
        return pool

    def _manager(self) -> "PoolManager":
        from urllib3 import PoolManager, ProxyManager  # noqa: PLC0415 - slow to import

        tls: dict[str, Any] = {"ssl_context": self._context}
        if self._context is not None and not self._context.check_hostname:
            tls["assert_hostname"] = False  # Otherwise urllib3 checks the name by itself.
        proxy_url = self._proxy(self.url)
        if proxy_url is None:
            return PoolManager(**tls)
        try:
            proxy = parse_endpoint(proxy_url)
        except ValueError as error:
            raise TransportError(f"the proxy {error}", sent=False, permanent=True) from None
        headers = {} if proxy.authorization is None else {"Proxy-Authorization": proxy.authorization}
        return ProxyManager(proxy.url, proxy_headers=headers, **tls)

    @cached_property
    def _context(self) -> "SSLContext | None":
        if not self.url.startswith("https:"):
            return None
        import ssl  # noqa: PLC0415 - only for https

        return (self._tls or ssl.create_default_context)()


def _check_size(buffer: bytearray) -> None:
    if len(buffer) > BODY_BYTES_MAX:
        raise TransportError(f"the response is larger than {BODY_BYTES_MAX} bytes", permanent=True)


@contextmanager
def _transport_errors() -> Iterator[None]:
    """Turn the exceptions of urllib3 into ``TransportError``."""
    import ssl  # noqa: PLC0415 - urllib3 has imported it

    from urllib3 import exceptions  # noqa: PLC0415 - slow to import

    try:
        yield
    except exceptions.HTTPError as error:
        root = _root_cause(error)
        reason = getattr(root, "strerror", None) or str(root) or type(root).__name__
        by_proxy = isinstance(error, exceptions.ProxyError)
        unsent = by_proxy or isinstance(error, exceptions.ConnectTimeoutError | exceptions.LocationValueError)
        interrupted = isinstance(root, ssl.SSLEOFError | ssl.SSLSyscallError | ssl.SSLZeroReturnError)
        raise TransportError(
            f"the proxy is unavailable: {reason}" if by_proxy else reason,
            sent=not unsent,
            refused=not by_proxy and isinstance(root, ConnectionRefusedError),
            permanent=isinstance(root, ssl.SSLError | exceptions.LocationValueError) and not interrupted,
        ) from error


def _root_cause(error: BaseException) -> BaseException:
    """Return the innermost exception. urllib3 passes some as arguments."""
    inner = error.__cause__ or next((argument for argument in error.args if isinstance(argument, Exception)), None)
    return error if inner is None else _root_cause(inner)
