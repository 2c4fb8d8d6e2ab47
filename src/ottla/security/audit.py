"""The format of the audit log, which brokers and services share."""

import json
from collections.abc import Mapping
from typing import Final

LOGGER: Final = "ottla.audit"
VALUE_LENGTH_MAX: Final = 1000
INQUIRY_CLIENT_ID: Final = "ottla-service-user"
"""That of a service which logs in as its user, to ask the broker what the user may do."""


def quoted(keys: Mapping[str, object]) -> dict[str, str]:
    """Return the keys of an event, without the empty ones.

    Values are written as JSON strings, because clients choose most of them and must not be able to forge an event.
    """
    return {key: json.dumps(str(value)[:VALUE_LENGTH_MAX]) for key, value in keys.items() if value}
