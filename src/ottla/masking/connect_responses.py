"""The responses of Connect's REST API without secrets. Apache Kafka masks neither configurations nor traces."""

from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final

from ottla.masking.messages import Secrets
from ottla.masking.settings import masked_settings

_CLASS_SETTINGS: Final = frozenset(("connector.class", "task.class"))
"""Every configuration of a connector or a task has one of them."""


def masked_response(response: Any, config: Mapping[str, Any], declared: Collection[str] = ()) -> Any:
    """Return a response about one connector with its configurations and traces masked.

    ``config`` is the connector's configuration, and ``declared`` are the names of its settings of type PASSWORD.
    """
    secrets = Secrets(_texts(config), declared)

    def masked(value: Any, field: str) -> Any:
        match value:
            case str() if field == "trace":
                return secrets.mask(value)
            case list():
                return [masked(item, field) for item in value]
            case dict() if field == "config" or not _CLASS_SETTINGS.isdisjoint(value):
                # A connector may pass a secret to its tasks under another name.
                shown = masked_settings(_texts(value), declared)
                return value | {name: text if name in config else secrets.mask(text) for name, text in shown.items()}
            case dict():
                return {name: masked(item, name) for name, item in value.items()}
            case _:
                return value

    return masked(response, "")


def password_settings(definitions: Iterable[Mapping[str, Any]]) -> list[str]:
    """Return the names of type PASSWORD in the response to ``GET /connector-plugins/CLASS/config``."""
    return [definition["name"] for definition in definitions if definition.get("type") == "PASSWORD"]


def _texts(settings: Mapping[str, Any]) -> dict[str, str]:
    return {name: value for name, value in settings.items() if isinstance(value, str)}
