"""The topics whose ACLs protect a store's HTTP queries.

A query needs the permission to read the store's contents from Kafka: from its changelog, or from all topics that it
is computed from. These are the inputs of its sub-topology and of all that feed it, and the global tables they join.
"""

from ottla.security.acls.model import Operation
from ottla.services.http_errors import HttpError
from ottla.services.security.callers import Caller, topic
from ottla.streams.topology import Sink, SubTopology, Topology, walk


async def require_store(caller: Caller, topology: Topology, store: str) -> None:
    """Raise ``HttpError`` 403 unless the caller may query a store of the topology."""
    if not await may_query(caller, topology, store):
        # The caller may lack Describe on the input topics, so they are not named.
        needed = topic(topology.changelog(store))
        either = "its topic" if _is_global(topology, store) else f"{needed}, or on all topics that it is computed from"
        raise HttpError(403, f"not authorized: for the store {store!r}, {caller.name} needs Read on {either}")


async def may_query(caller: Caller, topology: Topology, store: str) -> bool:
    """Return True if the caller may query a store of the topology."""
    inputs = input_topics(topology, store)
    if inputs and await caller.may(Operation.READ, *map(topic, inputs)):
        return True
    # A global table has no changelog, and an ACL on the application's prefix says nothing about its topic.
    return not _is_global(topology, store) and await caller.may(Operation.READ, topic(topology.changelog(store)))


def input_topics(topology: Topology, store: str) -> set[str]:
    """Return the topics whose records may reach a store, without the application's internal topics.

    Behind a pattern there are none to name: the store may have records of topics that no longer exist.
    """
    parts = [*topology.split(), *topology.global_parts]
    owners = {spec.name: part for part in parts for spec in part.stores}
    writers: dict[str, list[SubTopology]] = {}
    for part in parts:
        for node in walk(part.sources):
            if isinstance(node, Sink) and (node.repartition or node.exchange):
                writers.setdefault(node.topic, []).append(part)
    found: set[str] = set()
    pending = [owners[store]]
    while pending:
        part = pending.pop()
        if any(source.pattern is not None for source in part.sources):
            return set()
        joined = [owners[spec.name].topics[0] for node in walk(part.sources) for spec in node.reads_global]
        for name in {*part.topics, *joined} - found:
            found.add(name)
            pending += writers.get(name, [])
    return found - writers.keys()


def _is_global(topology: Topology, store: str) -> bool:
    return any(part.stores[0].name == store for part in topology.global_parts)
