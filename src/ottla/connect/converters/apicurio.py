"""Apicurio's AvroConverter, if it is configured to write Confluent's wire format."""

import re
from typing import Final

from ottla.connect.api import DataType, Definition, Setting, Type, Values
from ottla.connect.converters.registry_converter import LENGTH_PREFIXED_BYTES, RegistryConverter, SchemaChoice
from ottla.formats.registry_client import RegisteredSchema
from ottla.formats.serializer import Declared
from ottla.formats.types.registered import declare_avro, declare_registered
from ottla.settings.setting import ignored

_PREFIX: Final = "apicurio.registry."
_NATIVE_API: Final = re.compile(r"/apis/registry/v[23]/?$")


class ApicurioAvroConverter(RegistryConverter):
    """Avro through the Confluent-compatible API of a registry. Apicurio's own wire format is not supported."""

    kind = "AVRO"
    settings = Definition(
        URL := Setting(
            f"{_PREFIX}url", Type.STRING, "The registry. `/apis/registry/v2` becomes `/apis/ccompat/v7`.", required=True
        ),
        AS_CONFLUENT := Setting(f"{_PREFIX}as-confluent", Type.BOOLEAN, "It must be true.", default=False),
        Setting(f"{_PREFIX}use-id", Type.STRING, "The id in the records.", default="contentId", choices=("contentId",)),
        Setting(f"{_PREFIX}headers.enabled", Type.BOOLEAN, "Whether it is in a header.", False, choices=("false",)),
        AUTO_REGISTER := Setting(
            f"{_PREFIX}auto-register", Type.BOOLEAN, "Whether new schemas are registered.", default=False
        ),
        FIND_LATEST := Setting(
            f"{_PREFIX}find-latest", Type.BOOLEAN, "Otherwise, whether to write the latest schema.", default=False
        ),
        LENGTH_PREFIXED_BYTES,
        *ignored(f"{_PREFIX}check-period-ms", "the cache is not configurable"),
    )

    def __init__(self, config: Values, *, is_key: bool) -> None:
        if not config[self.AS_CONFLUENT]:
            raise config.error(
                self.AS_CONFLUENT,
                "Apicurio's own wire format is not supported: set it to true, or use Confluent's AvroConverter",
            )
        url = _NATIVE_API.sub("/apis/ccompat/v7", config[self.URL].strip())
        choice = SchemaChoice(register=config[self.AUTO_REGISTER], latest=config[self.FIND_LATEST])
        super().__init__(
            config.others | {"schema.registry.url": url},
            choice,
            is_key=is_key,
            length_prefixed_bytes=config[LENGTH_PREFIXED_BYTES],
        )

    def declare(self, schema: DataType, registered: RegisteredSchema | None) -> Declared:
        return declare_avro(schema) if registered is None else declare_registered(schema, registered)
