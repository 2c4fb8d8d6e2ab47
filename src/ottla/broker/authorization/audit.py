"""The audit log, ``ottla.audit``: one event for each denial and each change, and at level DEBUG for each access."""

import logging
from typing import Final

from ottla.broker.server.request_context import RequestContext
from ottla.runtime.logging import get_logger, log_info_events
from ottla.security.acls.authorizer import Verdict
from ottla.security.acls.model import AclBinding, Operation, Resource
from ottla.security.audit import INQUIRY_CLIENT_ID, LOGGER, quoted
from ottla.wire.apis import ApiKey

CHANGES: Final = frozenset(
    (Operation.CREATE, Operation.DELETE, Operation.ALTER, Operation.ALTER_CONFIGS, Operation.CREATE_TOKENS)
)

log = get_logger(LOGGER)
_logger = logging.getLogger(LOGGER)


def enable() -> None:
    """Log changes even if the node logs only warnings."""
    log_info_events(LOGGER)


def allowed(context: RequestContext, operation: Operation, resource: Resource, verdict: Verdict) -> None:
    if operation in CHANGES:
        log.info("access allowed", **_keys(context, operation=operation.title, resource=resource, rule=verdict.rule))
    elif _logger.isEnabledFor(logging.DEBUG):
        log.debug("access allowed", **_keys(context, operation=operation.title, resource=resource, rule=verdict.rule))


def denied(context: RequestContext, operation: Operation, resource: Resource, verdict: Verdict, hint: str) -> None:
    keys = _keys(context, operation=operation.title, resource=resource, rule=verdict.rule, hint=hint)
    log.warning("access denied", **keys)


def is_inquiry(context: RequestContext, operation: Operation) -> bool:
    """Return True if a service asks what its user may see, mostly to filter a list. It logs its own refusals."""
    return operation is Operation.DESCRIBE and context.client_id == INQUIRY_CLIENT_ID


def not_visible(context: RequestContext, resource: Resource, verdict: Verdict) -> None:
    # Any client can choose the services' id, so this event is logged by default too.
    log.info("not visible", **_keys(context, resource=resource, rule=verdict.rule))


def denied_before_loading(context: RequestContext, hint: str) -> None:
    log.warning("access denied", **_keys(context, rule="the ACLs are not loaded yet", hint=hint))


def acl_created(context: RequestContext, acl: AclBinding, warning: str | None) -> None:
    emit = log.warning if warning else log.info
    emit("ACL created", **_keys(context, acl=acl, hint=warning))


def acl_deleted(context: RequestContext, acl: AclBinding) -> None:
    log.info("ACL deleted", **_keys(context, acl=acl))


def credential_changed(context: RequestContext, user: str, mechanism: str, *, is_deleted: bool) -> None:
    log.info(f"credential {'deleted' if is_deleted else 'set'}", **_keys(context, user=user, mechanism=mechanism))


def _keys(context: RequestContext, **details: object) -> dict[str, str]:
    keys = {
        "principal": context.principal,
        "host": context.client_address[0],
        "client_id": context.client_id,
        "api": ApiKey(context.header.api_key).name.title().replace("_", ""),
        **details,
    }
    return quoted(keys)
