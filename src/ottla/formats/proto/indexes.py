"""Message indexes: the position of a message in its file, which stands in front of every value.

Positions count the messages of the text that the registry has, as the Java client's ``toMessageIndexes`` and
``toMessageName`` do. A schema that was registered as a descriptor declares a message for the entries of each map, and
these count; ``map<K, V>``, which the normal form has instead, does not. Groups come after the messages of their scope.
"""

from collections.abc import Sequence

from ottla.formats.proto.names import declared_types
from ottla.formats.proto.schema import Message, ProtoError, ProtoFile, qualified


def message_indexes(file: ProtoFile, name: str) -> tuple[int, ...]:
    """Return the position of a message among those of the file, then of a nested one among those of its message.
    Raises ``ProtoError``."""
    return tuple(index for index, _ in _path(file, name))


def message_names(file: ProtoFile) -> list[str]:
    """Return the full names of all messages of a file, including nested ones."""
    return [declared.name for declared in declared_types(file, "") if isinstance(declared.type, Message)]


def depends_on_form(file: ProtoFile, name: str) -> bool:
    """Return True if a message is nested beside a map, so that its indexes differ between forms of its schema."""
    return any(
        _map_count(message) or any(nested.is_map_entry for nested in message.messages)
        for _, message in _path(file, name)[:-1]
    )


def message_at(file: ProtoFile, indexes: Sequence[int]) -> str:
    """Return the full name of the message at some indexes. Raises ``ProtoError``.

    Some writers count map entries although the registry has the normal form. An index past the last message shows that,
    and is resolved if only one message can be meant.
    """
    messages, name, maps = list(file.inner), file.package, 0
    for index in indexes:
        candidates = messages[index : index + 1] or messages[max(index - maps, 0) :]
        if index < 0 or index >= len(messages) + maps or not candidates:
            raise ProtoError(f"the schema has no message at {list(indexes)}")
        if len(candidates) > 1:
            raise ProtoError(
                f"the schema has no message at {list(indexes)}: the writer has counted the map entries of {name}, and "
                f"may mean {' or '.join(message.name for message in candidates)}; read with the generated class"
            )
        message = candidates[0]
        messages, name, maps = list(message.inner), qualified(name, message.name), _map_count(message)
    return name


def _path(file: ProtoFile, name: str) -> list[tuple[int, Message]]:
    messages, path = list(file.inner), []
    for part in name.removeprefix(f"{file.package}.").split("."):
        step = next(((index, message) for index, message in enumerate(messages) if message.name == part), None)
        if step is None:
            raise ProtoError(f"the schema has no message {name!r}; available: {', '.join(message_names(file))}")
        path.append(step)
        messages = list(step[1].inner)
    return path


def _map_count(message: Message) -> int:
    return sum(field.is_map for field in message.fields)
