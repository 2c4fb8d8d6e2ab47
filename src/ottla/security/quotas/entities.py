"""The entities that have quotas: their validation, their order of precedence, and filters for them."""

import math
from collections.abc import Iterable, Iterator, Mapping
from enum import IntEnum
from typing import Final, NamedTuple

from ottla.security.quotas.keys import (
    CLIENT_ID,
    CLIENT_KEYS,
    CONNECTION_CREATION_RATE,
    CONSUMER_BYTE_RATE,
    IP,
    PRODUCER_BYTE_RATE,
    USER,
)
from ottla.wire.errors import ErrorCode, KafkaError

_INTEGER_KEYS: Final = {
    PRODUCER_BYTE_RATE: ("a LONG", 2**63 - 1),
    CONSUMER_BYTE_RATE: ("a LONG", 2**63 - 1),
    CONNECTION_CREATION_RATE: ("an INT", 2**31 - 1),
}
_FRACTION_MAX: Final = 1e-6


class QuotaEntity(NamedTuple):
    """(entity type, name or ``None`` for the default) pairs, sorted by type."""

    parts: tuple[tuple[str, str | None], ...]

    @classmethod
    def of(cls, names: Mapping[str, str | None]) -> "QuotaEntity":
        return cls(tuple((entity_type, names[entity_type]) for entity_type in sorted(names)))


type Quotas = Mapping[QuotaEntity, Mapping[str, float]]


class Limit(NamedTuple):
    """A quota value. All clients with the same ``scope`` share it; a default gives each name a scope of its own."""

    value: float
    scope: tuple[str | None, str | None]


def find_limit(quotas: Quotas, key: str, *, user: str, client_id: str, service_user: str | None = None) -> Limit | None:
    """Return the quota of the most specific entity that has ``key``. No default applies to the ``service_user``."""
    for entity in matching_entities(user=user, client_id=client_id, with_defaults=user != service_user):
        values = quotas.get(entity)
        if values is not None and key in values:
            types = dict(entity.parts)
            return Limit(values[key], (user if USER in types else None, client_id if CLIENT_ID in types else None))
    return None


def matching_entities(*, user: str, client_id: str, with_defaults: bool = True) -> Iterator[QuotaEntity]:
    """Yield the entities of a client, the most specific one first. Any user entity precedes all client-id ones.

    Without ``with_defaults``, yield only those that name the user or the client id.
    """
    for user_part in (((USER, user),), ((USER, None),), ()):
        for client_part in (((CLIENT_ID, client_id),), ((CLIENT_ID, None),), ()):
            parts = client_part + user_part
            if parts and (with_defaults or any(name is not None for _, name in parts)):
                yield QuotaEntity(parts)


def user_of(principal: str) -> str:
    """Return the name by which quotas know a principal. Its type does not count."""
    return principal.partition(":")[2]


def check_entity(entity: QuotaEntity) -> None:
    """Raise INVALID_REQUEST unless the entity is a user, a client id, both, or an IP address."""
    if not entity.parts:
        raise _invalid("Invalid empty client quota entity")
    for entity_type, name in entity.parts:
        if entity_type not in (USER, CLIENT_ID, IP):
            raise _invalid(f"Unhandled client quota entity type: {entity_type}")
        if name == "":
            raise _invalid(f"Empty {entity_type} not supported")
    if len(entity.parts) > 1 and IP in dict(entity.parts):
        raise _invalid("Invalid quota entity combination, IP entity should not be combined with User or ClientId")


def check_value(entity: QuotaEntity, key: str, value: float) -> None:
    """Raise INVALID_REQUEST unless the entity can have this quota."""
    if key not in ((CONNECTION_CREATION_RATE,) if IP in dict(entity.parts) else CLIENT_KEYS):
        raise _invalid(f"Invalid configuration key {key}")
    if not math.isfinite(value):
        raise _invalid(f"Quota {key} must be a finite number")
    if value <= 0:
        raise _invalid(f"Quota {key} must be greater than 0")
    if key in _INTEGER_KEYS:
        type_name, maximum = _INTEGER_KEYS[key]
        if value > float(maximum):
            raise _invalid(f"Proposed value for {key} is too large for {type_name}.")
        if math.fmod(value, 1) > _FRACTION_MAX:
            raise _invalid(f"{key} cannot be a fractional value.")


class MatchType(IntEnum):
    EXACT = 0
    DEFAULT = 1
    ANY = 2


class Component(NamedTuple):
    """The condition of a filter for one entity type."""

    entity_type: str
    match_type: int
    name: str | None = None


def select(entities: Iterable[QuotaEntity], components: Iterable[Component], *, strict: bool) -> list[QuotaEntity]:
    """Return the entities that meet all conditions; if ``strict``, only those without other entity types.

    Raises ``KafkaError`` for a filter that is not valid.
    """
    by_type: dict[str, Component] = {}
    for component in components:
        if component.entity_type in by_type:
            raise _invalid(f"Entity type {component.entity_type} cannot appear more than once in the filter.")
        _check_component(component)
        by_type[component.entity_type] = component
    if IP in by_type and len(by_type) > 1:
        raise _invalid(
            "Invalid entity filter component combination. IP filter component should not be used with user or "
            "clientId filter component."
        )

    def matches(names: Mapping[str, str | None]) -> bool:
        return (not strict or len(names) == len(by_type)) and all(
            entity_type in names and (match_type == MatchType.ANY or names[entity_type] == name)
            for entity_type, match_type, name in by_type.values()
        )

    return [entity for entity in entities if matches(dict(entity.parts))]


def _check_component(component: Component) -> None:
    entity_type, match_type, name = component
    if not entity_type:
        raise _invalid("Invalid empty entity type.")
    if entity_type not in (USER, CLIENT_ID, IP):
        raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, f"Unsupported entity type {entity_type}")
    if match_type not in tuple(MatchType):
        raise _invalid(f"Unknown match type {match_type}")
    if match_type == MatchType.EXACT and name is None:
        raise _invalid("Request specified MATCH_TYPE_EXACT, but set match string to null.")
    if match_type != MatchType.EXACT and name is not None:
        constant = "MATCH_TYPE_DEFAULT" if match_type == MatchType.DEFAULT else "MATCH_TYPE_SPECIFIED"
        raise _invalid(f"Request specified {constant}, but also specified a match string.")


def _invalid(message: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_REQUEST, message)
