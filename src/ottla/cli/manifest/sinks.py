"""The warnings about declared sinks that would get no records, or could not read them."""

from collections.abc import Collection, Iterable, Iterator
from typing import TYPE_CHECKING, Final

from ottla.cli.manifest.difference import is_sink, named_topics, sink_topics
from ottla.cli.manifest.model import Manifest, Settings

if TYPE_CHECKING:
    from ottla.sql.plan.relation import Relation

_CONVERTERS: Final = {
    "AVRO": "AvroConverter",
    "JSON_SR": "JsonSchemaConverter",
    "PROTOBUF": "ProtobufConverter",
    "JSON": "JsonConverter",
}
"""By SQL's format. Each reads no other one. Of any other converter nothing is assumed."""


def missing_topics(declared: Manifest, topics: Collection[str]) -> Iterator[str]:
    """Yield a warning for each topic of a sink that nothing creates. ``topics`` are those of the cluster and of SQL."""
    for name, config in declared.connectors.items():
        for topic in sink_topics(config):
            is_written = any(_may_write(other, topic) for other in declared.connectors.values())
            if not (is_written or topic in topics or topic in declared.topics):
                yield f"connector {name} reads topic {topic}, which does not exist, and nothing in the file creates it"


def unreadable_results(declared: Manifest, results: "Iterable[Relation]", changed: Collection[str]) -> Iterator[str]:
    """Yield a warning for each converter that does not fit the format of a query's topic.

    The worker's default converters are unknown. Unless a connector is ``changed``, its state shows if they fit.
    """
    for relation in results:
        formats = {"key": relation.key_format.name} if relation.key_columns else {}
        if relation.value_format.name != "KAFKA":  # Such a value may be in any format.
            formats["value"] = relation.value_format.name
        for name, config in declared.connectors.items():
            for part, written in formats.items() if relation.topic in sink_topics(config) else ():
                key = f"{part}.converter"
                records = f"the {part}s of {relation.topic}, which have the format {written}"
                remedy = f"set {_fitting_settings(key, written)}"
                if key not in config and name in changed:
                    yield f"connector {name} has no {key}, and Connect's default cannot read {records}: {remedy}"
                elif key in config and not _may_read(config, key, written):
                    yield f"the {key} of connector {name} cannot read {records}: {remedy}"


def _may_write(config: Settings, topic: str) -> bool:
    if is_sink(config):
        return topic == config.get("errors.deadletterqueue.topic.name")
    named, prefix = named_topics(config), config.get("topic.prefix")
    if topic in named or config.get("transforms") or "mirror" in config["connector.class"].lower():
        return True
    return not named if prefix is None else topic.startswith(prefix)


def _may_read(config: Settings, key: str, written: str) -> bool:
    converter = config[key].strip().rpartition(".")[2]
    if converter not in _CONVERTERS.values():
        return True
    if converter != _CONVERTERS.get(written):
        return False
    has_envelope = config.get(f"{key}.schemas.enable", "true").strip().lower() == "true"
    return written != "JSON" or not has_envelope or f"{key}.schema.content" in config


def _fitting_settings(key: str, written: str) -> str:
    if written not in _CONVERTERS:
        return f"{key} to that of the column's type, such as StringConverter"
    plain = f" and {key}.schemas.enable=false" if written == "JSON" else ""
    return f"{key}={_CONVERTERS[written]}{plain}"
