"""The built-in transforms and predicates, by the names of their Java classes."""

from typing import Final

from ottla.connect.api.stages import Predicate, Transform
from ottla.connect.transforms.functions import PluginsAndFunctions

_APACHE: Final = "org.apache.kafka.connect.transforms"
_DEBEZIUM: Final = "io.debezium.transforms"
_CONFLUENT: Final = "io.confluent.connect.transforms"
_ICEBERG: Final = "org.apache.iceberg.connect.transforms"
_COMMUNITY: Final = "com.github.jcustenborder.kafka.connect.transform.common"


def _classes(package: str, module: str, *names: str) -> dict[str, str]:
    """Return the rows for classes of one module. A name that ends with ``$`` has a variant for keys and for values."""
    rows: dict[str, str] = {}
    for name in names:
        target = f"{__name__}.{module}:{name.removesuffix('$')}"
        variants = {"Key": ".Key", "Value": ""} if name.endswith("$") else {"": ""}
        rows |= {f"{package}.{name}{variant}": target + nested for variant, nested in variants.items()}
    return rows


TRANSFORMS: Final = PluginsAndFunctions[Transform](
    "transform",
    _classes(_APACHE, "casts", "Cast$", "TimestampConverter$")
    | _classes(_APACHE, "fields", "InsertField$", "MaskField$", "ReplaceField$", "ValueToKey")
    | _classes(_APACHE, "headers", "DropHeaders", "HeaderFrom$", "InsertHeader")
    | _classes(_APACHE, "routers", "Filter", "RegexRouter", "TimestampRouter")
    | _classes(_APACHE, "structure", "ExtractField$", "Flatten$", "HoistField$", "SetSchemaMetadata$")
    | _classes(_DEBEZIUM, "debezium.new_state", "ExtractNewRecordState", "UnwrapFromEnvelope")
    | _classes(_DEBEZIUM, "debezium.headers", "ExtractChangedRecordState", "HeaderToValue")
    | _classes(_DEBEZIUM, "debezium.logical_topics", "ByLogicalTableRouter", "ToLogicalTopicRouter")
    | _classes(_DEBEZIUM, "debezium.time_zones", "TimezoneConverter")
    | _classes(f"{_DEBEZIUM}.outbox", "debezium.outbox", "EventRouter")
    | _classes(f"{_DEBEZIUM}.partitions", "debezium.partitions", "PartitionRouting")
    | _classes(
        _CONFLUENT, "confluent", "Drop$", "ExtractTopic$", "Filter$", "MessageTimestampRouter", "TombstoneHandler"
    )
    | {f"{_CONFLUENT}.ExtractTopic$Header": f"{__name__}.confluent:ExtractTopicFromHeader"}
    | _classes(_ICEBERG, "iceberg", "DebeziumTransform")
    | _classes(_COMMUNITY, "community", "ChangeCase$", "ChangeTopicCase", "ToJSON$"),
    {
        f"{_CONFLUENT}.DropHeaders": f"{_APACHE}.DropHeaders",
        "io.tabular.iceberg.connect.transforms.DebeziumTransform": f"{_ICEBERG}.DebeziumTransform",
    },
)
PREDICATES: Final = PluginsAndFunctions[Predicate](
    "predicate",
    _classes(f"{_APACHE}.predicates", "predicates", "HasHeaderKey", "RecordIsTombstone", "TopicNameMatches"),
)
