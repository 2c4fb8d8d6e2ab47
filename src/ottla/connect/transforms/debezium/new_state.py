"""ExtractNewRecordState: the row of a change event, without its envelope."""

from collections.abc import Callable, Collection
from functools import lru_cache
from typing import Any, ClassVar, Final, NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import DataType, Definition, Field, Header, Record, Setting, Transform, Type, Values
from ottla.connect.transforms.debezium.envelopes import is_envelope
from ottla.connect.transforms.parts import CACHE_SIZE, Fields, field_type, fields_reader, rebuilt, text

_MODE: Final = "delete.tombstone.handling.mode"
_MODES: Final = {
    "drop": ("drop", False),
    "tombstone": ("none", False),
    "rewrite": ("rewrite", False),
    "rewrite-with-tombstone": ("rewrite", True),
    "delete-to-tombstone": ("tombstone", False),
}
"""What becomes of a delete event, and whether the tombstone after it is kept."""
_OLD_MODE_SETTINGS: Final = ("delete.handling.mode", "drop.tombstones", "drop.deletes")
_DELETED: Final = Field("__deleted", DataType("string", optional=True))
_STRING: Final = DataType("string")
_PARENTS: Final = {
    **dict.fromkeys(("op", "ts_ms", "ts_us", "ts_ns"), ""),
    **dict.fromkeys(("id", "data_collection_order", "total_order"), "transaction"),
}
"""The struct that has an unqualified field, if it is not ``source``."""


class _Metadata(NamedTuple):
    """A field of the envelope that is added to the row or to the headers."""

    parent: str
    field: str
    name: str
    type: DataType = _STRING

    def located(self, envelope: DataType) -> "_Metadata | None":
        """Return it with its place and type in an envelope, where another transform may have put it at the top."""
        struct = envelope.field(self.parent)
        nested = struct and struct.type.field(self.field)
        if (found := nested or envelope.field(self.field)) is None:
            return None
        data_type = replace(found.type, optional=True, default=None)
        return self._replace(parent=self.parent if nested else "", type=data_type)

    def value_in(self, event: Fields) -> Any:
        return ((event.get(self.parent) or {}) if self.parent else event).get(self.field)


class _Plan(Struct, frozen=True):
    """What is done to the events of one schema."""

    row_schema: DataType
    tombstone_schema: DataType
    read: Callable[[Any], Fields]
    fields: list[_Metadata]
    headers: list[_Metadata]


def _metadata(entries: Collection[str], prefix: str = "") -> list[_Metadata]:
    parsed = []
    for entry in entries:
        path, _, name = entry.partition(":")
        if ":" in name or path.count(".") > 1:
            raise ValueError(f"expected a field such as op, source.ts_ms or source.db:database, but found {entry!r}")
        parent, _, field = path.rpartition(".")
        name = prefix + (name or path.replace(".", "_"))
        parsed.append(_Metadata(parent or _PARENTS.get(field, "source"), field, name))
    return parsed


