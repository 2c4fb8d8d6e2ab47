"""Finds the quotas that let one user's load slow a service for all (docs/design/security.md#quotas-in-the-services).

A service does the work of all users under one login, so they share any quota of that login with each other and with the
service's own topics. Ottla's brokers apply no default to the user of their own services. Elsewhere, an entity for the
service's user has to override the defaults.
"""

import shlex
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from ottla.security.quotas.entities import QuotaEntity, Quotas, matching_entities
from ottla.security.quotas.keys import CLIENT_ID, USER

UNLIMITED: Final = 10**12
"""A quota cannot be switched off for one user, but no client reaches this value."""
ANONYMOUS_USER: Final = "ANONYMOUS"
_PLACEHOLDER: Final = "SERVICE_USER"


class ServiceLogin(Struct, frozen=True, kw_only=True):
    """A service as the brokers see it."""

    user: str | None
    """None if only the brokers know the name, which they derive from a token or a certificate."""
    own_client_id: str
    """That of the clients for the service's own topics."""
    is_exempt: bool = False
    """True if the brokers apply no default quota to the user."""


def interference(quotas: Quotas, login: ServiceLogin) -> list[str]:
    """Return a warning with its remedy for each such quota. An unknown user is taken to be one without limits."""
    if login.user is not None:
        return _interference(quotas, login.user, login)
    unlimited = {dict(entity.parts).get(USER) for entity, values in quotas.items() if UNLIMITED in values.values()}
    candidates = [_PLACEHOLDER, *sorted(filter(None, unlimited))]
    return min((_interference(quotas, user, login) for user in candidates), key=len)


def _interference(quotas: Quotas, user: str, login: ServiceLogin) -> list[str]:
    limits = _limiting_entities(quotas, user, login)
    # Without a login, the user is that of all clients: an entity for it would lift their quotas too.
    inherited = [key for key, names in limits.items() if names.get(USER) is None and user != ANONYMOUS_USER]
    shared = [key for key, names in limits.items() if CLIENT_ID not in names and key not in inherited]
    options = f"--user {shlex.quote(user)}"
    warnings = []
    if inherited:
        reason = f"a quota for all users limits the service's own user {user}, so one user's load slows it for all"
        warnings.append(_with_remedy(reason, options, inherited))
    if shared:
        reason = f"the service's own topics share the quota of user {user} with the other clients of that user"
        warnings.append(_with_remedy(reason, f"{options} --client-id {shlex.quote(login.own_client_id)}", shared))
    return warnings


def _limiting_entities(quotas: Quotas, user: str, login: ServiceLogin) -> dict[str, Mapping[str, str | None]]:
    """Return for each key that limits the service's own clients the names of the entity that sets it."""
    deciding: dict[str, QuotaEntity] = {}
    for entity in matching_entities(user=user, client_id=login.own_client_id, with_defaults=not login.is_exempt):
        for key in quotas.get(entity, {}):
            deciding.setdefault(key, entity)
    return {key: dict(entity.parts) for key, entity in sorted(deciding.items()) if quotas[entity][key] < UNLIMITED}


def _with_remedy(reason: str, options: str, keys: list[str]) -> str:
    values = " ".join(f"{key}={UNLIMITED}" for key in keys)
    return f"{reason}: run `ottla quota set {options} {values}`"
