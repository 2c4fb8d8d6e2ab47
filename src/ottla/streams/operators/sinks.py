"""Operators that write topics: they serialize records and hand them to the task as ``Output``."""

from collections.abc import Callable
from typing import Any

from ottla.formats.framing import Part
from ottla.formats.serdes import BYTES, Serde
from ottla.records.columns import indexes_by_value
from ottla.streams.batch import Batch, Output, drop_schema_headers, partition_keys
from ottla.streams.operators.context import Context, Forward, Operator
from ottla.streams.operators.hints import OutputTypeCheck
from ottla.streams.registry_formats import output_serde
from ottla.streams.topology import TOPIC_NAME


class TopicWriter(Operator):
    """Writes one topic."""

    def __init__(self, topic: str, key: Serde, value: Serde, context: Context, _: Forward) -> None:
        self._topic = topic
        self._key = key
        self._value = value
        self._context = context
        self._types = OutputTypeCheck(value)

    def process(self, batch: Batch) -> None:
        self._types.observe(batch.values, self._topic)
        self._context.outputs.append(serialized(self._context, batch, self._topic, self._key, self._value))


class TopicRouter(Operator):
    """Writes each record to the topic that a function of its value names."""

    def __init__(self, choose: Callable[[Any], str], key: Serde, value: Serde, context: Context, _: Forward) -> None:
        self._choose = choose
        self._key = key
        self._value = value
        self._context = context
        self._types = OutputTypeCheck(value)

    def process(self, batch: Batch) -> None:
        context = self._context
        batch, topics = context.apply(self._topic_of, batch, batch.values)
        for topic, chosen in indexes_by_value(topics).items():
            key, value = output_serde(self._key, topic, "key"), output_serde(self._value, topic, "value")
            records = batch.chosen(chosen)
            self._types.observe(records.values, topic)
            context.outputs.append(serialized(context, records, topic, key, value))

    def _topic_of(self, value: Any) -> str:
        topic: object = self._choose(value)
        if not isinstance(topic, str) or not TOPIC_NAME.fullmatch(topic):
            raise ValueError(f"{topic!r} is not a valid topic name")
        return topic


def serialized(context: Context, batch: Batch, topic: str, key: Serde, value: Serde) -> Output:
    """Return the records that can be serialized; the others go to the error policy."""
    batch, keys = context.serialize(key, batch, batch.keys, f"a key for topic {topic!r}")
    batch, values = context.serialize(value, batch.with_keys(keys), batch.values, f"a value for topic {topic!r}")
    # A header that names a registered schema describes the bytes of the input. Only ``bytes`` can still be those.
    serdes: dict[Part, Serde] = {"key": key, "value": value}
    headers = drop_schema_headers([part for part, serde in serdes.items() if serde is not BYTES], batch.headers)
    return Output(topic, batch.keys, values, batch.timestamps, headers, partition_keys(key, batch.keys))
