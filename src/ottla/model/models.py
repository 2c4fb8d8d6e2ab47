"""JSON of values that are or contain pydantic's models. Pydantic is never imported: a model brings its own methods."""

from collections.abc import Callable
from typing import Any, Final

import msgspec


def is_model(kind: Any) -> bool:
    """Return True for a class of pydantic's, which need not be installed."""
    return isinstance(kind, type) and hasattr(kind, "model_validate") and hasattr(kind, "model_fields")


def json_decoder_of(kind: Any) -> Callable[[bytes], Any]:
    """Return the function that decodes JSON as a type. Raises ``TypeError`` for a type that msgspec refuses."""
    return msgspec.json.Decoder(kind, dec_hook=_read_model).decode


def _read_model(kind: Any, value: Any) -> Any:
    if not is_model(kind):
        return value  # msgspec then reports the type that it expected.
    # In strict mode a model takes a date as text only from JSON.
    return kind.model_validate_json(msgspec.json.encode(value))


def _write_model(value: Any) -> msgspec.Raw:
    if not is_model(type(value)):
        raise TypeError(f"Encoding objects of type {type(value).__name__} is unsupported")
    return msgspec.Raw(value.model_dump_json(by_alias=True, round_trip=True, warnings=False))


json_encode: Final = msgspec.json.Encoder(enc_hook=_write_model).encode
