"""The version of a key: the offset of its latest record, and a digest that identifies that record.

An offset alone is no identity: after a restore, or in another cluster, it belongs to another record. The digest covers
only what a restore or a mirror keeps, so not the ids of cluster and topic. See docs/design/storage.md#versions.
"""

import re
from collections.abc import Callable, Iterable
from enum import Enum
from hashlib import blake2b
from typing import TYPE_CHECKING, Any, Final

from ottla.client._config.validation import check_event_store_options
from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._errors import ConfigError
from ottla.records.reader import Header
from ottla.wire.conditions import EVENT_ID_HEADER, NO_RECORD

_TEXT: Final = r"(0|[1-9][0-9]{0,18})-([0-9a-f]{16})"

if TYPE_CHECKING:

    class _Integer(int):
        _name_: str
        _value_: int

else:

    class _Integer(int, Enum):
        """msgspec encodes no subclass of int but an enum. Versions are to it what combinations are to an IntFlag."""


class Version(_Integer):
    """The version of a key. It is the offset of the key's latest record, or -1, and compares, computes and prints as
    that ``int``. It also identifies the record, so that a store refuses it in any other history.

    Store ``text``, which ``load`` and ``append`` take too. The number alone identifies nothing.
    """

    __module__ = "ottla.client"  # Pickles name it.
    _digest: str

    @property
    def text(self) -> str:
        """The whole version, such as ``41-9f3c2a7d1e0b5a64``, for a database or an ETag."""
        return f"{self}-{self._digest}" if self._digest else str(self)

    @classmethod
    def parse(cls, text: str) -> "Version":
        """Return the version with this ``text``. Raises ``ValueError``."""
        if text == NEW_KEY.text:
            return NEW_KEY
        match = re.fullmatch(_TEXT, text)
        if match is None:
            raise ValueError(f"{text!r:.80} is not the text of a version, such as '41-9f3c2a7d1e0b5a64' or '-1'")
        return _version(int(match[1]), match[2])

    def __repr__(self) -> str:
        return int.__repr__(self)

    def __str__(self) -> str:
        return int.__repr__(self)

    def __format__(self, spec: str) -> str:
        return format(int(self), spec)

    def __reduce_ex__(self, protocol: Any) -> tuple[Callable[[str], "Version"], tuple[str]]:
        return Version.parse, (self.text,)


def version_of(record: ConsumerRecord) -> Version:
    """Return the version that a key has while this is its latest record."""
    parts = (record.key, b"%d" % record.timestamp, header_value(record.headers, EVENT_ID_HEADER), record.value)
    return _version(record.offset, digest_of(parts)[:16])


def is_other_record(version: int, actual: Version) -> bool:
    """Return True if a version is not ``actual``. A plain integer is compared only by its offset."""
    return version != actual or (isinstance(version, Version) and version.text != actual.text)


def version_argument(name: str, given: int | str) -> int:
    """Return an argument as a ``Version`` or a plain offset. Raises ``ConfigError``."""
    if isinstance(given, str):
        try:
            given = Version.parse(given)
        except ValueError as error:
            raise ConfigError(f"{name}: {error}") from None
    check_event_store_options({name: given})
    return NEW_KEY if given == NO_RECORD else given


def digest_of(parts: Iterable[bytes | None]) -> str:
    """Return 32 hexadecimal digits. They are stored, so this function must never change."""
    digest = blake2b(digest_size=16)
    for part in parts:
        digest.update(b"-" if part is None else b"%d:%b" % (len(part), part))
    return digest.hexdigest()


def header_value(headers: Iterable[Header], name: str) -> bytes | None:
    """Return the value of the first header with a name."""
    for found, value in headers:
        if found == name:
            return value
    return None


def _version(offset: int, digest: str) -> Version:
    version = int.__new__(Version, offset)
    version._digest = digest  # noqa: SLF001 - of this module's class
    version._value_ = offset
    version._name_ = str(offset)
    return version


NEW_KEY: Final = _version(NO_RECORD, "")