class ExtractNewRecordState(Transform):
    """Replaces a change event by its row. Other records pass unchanged, and truncate events are dropped."""

    settings = Definition(
        DELETE_TOMBSTONE_HANDLING_MODE := Setting(
            _MODE,
            Type.STRING,
            "For a deleted row: `tombstone` and `delete-to-tombstone` emit one null value, with or without a schema. "
            "`rewrite` emits the old row and adds the field `__deleted` to all rows; `rewrite-with-tombstone` also "
            "keeps the tombstone. `drop` emits nothing.",
            default="tombstone",
            choices=tuple(_MODES),
        ),
        ADD_FIELDS := Setting(
            "add.fields",
            Type.LIST,
            "Fields of the envelope to add to the row, such as `op`, `table`, `source.ts_ms` or `lsn:position`.",
            default=(),
            validator=_metadata,
        ),
        ADD_FIELDS_PREFIX := Setting("add.fields.prefix", Type.STRING, "The prefix of the added fields.", default="__"),
        ADD_HEADERS := Setting(
            "add.headers", Type.LIST, "Fields of the envelope to add as headers.", default=(), validator=_metadata
        ),
        ADD_HEADERS_PREFIX := Setting(
            "add.headers.prefix", Type.STRING, "The prefix of the added headers.", default="__"
        ),
        ROUTE_BY_FIELD := Setting("route.by.field", Type.STRING, "A column whose value replaces the topic."),
        DROP_FIELDS_HEADER_NAME := Setting(
            "drop.fields.header.name", Type.STRING, "A header that lists fields to remove."
        ),
        DROP_FIELDS_FROM_KEY := Setting(
            "drop.fields.from.key", Type.BOOLEAN, "Whether they are removed from the key too.", default=False
        ),
        DROP_FIELDS_KEEP_SCHEMA_COMPATIBLE := Setting(
            "drop.fields.keep.schema.compatible", Type.BOOLEAN, "Whether required fields stay.", default=True
        ),
        REPLACE_NULL_WITH_DEFAULT := Setting(
            "replace.null.with.default", Type.BOOLEAN, "Whether defaults replace nulls in rewritten rows.", False
        ),
        DELETE_HANDLING_MODE := Setting(
            "delete.handling.mode",
            Type.STRING,
            f"The older form of `{_MODE}`, together with `drop.tombstones`. `none` emits a null value.",
            default="drop",
            choices=("drop", "rewrite", "none"),
        ),
        DROP_TOMBSTONES := Setting("drop.tombstones", Type.BOOLEAN, "Whether tombstones are dropped.", default=True),
        DROP_DELETES := Setting(
            "drop.deletes", Type.BOOLEAN, "Older: false is `delete.handling.mode=none`.", default=True
        ),
        ADD_SOURCE_FIELDS := Setting(
            "add.source.fields", Type.LIST, "Older: fields of `source` to add to the row.", default=()
        ),
        OPERATION_HEADER := Setting(
            "operation.header", Type.BOOLEAN, "Older: adds the header `__debezium-operation`.", default=False
        ),
    )
    has_old_defaults: ClassVar[bool] = False

    def __init__(self, config: Values) -> None:
        self._config = config
        old_settings = [name for name in _OLD_MODE_SETTINGS if name in config]
        if self.DELETE_TOMBSTONE_HANDLING_MODE in config or not (old_settings or self.has_old_defaults):
            self._deletes, self._keeps_tombstones = _MODES[config[self.DELETE_TOMBSTONE_HANDLING_MODE]]
            config.warnings += [f"{name} has no effect: {_MODE} overrides it" for name in old_settings]
        else:
            self._deletes = config[self.DELETE_HANDLING_MODE] if config[self.DROP_DELETES] else "none"
            self._keeps_tombstones = not config[self.DROP_TOMBSTONES]
        self._fields = _metadata(config[self.ADD_FIELDS], text(config, self.ADD_FIELDS_PREFIX))
        self._fields += [_Metadata("source", name, f"__{name}") for name in config[self.ADD_SOURCE_FIELDS]]
        self._headers = _metadata(config[self.ADD_HEADERS], text(config, self.ADD_HEADERS_PREFIX))
        self._headers += [_Metadata("", "op", "__debezium-operation")] * config[self.OPERATION_HEADER]
        self._tombstone_headers = [Header(added.name, "d", _STRING) for added in self._headers if added.field == "op"]
        self._route_by = text(config, self.ROUTE_BY_FIELD)
        self._drop_header = text(config, self.DROP_FIELDS_HEADER_NAME)
        self._plan = lru_cache(CACHE_SIZE)(self._compile)
        self._without = lru_cache(CACHE_SIZE)(self._schema_without)

    def __call__(self, record: Record) -> Record | None:
        if (event := record.value) is None:
            kept = self._keeps_tombstones
            return replace(record, headers=(*record.headers, *self._tombstone_headers)) if kept else None
        if (plan := self._plan(record.value_schema)) is None:
            return record
        row = event.get("after")
        if (deleted := row is None) and ((row := event.get("before")) is None or self._deletes == "drop"):
            return None
        if plan.headers:
            added: list[Header] = [Header(header.name, header.value_in(event), header.type) for header in plan.headers]
            record = replace(record, headers=(*record.headers, *added))
        if self._route_by:
            record = self._routed(record, row, plan.tombstone_schema)
        if deleted and self._deletes != "rewrite":
            record = replace(
                record, value=None, value_schema=plan.tombstone_schema if self._deletes == "none" else None
            )
        else:
            if self._deletes == "rewrite":
                row = plan.read(row) | {_DELETED.name: "true" if deleted else "false"}
            if plan.fields:
                row = row | {field.name: field.value_in(event) for field in plan.fields}
            record = replace(record, value=row, value_schema=plan.row_schema)
        return self._drop_fields(record) if self._drop_header else record

    def _compile(self, envelope: DataType | None) -> _Plan | None:
        if not is_envelope(envelope):
            return None
        row = field_type(envelope, "after")
        fields = [found for field in self._fields if (found := field.located(envelope))]
        added = [_DELETED] * (self._deletes == "rewrite") + [Field(field.name, field.type) for field in fields]
        return _Plan(
            row_schema=rebuilt(row, [*row.fields, *added]),
            tombstone_schema=row,
            read=fields_reader(row, with_defaults=self._config[self.REPLACE_NULL_WITH_DEFAULT]),
            fields=fields,
            headers=[found for header in self._headers if (found := header.located(envelope))],
        )

    def _routed(self, record: Record, row: Fields, schema: DataType) -> Record:
        if (column := field_type(schema, self._route_by)).kind != "string":
            raise ValueError(f"route.by.field needs a string, but {self._route_by} is {column}")
        topic = row.get(self._route_by)
        return replace(record, topic=topic) if topic and topic.strip() else record

    def _drop_fields(self, record: Record) -> Record:
        names = next((header.value for header in record.headers if header.name == self._drop_header), None)
        if not names:
            return record
        if not isinstance(names, list):
            raise ValueError(f"the header {self._drop_header} is not a list of field names")
        for part in ("key", "value") if self._config[self.DROP_FIELDS_FROM_KEY] else ("value",):
            value, schema = getattr(record, part), getattr(record, f"{part}_schema")
            if value is not None and schema is not None and (rest := self._without(schema, frozenset(names))):
                kept = {field.name: value.get(field.name) for field in rest.fields}
                record = replace(record, **{part: kept, f"{part}_schema": rest})
        return record

    def _schema_without(self, struct: DataType, names: frozenset[str]) -> DataType | None:
        required_stay = self._config[self.DROP_FIELDS_KEEP_SCHEMA_COMPATIBLE]
        kept = [old for old in struct.fields if old.name not in names or (required_stay and not old.type.optional)]
        return rebuilt(struct, kept) if len(kept) < len(struct.fields) else None


class UnwrapFromEnvelope(ExtractNewRecordState):
    """The name of ExtractNewRecordState before Debezium 0.10. By default it drops deletes."""

    has_old_defaults = True
