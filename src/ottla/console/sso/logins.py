"""Logins in progress. None is stored, so requests without credentials can neither fill the memory nor displace one.

The ``state`` of a login has its deadline, and is signed together with the key of the browser that has begun it. The
nonce and the PKCE verifier are derived from it. The provider ensures that a code is redeemed only once.
"""

import hmac
from typing import Final

from msgspec import Struct

LOGIN_SECONDS: Final = 1800
"""How long a user may take at the provider."""


class Login(Struct, frozen=True, kw_only=True):
    """The values that tie the provider's response to one request. ``verifier`` is never sent to the browser."""

    state: str
    nonce: str
    verifier: str


class PendingLogins:
    """Only the process that has begun a login can finish it, because ``secret`` is random."""

    def __init__(self, secret: bytes) -> None:
        self._secret = secret

    def begin(self, browser_key: str, random: str, now: float) -> Login:
        return self._login(browser_key, f"{int(now) + LOGIN_SECONDS}.{random}")

    def find(self, browser_key: str, state: str, now: float) -> Login | None:
        """Return the login of a state; None if it has expired, or if this browser has not begun it here."""
        signed = state.rpartition(".")[0]
        login = self._login(browser_key, signed)
        if not hmac.compare_digest(login.state.encode(), state.encode()):
            return None
        return login if now < int(signed.partition(".")[0]) else None

    def _login(self, browser_key: str, signed: str) -> Login:
        def derived(purpose: str) -> str:
            return hmac.digest(self._secret, f"{purpose} {browser_key} {signed}".encode(), "sha256").hex()

        return Login(state=f"{signed}.{derived('state')}", nonce=derived("nonce"), verifier=derived("verifier"))
