"""What streams, tables and their grouped forms have in common: a node of a topology, and the serdes of its records."""

import reprlib
from annotationlib import Format
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import is_dataclass
from decimal import Decimal
from functools import partial
from inspect import iscoroutinefunction, isfunction, signature
from types import UnionType
from typing import TYPE_CHECKING, Any, ClassVar, Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.formats.serdes import BYTES, JSON, LONG, Serde, is_json, serde_of
from ottla.streams.batch import Batch
from ottla.streams.errors import TopologyError
from ottla.streams.operators.context import Operator
from ottla.streams.operators.hints import checked_extractor
from ottla.streams.operators.sinks import TopicWriter
from ottla.streams.operators.stateless import transform
from ottla.streams.registry_formats import input_serde
from ottla.streams.stores import StoreSpec
from ottla.streams.stores.history import HistorySpec, VersionsSpec
from ottla.streams.topology import Node, Sink, Source, Topology
from ottla.streams.values.stored import repartition_key, stored, stored_as_read, written_as_read

_KEEPING_VALUES: Final = ("filter", "select_key", "drop null keys")
"""The labels of the steps that pass values on as they are."""
COUNTS: Final = replace(LONG)
"""The format of the results of ``count``. It equals ``LONG``; its identity tells that the user has not chosen it."""
type Kind[V] = type[V] | Serde[V] | UnionType | None
"""A ``key=`` or ``value=`` argument: a type or its serde. None selects the default of the operation."""
type Initial[V] = type[V] | Callable[[], V]
"""Makes the first total of an aggregation. As a mere callable, ``set`` would be a set of nothing to mypy."""


class Flow[K, V]:
    """The records that a node produces."""

    _steps_before: ClassVar[Mapping[str, str]] = {}
    """For methods that users expect here but that need another step first, the name of that step."""

    def __init__(self, topology: Topology, node: Node, key: Serde, value: Serde) -> None:
        self.topology = topology
        self.node = node
        self.key_serde = key
        self.value_serde = value

    if not TYPE_CHECKING:  # Type checkers would accept any attribute.

        def __getattr__(self, name: str) -> object:
            step = self._steps_before.get(name)
            hint = f": use {step}.{name}(...)" if step else ""
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}{hint}", name=name, obj=self)

    def _step(self, label: str, step: Callable[..., Batch], *arguments: Any) -> Node:
        """Add a stateless operator."""
        node = self.node.then(label, transform(step, *arguments))
        node.is_stateless = True
        return node

    def _check_application(self, other: "Flow[Any, Any]") -> None:
        if other.topology is not self.topology:
            raise TopologyError(f"the {type(other).__name__.lower()} belongs to another App")

    def _key_mismatch(self, other: "Flow[Any, Any]") -> str | None:
        """Return why equal keys of two flows may have different bytes, and so different partitions; else None."""
        ours, theirs = self.key_serde, other.key_serde
        if ours.name == theirs.name or ours.serialize == theirs.serialize or (is_json(ours) and is_json(theirs)):
            return None
        return (
            f"the keys of a join must have the same type, but these are {ours.name} and {theirs.name}: read both "
            "inputs with the same key=, or convert one with repartition(key=...)"
        )


def serde_or(kind: Any, default: Serde = JSON) -> Serde:
    """Return the serde for a ``key=`` or ``value=`` argument."""
    return default if kind is None else serde_of(kind)


def aggregate_serde(kind: Any, initial: Callable[[], Any]) -> Serde:
    """Return the serde of aggregates: JSON, read back as ``initial`` if that is a class which JSON would lose."""
    if kind is None and (is_model_class(initial) or initial in (set, frozenset, Counter, Decimal)):
        return serde_of(initial)
    return serde_or(kind)


def is_model_class(kind: object) -> bool:
    """Return True for a dataclass, a ``Struct`` or a pydantic model."""
    if not isinstance(kind, type):
        return False
    return is_dataclass(kind) or issubclass(kind, Struct) or hasattr(kind, "model_validate_json")


