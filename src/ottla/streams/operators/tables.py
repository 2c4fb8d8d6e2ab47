"""Tables: materializing changes in a store, and tables that are views of others.

A table flows between operators as its changes: a key with its new value, None for a deletion. An operator that needs
the old values too, or the current value of any key, asks the table's ``View``. A view without a store of its own
computes both from its parent, as in Kafka Streams, which calls the user's function again.

If the error policy skips a row for which such a function fails, the derived table has no row for that key: the change
becomes a deletion, and later calls with that row find nothing. So each old value is one that was forwarded before.
The same holds for a result that cannot be stored.
"""

from collections.abc import Callable
from typing import Any

from msgspec import Struct

from ottla.formats.serdes import Serde
from ottla.services.errors import is_bad_record
from ottla.streams.batch import Batch
from ottla.streams.errors import serialization_error
from ottla.streams.operators.context import Context, Forward, Operator, reject_coroutine
from ottla.streams.stores import StoreSpec
from ottla.streams.stores.history import History, HistorySpec

Lookup = Callable[..., tuple[Any, int]]
"""Returns the current value of a key and its timestamp; None and -1 if there is none.

The lookup of a versioned table also takes a timestamp, and then returns the value as of that time.
"""


class View(Struct, kw_only=True, eq=False):
    """How other operators read a table."""

    stores: tuple[StoreSpec, ...]
    """The stores that a lookup reads."""
    lookup: Callable[[Context], Lookup]
    parents: tuple["View", ...] = ()
    """The tables from whose old values this one computes its own."""
    sends_old_values: bool = False
    versions: StoreSpec | None = None
    """The versioned store that the table is kept in, or is a view of."""
    rows: StoreSpec | None = None
    """The key-value store of the task whose entries are exactly the table's rows, if there is one."""
    row_serde: Serde | None = None
    """The serde that writes the rows to their store, if it may differ from the store's own."""
    history: HistorySpec | None = None
    """Where the earlier versions of ``rows`` are kept, if they are."""

    def require_old_values(self) -> None:
        """Make the table's changes carry their old values."""
        self.sends_old_values = True
        for parent in self.parents:
            parent.require_old_values()


def store_view(store: StoreSpec) -> View:
    return View(stores=(store,), lookup=lambda context: context.stores[store.name].find, rows=store)


def row_writer(view: View, store: StoreSpec, context: Context) -> Callable[[bytes, bytes | None, int], object]:
    """Return the function that applies a serialized change to the store of a table, and to its history."""
    if view.history is None:
        return context.stores[store.name].write
    return History(view.history, context.stores, context.processor_metadata).write


def derived_view(parent: View, function: Callable[[Any], Any]) -> View:
    """Return the view of a table whose values are a function of its parent's."""

    def lookup(context: Context) -> Lookup:
        find = parent.lookup(context)
        derive = called_again(function, context)

        def find_derived(key: Any, *as_of: int) -> tuple[Any, int]:
            value, timestamp = find(key, *as_of)
            value = None if value is None else derive(value)
            return value, -1 if value is None else timestamp

        return find_derived

    return View(stores=parent.stores, lookup=lookup, parents=(parent,), versions=parent.versions)


class _DeletedRow(Struct, frozen=True):
    """A change whose new value cannot be stored."""

    new: "Skipped"
    old: Any


class Materialize(Operator):
    """Keeps the latest value of each key in a store. Records without a key are dropped. ``value`` writes the values.

    If a value cannot be stored and is skipped, a table that ``is_derived`` from others loses its outdated row. Any
    other keeps its row, as if the record had never been in the stream.
    """

    def __init__(
        self,
        store: StoreSpec,
        view: View,
        context: Context,
        forward: Forward,
        *,
        value: Serde,
        is_derived: bool = False,
    ) -> None:
        self._serialize = value.serialize
        self._is_derived = is_derived
        self._store = context.stores[store.name]
        self._write = row_writer(view, store, context)
        self._view = view
        self._context = context
        self._forward = forward

    def process(self, batch: Batch) -> None:
        store, sends_old_values = self._store, self._view.sends_old_values
        serialize = self._serialize
        write = self._write
        has_deleted = False

        def put(key: bytes, value: Any, timestamp: int) -> Any:
            nonlocal has_deleted
            old = store.read(key)[0] if sends_old_values else None
            try:
                data = None if value is None else serialize(value)
            except Exception as error:
                if not self._is_derived:
                    raise store.encoding_error(error) from error
                skipped = Skipped(store.encoding_error(error), self._context)
                write(key, None, timestamp)
                has_deleted = True
                return _DeletedRow(skipped, None if old is None else store.decode(old))
            write(key, data, timestamp)
            return None if old is None else store.decode(old)

        batch, keys = self._context.keyed(store.spec.key, batch, tombstones=True)
        batch, old_values = self._context.apply(put, batch, keys, batch.values, batch.timestamps)
        values = batch.values
        if has_deleted:
            values = list(values)
            for index, result in enumerate(old_values):
                if isinstance(result, _DeletedRow):
                    values[index] = result.new
                    old_values[index] = result.old
            values = as_deletions(self._context, batch, values)
        self._forward(batch.with_values(values, old_values if sends_old_values else None))


