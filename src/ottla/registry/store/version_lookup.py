"""Finding the version of a subject that has a given schema, also if it is written in other words."""

from collections.abc import Iterator
from typing import Final

from msgspec import Struct, structs

from ottla.formats.proto.legacy_text import EarlierText
from ottla.registry.schemas.data_contracts import without_version
from ottla.registry.schemas.schema import Canonical, InvalidSchema, Resolve, Schema, formatted, reading, source_of
from ottla.registry.store.records import StoredSchema

DIGESTS_MAX: Final = 10_000


class NormalDigests:
    """A cache of the digests of normal forms, which are slow to compute. Thread-safe."""

    def __init__(self) -> None:
        self._digests: dict[Schema, bytes] = {}

    def of(self, schema: Schema, resolve: Resolve) -> bytes:
        """Return the digest of a schema's normal form. Raises ``InvalidSchema``."""
        digest = self._digests.get(schema)
        if digest is None:
            if len(self._digests) >= DIGESTS_MAX:
                self._digests.clear()
            digest = self._digests[schema] = Canonical(schema, normalize=True, check=False).run(resolve).md5
        return digest

    def are_equal(self, first: Schema, second: Schema, resolve: Resolve) -> bool:
        """Return True if two schemas have the same normal form."""
        try:
            return first.type == second.type and self.of(first, resolve) == self.of(second, resolve)
        except InvalidSchema:
            return False


class Search(Struct, frozen=True, kw_only=True):
    """The task of finding the first of ``versions`` that is equivalent to ``schema``."""

    versions: tuple[StoredSchema, ...]
    schema: Schema
    digests: NormalDigests
    normalize: bool
    """Ignore the order of keys."""
    unversioned: bool
    """Ignore the version that is noted in the metadata."""
    sent: str
    """The text of the request, of which ``schema`` has the canonical form."""
    is_look_up: bool
    """Nothing will be registered if no version is found."""

    def run(self, resolve: Resolve) -> StoredSchema | None:
        wanted = self._plain(self.schema).md5
        for stored in self.versions:
            if wanted in self._forms(stored.schema, resolve):
                return stored
        for stored in self.versions:
            if stored.reprinted and self.digests.are_equal(stored.schema, self.schema, resolve):
                return stored
        return self._of_earlier_release(resolve) if self.schema.type == "PROTOBUF" else None

    def _of_earlier_release(self, resolve: Resolve) -> StoredSchema | None:
        """Return the version that an earlier release stored for the same request, but printed differently."""
        sent = self._plain(structs.replace(self.schema, text=self.sent))
        candidates = [
            stored for stored in self.versions if self._plain(structs.replace(stored.schema, text=self.sent)) == sent
        ]
        if not candidates:
            return None
        with reading(sent.type):
            references = source_of(sent, resolve).references
            for lossy in (False, True) if self.is_look_up else (False,):
                earlier = EarlierText(self.sent, references, normalize=self.normalize, lossy=lossy)
                for stored in candidates:
                    if earlier.matches(stored.schema.text):
                        return stored
        return None

    def _forms(self, stored: Schema, resolve: Resolve) -> Iterator[bytes]:
        """Yield the digests of the forms in which a stored schema may be sent."""
        if (stored.type, stored.rules) != (self.schema.type, self.schema.rules):
            return
        plain = self._plain(stored)
        yield plain.md5
        try:
            if self.normalize:
                yield self.digests.of(plain, resolve)
            if stored.references and not self.schema.references:
                # The wanted text may have the types in it that the stored one refers to.
                text = formatted(stored, resolve, "resolved")
                if text != stored.text:
                    yield structs.replace(plain, text=text, references=()).md5
        except InvalidSchema:
            return

    def _plain(self, schema: Schema) -> Schema:
        metadata = without_version(schema.metadata) if self.unversioned else schema.metadata
        return schema if metadata == schema.metadata else structs.replace(schema, metadata=metadata)