def synchronous[V](function: V, *parameters: str) -> V:
    """Return a user's function. Raises ``TopologyError`` unless a plain call with ``parameters`` can run it.

    Otherwise the mistake would count as a fault of each record, and an error policy would skip the whole input.
    """
    expected = f"a function of ({', '.join(parameters)})" if parameters else "a function without arguments"
    if not callable(function):
        hint = "" if parameters else f": use lambda: {reprlib.repr(function)}"
        raise TopologyError(f"expected {expected}, not {reprlib.repr(function)}{hint}")
    name = getattr(function, "__qualname__", function)
    if iscoroutinefunction(function):
        raise TopologyError(f"{name} is asynchronous: only map_async and sink await their function")
    if isfunction(function):  # The signatures of other callables may be missing or inexact.
        declared = signature(function, follow_wrapped=False, annotation_format=Format.FORWARDREF)
        try:
            declared.bind(*parameters)
        except TypeError:
            raise TopologyError(f"expected {expected}, but {name} takes ({', '.join(declared.parameters)})") from None
    return function


def key_value_store(topology: Topology, name: str, key: Serde, value: Serde) -> StoreSpec:
    topology.claim(name, "store")
    return StoreSpec(name=name, key=key, value=value)


def add_history(
    changes: Node, rows: StoreSpec, topology: Topology, *, grace_ms: int, undated: bool, by_offset: bool
) -> HistorySpec:
    """Give the node that writes a store a second one for earlier versions, and let its input be read ahead.

    The table is then up to ``grace_ms`` ahead of the stream, and an event up to ``grace_ms`` behind that.
    """
    versions = VersionsSpec(name=f"{rows.name}-versions", key=BYTES, value=BYTES, rows=rows.name)
    topology.claim(versions.name, "store")
    changes.writes += (versions,)
    changes.lead_ms = grace_ms
    return HistorySpec(
        rows=rows,
        versions=versions,
        history_ms=2 * grace_ms,
        has_undated_deletions=undated,
        is_ordered_by_offset=by_offset,
    )


def add_source(topology: Topology, source: Source) -> Source:
    if not source.topics or not all(isinstance(topic, str) for topic in source.topics):
        raise TopologyError("stream() takes one or more topic names, as in stream('orders', 'returns'), or pattern=")
    if source.timestamp is not None:
        source.timestamp = checked_extractor(synchronous(source.timestamp, "value"), source.topics[0])
    topic = source.topics[0] if source.pattern is None else None
    source.key = input_serde(source.key, topic, "key")
    source.value = input_serde(source.value, topic, "value")
    if topology.tracing:
        source.build = partial(_traced(), topology.name)
    topology.sources.append(source)
    return source


def internal_value_serde(flow: Flow[Any, Any]) -> Serde:
    """Return the serde that writes a flow's values to a store or a repartition topic."""
    return stored_as_read(flow.value_serde) if _is_as_read(flow) else stored(flow.value_serde)


def output_value_serde(flow: Flow[Any, Any]) -> Serde:
    """Return the serde that writes a flow's values to an output topic, unless the application names one."""
    return written_as_read(flow.value_serde) if _is_as_read(flow) else flow.value_serde


def _is_as_read(flow: Flow[Any, Any]) -> bool:
    """Return True if no function has made or changed the values since their source has read them."""
    sources = [source for source in flow.topology.sources if source.value is flow.value_serde]
    return any(_passes_values_to(source, flow.node) for source in sources)


def repartitioned(
    flow: Flow[Any, Any], name: str, partitions: int | None = None, *, has_retractions: bool = False
) -> Source:
    """Write records to the topic ``APP-NAME-repartition``. Return the source that reads them back."""
    if partitions is not None and (type(partitions) is not int or partitions < 1):
        raise TopologyError(f"partitions={partitions!r} must be a positive integer")
    topology, key, value = flow.topology, flow.key_serde, internal_value_serde(flow)
    topology.claim(name, "repartition")
    topic = topology.repartition(name)
    build = partial(TopicWriter, topic, repartition_key(key), value)
    source = add_source(topology, Source(label="source", topics=(topic,), key=key, value=value))
    source.key, source.value = key, value  # The subjects of an internal topic are those of its writer.
    sink = Sink(label="sink", build=build, topic=topic, repartition=True, partitions=partitions, reader=source)
    sink.has_retractions = has_retractions
    flow.node.children.append(sink)
    return source


def _passes_values_to(node: Node, target: Node) -> bool:
    """Return True if the results of ``target`` are values of ``node`` that no function has replaced."""
    children = (child for child in node.children if child.label in _KEEPING_VALUES)
    return node is target or any(_passes_values_to(child, target) for child in children)


def _traced() -> Callable[..., Operator]:
    try:
        from ottla.streams.operators.tracing import Traced  # noqa: PLC0415 - an extra
    except ImportError as error:
        raise TopologyError("tracing=True needs OpenTelemetry: pip install 'ottla[opentelemetry]'") from error
    return Traced