def if_storable(serde: Serde, value: Any) -> Any:
    """Return a row of a view. Raises ``TypeError`` if it cannot be serialized."""
    try:
        serde.serialize(value)
    except Exception as error:
        raise serialization_error("a row", serde, error) from error
    return value


def storable_changes(function: Callable[[Any], Any], view: View, context: Context, batch: Batch) -> Batch:
    """Like ``map_changes`` with ``if_storable``. If no row can be skipped, the operator that stores it will fail."""
    return map_changes(function, view, context, batch) if context.skips_errors else batch


def if_matching(predicate: Callable[[Any], object], value: Any) -> Any:
    verdict = predicate(value)
    reject_coroutine(verdict)
    return value if verdict else None


def of_old_value(function: Callable[[Any], Any], old: Any, *, if_skipped: Any) -> Any:
    """Call a function again with a row's old value. If it fails, the error policy has skipped that value before."""
    try:
        return function(old)
    except Exception as error:
        if not is_bad_record(error):
            raise
        return if_skipped


class Skipped:
    """Stands for the new value of a row whose function has failed. Raises that error unless the policy skips it."""

    def __init__(self, error: Exception, context: Context) -> None:
        if not context.skips_errors or not is_bad_record(error):
            raise error
        self.error = error


def as_deletions(context: Context, batch: Batch, values: list[Any]) -> list[Any]:
    """Report the ``Skipped`` values of a batch to the error policy, and return the values with None in their place."""
    if not context.skips_errors or Skipped not in map(type, values):
        return values
    for index, value in enumerate(values):
        if isinstance(value, Skipped):
            context.fail(batch, index, value.error)
    return [None if isinstance(value, Skipped) else value for value in values]


def called_again(function: Callable[..., Any], context: Context) -> Callable[..., Any]:
    """Return the function for rows that it has seen before. It returns None for those that were skipped then."""

    def call(*arguments: Any) -> Any:
        try:
            return function(*arguments)
        except Exception as error:
            if not is_bad_record(error):
                raise
            return None

    return call if context.skips_errors else function


def map_changes(function: Callable[[Any], Any], view: View, context: Context, batch: Batch) -> Batch:
    """Apply a function to the new values of a table, and to the old ones if they are needed."""
    batch, values = _new_values(function, context, batch)
    if not view.sends_old_values:
        return batch.with_values(values)
    assert batch.old_values is not None
    derive = called_again(function, context)
    batch, old_values = context.apply(lambda old: None if old is None else derive(old), batch, batch.old_values)
    return batch.with_values(values, old_values)


def filter_changes(function: Callable[[Any], Any], view: View, context: Context, batch: Batch) -> Batch:
    """Like ``map_changes``, but without the changes that delete a row that was not there. It needs old values."""
    derive = called_again(function, context)

    def old_value(new: Any, old: Any) -> Any:
        if old is None or (new is not None and not view.sends_old_values):
            return None
        # If it is unknown whether the row was there, a tombstone is safe.
        return derive(old) if view.sends_old_values else of_old_value(function, old, if_skipped=old)

    batch, values = _new_values(function, context, batch)
    assert batch.old_values is not None
    batch, old_values = context.apply(old_value, batch, values, batch.old_values)
    changes = enumerate(zip(values, old_values, strict=True))
    absent = [index for index, (new, old) in changes if new is None and old is None]
    return batch.with_values(values, old_values if view.sends_old_values else None).without(absent)


def _new_values(function: Callable[[Any], Any], context: Context, batch: Batch) -> tuple[Batch, list[Any]]:
    def apply(value: Any) -> Any:
        try:
            return None if value is None else function(value)
        except Exception as error:
            return Skipped(error, context)

    batch, values = context.apply(apply, batch, batch.values)
    return batch, as_deletions(context, batch, values)
