"""The services' events in the audit log: one for each refusal and each change, with the user of the request.

A broker cannot write them. It sees the service's own principal, and nothing of a refusal.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Final

from ottla.runtime.logging import get_logger
from ottla.security.acls.model import Operation, Resource
from ottla.security.audit import LOGGER, quoted

log = get_logger(LOGGER)


class Change:
    """A change in progress. It fails with an exception, or when ``has_failed`` is set."""

    def __init__(self) -> None:
        self.has_failed = False


class AuditTrail:
    """The events of one request. Each has ``keys``: the principal, its host, the service and the request.

    Without keys, as in a service without authentication, nothing is logged.
    """

    def __init__(self, **keys: object) -> None:
        self._keys = keys
        self._details: dict[str, object] = {}
        self._permissions: dict[str, None] = {}
        """Those that were used since the last change, in their order."""
        self._denials = 0

    def describe(self, **details: object) -> None:
        """Add keys to the further events, such as a name from the request's body. They must hold no secret."""
        if self._keys:
            self._details |= details

    def allowed(self, operation: Operation, resources: Iterable[Resource]) -> None:
        """Note permissions for the event of the change that uses them."""
        if self._keys:
            self._permissions |= dict.fromkeys(f"{operation.title} on {resource}" for resource in resources)

    def denied(self, operation: Operation, resource: Resource) -> None:
        self._deny(operation=operation.title, resource=resource)

    def refused(self, reason: str) -> None:
        """Log a refusal, unless the request's missing permission is logged already."""
        if not self._denials:
            self._deny(reason=reason)

    def not_authenticated(self, reason: str) -> None:
        if self._keys:
            log.warning("authentication failed", **self._event(reason=reason))

    def logged_in(self) -> None:
        log.info("session started", **self._event())

    def logged_out(self) -> None:
        log.info("session ended", **self._event())

    @contextmanager
    def change(self) -> Iterator[Change]:
        """Log the outcome of the block, unless it is refused. A change that has failed may have been made in part."""
        change, denials = Change(), self._denials
        try:
            yield change
        except BaseException:
            change.has_failed = True
            raise
        finally:
            was_refused = change.has_failed and self._denials > denials
            if self._keys and not was_refused:
                event = "change failed" if change.has_failed else "change made"
                log.info(event, **self._event(permissions=", ".join(self._permissions)))
            self._permissions.clear()

    def _deny(self, **keys: object) -> None:
        if self._keys:
            self._denials += 1
            log.warning("access denied", **self._event(**keys))

    def _event(self, **keys: object) -> dict[str, str]:
        return quoted(self._keys | self._details | keys)


NO_AUDIT: Final = AuditTrail()
