"""The limit on wrong passwords. It is pure: the time is an argument. See docs/design/security.md#failed-logins.

Attempts count against the client's address, never against a user alone, so guesses from elsewhere lock no user out. An
attempt counts from its start, so concurrent ones cannot exceed the limit, and a repeated password counts once.
"""

from collections.abc import Collection, Sequence
from ipaddress import IPv4Address, IPv6Address, IPv6Network, ip_address, ip_network
from typing import Final

from msgspec import Struct

WINDOW_SECONDS: Final = 300.0
PER_USER_MAX: Final = 10
"""The wrong passwords that one address may send for one user within the window."""
PER_ADDRESS_MAX: Final = 50
"""Those for all users together."""
REFUSED_MAX: Final = 1000
"""An accepted password passes the limit, so a refusal also reveals that a guess is wrong. After so many refused
guesses within the window, the password passes only on the connections that have already sent it."""
ADDRESSES_MAX: Final = 1000
ACCEPTED_MAX: Final = 10_000
CONNECTIONS_MAX: Final = 8
"""Of one accepted password. A browser opens six."""


class Attempt(Struct, frozen=True, kw_only=True):
    """One request with a password. ``user`` and ``password`` are digests; the latter covers the user's name too."""

    address: str
    connection: object
    user: bytes
    password: bytes


class _Guess(Struct):
    user: bytes
    expires_at: float
    is_in_progress: bool = True


class _Accepted(Struct):
    """The password that Kafka has last accepted for a user at an address."""

    password: bytes
    connections: dict[object, None] = {}
    refused: int = 0
    refused_last: bytes = b""
    refused_until: float = 0.0

    def admits(self, attempt: Attempt, now: float) -> bool:
        if attempt.password != self.password:
            self.connections.pop(attempt.connection, None)  # A proxy sends the requests of many clients on one.
            return False
        return self.refused < REFUSED_MAX or now >= self.refused_until or attempt.connection in self.connections

    def record_refusal(self, attempt: Attempt, now: float) -> None:
        if now >= self.refused_until:
            self.refused, self.refused_until = 0, now + WINDOW_SECONDS
        if attempt.password != self.refused_last:
            self.refused += 1
            self.refused_last = attempt.password


class FailedLogins:
    """The attempts at one service. An admitted attempt stays a failure unless another outcome is recorded."""

    def __init__(self) -> None:
        self._guesses: dict[str, dict[bytes, _Guess]] = {}
        """By address and password, the oldest first."""
        self._accepted: dict[tuple[str, bytes], _Accepted] = {}

    def admit(self, attempt: Attempt, now: float) -> float:
        """Return 0 if the password may be verified, or else the seconds until it may."""
        accepted = self._accepted.get((attempt.address, attempt.user))
        if accepted is not None and accepted.admits(attempt, now):
            return 0.0
        known = self._guesses.get(attempt.address, {})
        guesses = {password: guess for password, guess in known.items() if guess.expires_at > now}
        _put(self._guesses, attempt.address, guesses, ADDRESSES_MAX)
        if attempt.password in guesses:
            return 0.0
        if seconds := _wait_seconds(list(guesses.values()), attempt.user, now):
            if accepted is not None:
                accepted.record_refusal(attempt, now)
            return seconds
        guesses[attempt.password] = _Guess(attempt.user, now + WINDOW_SECONDS)
        return 0.0

    def awaits_outcomes(self, attempt: Attempt, now: float) -> bool:
        """Return True if an attempt is beyond the limit only because of those in progress, which may yet succeed."""
        guesses = [guess for guess in self._guesses.get(attempt.address, {}).values() if guess.expires_at > now]
        failed = [guess for guess in guesses if not guess.is_in_progress]
        return bool(_wait_seconds(guesses, attempt.user, now)) and not _wait_seconds(failed, attempt.user, now)

    def record_end(self, attempt: Attempt) -> None:
        """Call this for each admitted attempt, also if it was cancelled."""
        if (guess := self._guesses.get(attempt.address, {}).get(attempt.password)) is not None:
            guess.is_in_progress = False

    def record_accepted(self, attempt: Attempt) -> None:
        """The other attempts still count, or a user's requests would renew the limit of a guesser at that address."""
        self.record_undecided(attempt)
        key = (attempt.address, attempt.user)
        accepted = self._accepted.get(key)
        if accepted is None or accepted.password != attempt.password:
            accepted = _Accepted(attempt.password)
        _put(accepted.connections, attempt.connection, None, CONNECTIONS_MAX)
        _put(self._accepted, key, accepted, ACCEPTED_MAX)

    def record_rejected(self, attempt: Attempt) -> None:
        """Forget a password that has been changed."""
        key = (attempt.address, attempt.user)
        if key in self._accepted and self._accepted[key].password == attempt.password:
            del self._accepted[key]

    def record_undecided(self, attempt: Attempt) -> None:
        """An outage of the cluster is not a failure of the client."""
        self._guesses.get(attempt.address, {}).pop(attempt.password, None)


def client_address(peer: str, forwarded_for: Sequence[str], trusted_proxies: Collection[str]) -> str:
    """Return the address against which a request counts. An IPv6 client has a whole /64, which counts as one.

    ``forwarded_for`` are the values of ``X-Forwarded-For``. Each proxy appends its own peer, so the last entry that is
    not a trusted proxy is the client; that client may have made up the earlier ones.
    """
    networks = [ip_network(proxy) for proxy in trusted_proxies]
    hops = [hop for header in forwarded_for for hop in header.split(",")]
    address = _address(peer)
    if address is None:
        return peer
    while hops and any(address in network for network in networks) and (hop := _address(hops.pop())) is not None:
        address = hop
    return str(IPv6Network((int(address), 64), strict=False) if address.version == 6 else address)


def _wait_seconds(guesses: Sequence[_Guess], user: bytes, now: float) -> float:
    of_user = [guess for guess in guesses if guess.user == user]
    if len(of_user) >= PER_USER_MAX:
        return of_user[0].expires_at - now
    if len(guesses) >= PER_ADDRESS_MAX:
        return guesses[0].expires_at - now
    return 0.0


def _put[K, V](entries: dict[K, V], key: K, value: V, size_max: int) -> None:
    """Make an entry the most recent one. Beyond the limit, drop the least recent."""
    entries.pop(key, None)
    entries[key] = value
    if len(entries) > size_max:
        del entries[next(iter(entries))]


def _address(text: str) -> IPv4Address | IPv6Address | None:
    """Parse an address, which some proxies write with a port."""
    text = text.strip()
    if text.startswith("["):
        text = text[1:].partition("]")[0]
    elif text.count(":") == 1:
        text = text.partition(":")[0]
    try:
        address = ip_address(text)
    except ValueError:
        return None
    return getattr(address, "ipv4_mapped", None) or address
