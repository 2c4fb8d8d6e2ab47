"""Finding the version of a subject that has a given schema, also if it is written in other words."""

from collections.abc import Iterator, Sequence
from typing import Final

from msgspec import Struct, structs

from ottla.registry.contracts import without_version
from ottla.registry.records import StoredSchema
from ottla.registry.schemas import InvalidSchema, Resolve, Schema, canonical, formatted

DIGESTS_MAX: Final = 10_000


class Match(Struct, frozen=True, kw_only=True):
    """What does not make another schema."""

    resolve: Resolve
    digests: dict[Schema, bytes] = {}
    """Of the normal forms of schemas, which take a while to make."""
    normalize: bool = False
    """The order of keys."""
    unversioned: bool = True
    """The version that is noted in the metadata."""

    def find(self, versions: Sequence[StoredSchema], schema: Schema) -> StoredSchema | None:
        """Return the first version that has a schema."""
        found = next((one for one in versions if one.schema == schema), None)
        if found is not None:
            return found
        wanted = self._plain(schema).md5
        found = next((one for one in versions if wanted in self._forms(one.schema, schema)), None)
        return found or next((one for one in versions if one.reprinted and self.is_same(one.schema, schema)), None)

    def is_same(self, one: Schema, other: Schema) -> bool:
        """Return True if two schemas have the same normal form."""
        try:
            return one.type == other.type and self._normal_digest(one) == self._normal_digest(other)
        except InvalidSchema:
            return False

    def _forms(self, stored: Schema, wanted: Schema) -> Iterator[bytes]:
        """Yield the digests of the forms in which a stored schema may be sent."""
        if (stored.type, stored.rules) != (wanted.type, wanted.rules):
            return
        plain = self._plain(stored)
        yield plain.md5
        try:
            if self.normalize:
                yield self._normal_digest(plain)
            if stored.references and not wanted.references:
                # The wanted text may have the types in it that the stored one refers to.
                text = formatted(stored, self.resolve, "resolved")
                if text != stored.text:
                    yield structs.replace(plain, text=text, references=()).md5
        except InvalidSchema:
            return

    def _normal_digest(self, schema: Schema) -> bytes:
        if schema not in self.digests:
            if len(self.digests) >= DIGESTS_MAX:
                self.digests.clear()
            self.digests[schema] = canonical(schema, self.resolve, normalize=True, check=False).md5
        return self.digests[schema]

    def _plain(self, schema: Schema) -> Schema:
        metadata = without_version(schema.metadata) if self.unversioned else schema.metadata
        return schema if metadata == schema.metadata else structs.replace(schema, metadata=metadata)
