"""The records of Connect's topics as the console and PRINT may show them.

A topic may have any name, and a mirror or a backup of it has the same secrets, so its records are recognized by their
own form: connector and task configurations, the session key with which Kafka Connect's workers sign requests, and
statuses, whose traces Kafka Connect does not mask.
"""

from typing import Any, Final

import msgspec

from ottla.masking.messages import without_credentials
from ottla.masking.names import HIDDEN
from ottla.masking.settings import masked_settings

DECLARED_FIELD: Final = "ottla.passwords"
"""The field of a connector's record that lists the settings which only their type shows to be secret."""
_SECRET_FIELDS: Final = {
    b"connector-": "properties",
    b"task-": "properties",
    b"session-key": "key",
    b"status-connector-": "trace",
    b"status-task-": "trace",
}
"""For the beginning of a record's key, the field of its value that can hold secrets."""
_KEYS: Final = tuple(_SECRET_FIELDS)


def masked_record(key: bytes | None, value: bytes | None) -> bytes | None:
    """Return the value of a record without Connect's secrets. Any other value is returned unchanged."""
    if key is None or value is None or not key.startswith(_KEYS):
        return value
    field = next(field for prefix, field in _SECRET_FIELDS.items() if key.startswith(prefix))
    if f'"{field}"'.encode() not in value:
        return value
    try:
        document = msgspec.json.decode(value)
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        # It looks like a configuration, and the secrets cannot be told from the rest.
        return HIDDEN.encode()
    # Old workers could write their records with JsonConverter's schema envelope.
    record = document.get("payload", document) if isinstance(document, dict) else None
    if not isinstance(record, dict) or field not in record:
        return value
    shown = _masked_field(record, field)
    if shown == record[field]:
        return value
    record[field] = shown
    return msgspec.json.encode(document)


def _masked_field(record: dict[str, Any], field: str) -> Any:
    match field, record[field]:
        case "key", _:
            return HIDDEN
        case "trace", str(trace):
            return without_credentials(trace)
        case "properties", dict(properties):
            declared = record.get(DECLARED_FIELD)
            texts = {name: str(value) for name, value in properties.items() if value is not None}
            shown = masked_settings(texts, declared if isinstance(declared, list) else ())
            return properties | {name: text for name, text in shown.items() if text != texts[name]}
        case _:
            return record[field]
