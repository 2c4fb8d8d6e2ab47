"""The version of a key: the offset of its latest record, and a digest that identifies that record.

An offset alone is no identity: after a restore, or in another cluster, it belongs to another record. The digest covers
only what a restore or a mirror keeps, so not the ids of cluster and topic. See docs/design/storage.md#versions.
"""

import re
from collections.abc import Iterable
from hashlib import blake2b
from typing import Final, Self

from msgspec import Struct

from ottla.client._config.validation import check_event_store_options
from ottla.client._consumer.decode import ConsumerRecord
from ottla.client._errors import ConfigError
from ottla.records.reader import Header
from ottla.wire.conditions import EVENT_ID_HEADER, NO_RECORD

_TEXT: Final = r"(0|[1-9][0-9]{0,18})-([0-9a-f]{16})"


class Version(Struct, frozen=True, gc=False):
    """The offset of a key's latest record, or -1. Without a ``digest`` it matches any record at that offset."""

    offset: int
    digest: str = ""

    @property
    def text(self) -> str:
        """The version id, such as ``41-9f3c2a7d1e0b5a64``."""
        return f"{self.offset}-{self.digest}" if self.digest else str(self.offset)

    @property
    def is_bare(self) -> bool:
        """True for the offset of a record that is not identified."""
        return not self.digest and self.offset != NO_RECORD

    @classmethod
    def parse(cls, text: str) -> Self:
        """Return the version with this ``text``. Raises ``ValueError``."""
        if text == NEW_KEY.text:
            return cls(NO_RECORD)
        match = re.fullmatch(_TEXT, text)
        if match is None:
            raise ValueError(f"{text!r:.80} is not a version id, such as '41-9f3c2a7d1e0b5a64' or '-1'")
        return cls(int(match[1]), match[2])

    def matches(self, actual: "Version") -> bool:
        """Return True unless this is known to be of another record than ``actual``."""
        return self.offset == actual.offset and self.digest in ("", actual.digest)

    def in_form_of[VersionT: (int, str)](self, given: VersionT) -> VersionT:
        """Return the version id if an argument was one, and otherwise the offset."""
        if isinstance(given, str):
            return self.text
        return self.offset


NEW_KEY: Final = Version(NO_RECORD)


def version_of(record: ConsumerRecord) -> Version:
    """Return the version that a key has while this is its latest record."""
    parts = (record.key, b"%d" % record.timestamp, header_value(record.headers, EVENT_ID_HEADER), record.value)
    return Version(record.offset, digest_of(parts)[:16])


def version_argument(name: str, given: int | str) -> Version:
    """Return the version of an offset or a version id. Raises ``ConfigError``."""
    if not isinstance(given, str):
        check_event_store_options({name: given})
        return Version(int(given))
    try:
        version = Version.parse(given)
    except ValueError as error:
        raise ConfigError(f"{name}: {error}") from None
    check_event_store_options({name: version.offset})
    return version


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
