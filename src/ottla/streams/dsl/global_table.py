"""Global tables, like Kafka Streams' GlobalKTable: every process has all rows."""

from functools import partial
from typing import Any

from ottla.formats.serdes import serde_of
from ottla.streams.dsl.flow import key_value_store
from ottla.streams.operators.tables import Materialize, View, store_view
from ottla.streams.registry_formats import input_serde
from ottla.streams.topology import Source, SubTopology, Topology, check_name
from ottla.streams.values.stored import stored_as_read


class GlobalTable[K, V]:
    """The latest value per key of all partitions of a topic. Streams join it by any key, without co-partitioning."""

    def __init__(self, topology: Topology, topic: str, key: Any, value: Any, name: str) -> None:
        check_name(topic, "a topic")
        key, value = input_serde(serde_of(key), topic, "key"), input_serde(serde_of(value), topic, "value")
        self.topology = topology
        self.store = store = key_value_store(topology, name, key, value)
        self.view = View(stores=(), lookup=lambda context: context.global_stores[name].find)
        """It declares no store: no task owns this one, and reading it requires no co-partitioning."""
        source = Source(label="source", topics=(topic,), key=key, value=value, is_table=True)
        build = partial(Materialize, store, store_view(store), value=stored_as_read(value))
        source.then("materialize", build, writes=[store])
        number = -1 - len(topology.global_parts)
        topology.global_parts.append(SubTopology(number=number, sources=(source,), stores=(store,)))
