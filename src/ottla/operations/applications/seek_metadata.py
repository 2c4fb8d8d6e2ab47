"""Decides what a seek keeps of the metadata of a streams application's offset (docs/design/streams.md#seeks).

A seek moves the input, and leaves the stores as they are. Each entry of the processor metadata has a ``Scope``, by the
field that its key ends with. For example, after a seek to the start ``prices-versions.end`` still tells up to when that
store has versions, and ``stream-time`` begins again.

The checkpoints of the changelogs and the shape of the topology never survive: a seek is how an operator overrules them.
"""

import re
import struct
from base64 import b64decode, b64encode
from enum import Enum, auto
from typing import Final

from ottla.operations.applications.loss_counts import is_loss_key
from ottla.operations.applications.processor_metadata import (
    CHECKPOINT,
    SHAPE_PREFIX,
    pack_processor_metadata,
    unpack_processor_metadata,
)


class Scope(Enum):
    """What an entry of the processor metadata describes."""

    STATE = auto()
    """What the stores contain. It survives every seek."""
    PROGRESS = auto()
    """How far the task has got. It survives unless the offset moves back, so that records are processed again."""
    POSITION = auto()
    """Which records after the offset are processed. It survives only if the offset stays."""
    SHAPE = auto()
    """The topology that has built the state."""


FIELDS: Final = {
    Scope.STATE: (
        "key-placement",
        "split-keys",
        "key-schema",
        "end",
        "sequence",
        "arrivals",
        "skipped",
        "revision",
        "rewrite",
        "marked",
        "disorder",
    ),
    Scope.PROGRESS: (
        "stream-time",
        "stream-time-entered",
        "advanced-at",
        "lookup-time",
        "loaded-until",
        "newest",
        "newest-record",
        "highest",
        "event-time",
        "holds",
        "held-from",
        "awaits-upstream",
        "awaited",
        "reached",
        "forwarded",
        "unfinished",
        "run-start",
        "run-emitted",
        "run-finished",
        "run-close-time",
        "order",
        "flags",
    ),
    Scope.POSITION: ("cursor-time", "cursor-offset", "cursor-end", "cursor-origin"),
}
"""Every field that tasks commit. A test compares it with their source code."""

_SCOPES: Final = {field: scope for scope, fields in FIELDS.items() for field in fields}
_FIELD: Final = re.compile(r"([^:.^]*)\^?$")
"""The last part of a key. A forwarding task appends ``^`` to the keys that it keeps for another task."""


def after_seek(metadata: str, *, old_offset: int, new_offset: int) -> str:
    """Return the metadata to commit with an offset that an operator sets; "" for another kind of consumer."""
    try:
        entries, rest = unpack_processor_metadata(b64decode(metadata))
    except ValueError, struct.error:
        return ""
    scopes = {Scope.STATE}
    if new_offset >= old_offset:
        scopes.add(Scope.PROGRESS)
    if new_offset == old_offset:
        scopes.add(Scope.POSITION)
    kept = {name: value for name, value in entries.items() if scope_of(name) in scopes}
    checkpoint_count, subtopology_bytes = divmod(len(rest), CHECKPOINT.size)
    subtopology = rest[len(rest) - subtopology_bytes :]
    if not subtopology:
        # Kafka Streams or an early release has committed it. Their entries would pass for those of Kafka Streams.
        kept = {name: value for name, value in kept.items() if is_loss_key(name) or scope_of(name) is Scope.POSITION}
    if not kept and not (checkpoint_count and subtopology):
        return ""
    # The sub-topology tells a task with stores that nothing about them was lost.
    return b64encode(pack_processor_metadata(kept) + subtopology).decode()


def scope_of(name: str) -> Scope:
    """Return the scope of a key. Loss counts are progress, and so is the close time under a store's plain name."""
    if name.startswith(SHAPE_PREFIX):
        return Scope.SHAPE
    field = _FIELD.search(name)
    if field is None or is_loss_key(name):
        return Scope.PROGRESS
    return _SCOPES.get(field[1], Scope.PROGRESS)
