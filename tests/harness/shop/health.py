"""`ottla cluster health`, as an operator reads it."""

import json
import re
import time
from collections.abc import Callable

from harness.shop.logins import Login

PAUSE_SECONDS = 1.0
PATIENCE_SECONDS = 400.0
"""A backup is overdue after two minutes, and the machine may be several times slower than usual."""
INCOMPLETE = r"^the command failed|: not checked"


class Health:
    """`check_alive` raises an error if waiting has become pointless."""

    def __init__(self, admin: Login, check_alive: Callable[[], None]) -> None:
        self._admin = admin
        self._check_alive = check_alive

    def findings(self) -> list[str]:
        """Return the problems and the warnings, each as `CHECK: FINDING`."""
        done = self._admin.attempt("cluster", "health", "-o", "json")
        if not done.stdout:
            return [f"the command failed: {done.stderr}"]
        checks = json.loads(done.stdout)["checks"]
        return [f"{check['check']}: {check['finding']}" for check in checks if check["severity"] != "ok"]

    def wait_until_named(self, pattern: str) -> str:
        """Return the first finding that matches."""
        findings = self._wait(lambda found: bool(_matching(found, pattern)), f"does not name {pattern}")
        return _matching(findings, pattern)[0]

    def check_named(self, pattern: str) -> None:
        """Fail unless the next complete check names it."""
        findings = self._wait(
            lambda found: bool(_matching(found, pattern)) or not _matching(found, INCOMPLETE), "is incomplete"
        )
        assert _matching(findings, pattern), f"health no longer names {pattern}: {findings}"

    def wait_until_clean(self) -> None:
        self._wait(lambda found: not found, "is not clean")

    def _wait(self, is_expected: Callable[[list[str]], bool], complaint: str) -> list[str]:
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not is_expected(findings := self.findings()):
            self._check_alive()
            assert time.monotonic() < deadline, f"health {complaint}: {findings}"
            time.sleep(PAUSE_SECONDS)
        return findings


def _matching(findings: list[str], pattern: str) -> list[str]:
    return [text for text in findings if re.search(pattern, text)]
