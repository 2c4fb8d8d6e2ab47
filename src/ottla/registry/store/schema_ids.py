"""Schema ids. An id belongs to one schema of a context, whatever subjects have it, and is never used again."""

from collections import Counter

from msgspec import structs

from ottla.registry.schemas.schema import Schema
from ottla.registry.store.records import StoredSchema


class Ids:
    """The ids of one context."""

    def __init__(self) -> None:
        self.schemas: dict[int, Schema] = {}
        self.numbers: dict[Schema, int] = {}
        self.highest = 0
        self._guids: dict[str, int] | None = None
        """Made by the first look-up: few clients ask for them, and they take a while."""
        self._uses: Counter[int] = Counter()
        """Of each id, how many versions have it, deleted ones included."""

    def id_for(self, schema: Schema) -> int:
        """Return the id that a schema has, or the next free one."""
        return self.numbers.get(schema, self.highest + 1)

    def take(self, stored: StoredSchema) -> StoredSchema:
        """Count a version that has an id. Return it; it shares the schema with the others that have this id."""
        self.highest = max(self.highest, stored.id)
        first = self.schemas.setdefault(stored.id, stored.schema)
        if first != stored.schema:
            return stored
        self.numbers.setdefault(first, stored.id)
        if self._guids is not None:
            self._guids.setdefault(first.guid, stored.id)
        self._uses[stored.id] += 1
        return structs.replace(stored, schema=first)

    def by_guid(self, guid: str) -> int | None:
        """Return the id of a schema that is known by its digest."""
        if self._guids is None:
            self._guids = {schema.guid: number for schema, number in self.numbers.items()}
        return self._guids.get(guid)

    def release(self, stored: StoredSchema) -> None:
        """Forget the id of a version that is gone if no other has it, as after a restart with a compacted topic."""
        if self.schemas.get(stored.id) != stored.schema:
            return
        self._uses[stored.id] -= 1
        if not self._uses[stored.id]:
            del self._uses[stored.id], self.schemas[stored.id]
            if self.numbers.get(stored.schema) == stored.id:
                del self.numbers[stored.schema]
                if self._guids is not None:
                    self._guids.pop(stored.schema.guid, None)
