"""Debezium's BinaryDataConverter, for an outbox whose payloads are serialized already."""

from typing import Any, Final

from ottla.connect.api import ConfigError, DataType, Definition, Setting, Type, Values
from ottla.connect.converters.construction import ConverterConfig
from ottla.connect.converters.primitives import ByteArrayConverter
from ottla.settings.setting import family

_DELEGATE: Final = "delegate.converter.type"


class BinaryDataConverter(ByteArrayConverter):
    """Bytes as they are. Other values, such as heartbeats, go to another converter."""

    settings = Definition(
        DELEGATE := Setting(_DELEGATE, Type.CLASS, "The class of the other converter."),
        DELEGATE_FAMILY := family(f"{_DELEGATE}.*", "Its settings."),
    )

    def __init__(self, config: Values, *, is_key: bool) -> None:
        self._delegate = None
        if (class_name := config[self.DELEGATE]) is not None:
            if any(key.startswith(_DELEGATE) for key in config[self.DELEGATE_FAMILY]):
                raise ConfigError(_DELEGATE, "the delegate cannot have a delegate")
            given = {f"{_DELEGATE}.{key}": value for key, value in config[self.DELEGATE_FAMILY].items()}
            delegate = ConverterConfig(given | {_DELEGATE: class_name}, _DELEGATE, is_key=is_key)
            self._delegate = delegate.converter()
            config.warnings += delegate.warnings

    def to_bytes(self, topic: str, value: Any, schema: DataType | None) -> bytes | None:
        if self._delegate is None or value is None or isinstance(value, bytes):
            return super().to_bytes(topic, value, schema)
        return self._delegate.to_bytes(topic, value, schema)
