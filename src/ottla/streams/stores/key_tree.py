"""Keys of any length, in order, in an LMDB database, whose own keys end at 511 bytes.

A key is cut into chunks, and each chunk is stored under the prefix of a node. The first chunk, which for most keys is
the whole key, is in the root node. A chunk that is continued is stored as a link: one byte longer than any other entry,
so that it sorts directly after the key that ends there. The digest of a link names the node that has the next chunks.
So a point read is one lookup, and a scan is a depth-first walk.
"""

from collections.abc import Iterator
from hashlib import blake2b
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from lmdb import Transaction

ROOT: Final = b"\x01"
SHORT_KEY_BYTES_MAX: Final = 500
"""Keys up to this length are stored as ``ROOT + key``."""

_NODE: Final = b"\x03"
_ENTRY_BYTES_MAX: Final = len(ROOT) + SHORT_KEY_BYTES_MAX
_LINK: Final = b"\x00"
_AFTER_LINK: Final = b"\x01"
_AFTER_ALL: Final = b"\xff" * _ENTRY_BYTES_MAX


def path(key: bytes) -> list[bytes]:
    """Return the database keys of the links that lead to a key, and last that of its value."""
    entries, node, position = [], ROOT, 0
    while len(key) > (end := position + _ENTRY_BYTES_MAX - len(node)):
        entries.append(node + key[position:end] + _LINK)
        node, position = _node_of(entries[-1]), end
    return [*entries, node + key[position:]]


def put(transaction: "Transaction[bytes]", key: bytes, value: bytes) -> None:
    *links, entry = path(key)
    for link in links:
        transaction.put(link, b"", overwrite=False)
    transaction.put(entry, value)


def delete(transaction: "Transaction[bytes]", key: bytes) -> None:
    """Delete a key, and the links that lead to no other key."""
    *links, entry = path(key)
    transaction.delete(entry)
    for link in reversed(links):
        cursor, node = transaction.cursor(), _node_of(link)
        if cursor.set_range(node) and cursor.key().startswith(node):
            return
        transaction.delete(link)


def delete_first(transaction: "Transaction[bytes]", end: bytes, count_max: int) -> int:
    """Delete the lowest keys below ``end``, up to a number. Return how many."""
    cursor = transaction.cursor()
    cursor.set_range(ROOT)
    end_entry = ROOT + end
    for count in range(count_max):
        entry = cursor.key()  # It is empty after the last one.
        if not entry.startswith(ROOT):
            return count
        if len(entry) <= _ENTRY_BYTES_MAX:
            if entry >= end_entry:
                return count
            cursor.delete()
        else:
            key, _ = next(walk(transaction, None, reverse=False))
            if key >= end:
                return count
            delete(transaction, key)
            cursor.set_range(ROOT)
    return count_max


def walk(transaction: "Transaction[bytes]", bound: bytes | None, *, reverse: bool) -> Iterator[tuple[bytes, bytes]]:
    """Yield keys and values: ascending from ``bound``, or descending from below it. None is no bound."""
    cursor = transaction.cursor()
    parents: list[tuple[bytes, bytes]] = []
    """The nodes above the current one, each with the link that was followed."""
    node, stem = ROOT, b""
    target = _target(node, bound, reverse)
    while True:
        found = cursor.set_range(target)
        if reverse:
            found = cursor.prev() if found else cursor.last()
        link, skipped = None, len(node)
        for entry, value in (cursor.iterprev() if reverse else cursor.iternext()) if found else ():
            if not entry.startswith(node):
                break
            if len(entry) > _ENTRY_BYTES_MAX:
                link = entry
                break
            yield stem + entry[skipped:], value
        if link is not None:
            parents.append((node, link))
            node, stem = _node_of(link), stem + link[skipped:-1]
            target = _target(node, bound[len(stem) :] if bound and bound.startswith(stem) else None, reverse)
        elif parents:
            node, link = parents.pop()
            stem = stem[: len(node) - _ENTRY_BYTES_MAX]
            target = link if reverse else link[:-1] + _AFTER_LINK
        else:
            return


def _target(node: bytes, bound: bytes | None, reverse: bool) -> bytes:
    """Return the database key at which the walk of a node starts. ``bound`` lacks the chunks of the nodes above."""
    if bound is None:
        if not reverse:
            return node
        bound = _AFTER_ALL
    target = node + bound
    if len(target) <= _ENTRY_BYTES_MAX:
        return target
    return target[:_ENTRY_BYTES_MAX] + (_AFTER_LINK if reverse else _LINK)


def _node_of(link: bytes) -> bytes:
    return _NODE + blake2b(link, digest_size=32).digest()
