"""TimezoneConverter: the timestamps of a change event in another time zone."""

import re
import time
from collections.abc import Collection, Mapping
from datetime import date, datetime, timedelta, timezone
from functools import lru_cache, partial
from typing import Any, Final

from msgspec.structs import replace

from ottla.connect.api import DataType, Definition, Record, Setting, Transform, Type, Values
from ottla.connect.transforms.debezium.envelopes import is_envelope
from ottla.connect.transforms.parts import CACHE_SIZE, fields_reader, on_fields, text
from ottla.formats.java.datetimes.zones import offset_text, zone_of
from ottla.formats.types.conversion import Convert
from ottla.formats.types.debezium import TIME
from ottla.formats.types.temporal import epoch_milliseconds, timestamp_of
from ottla.formats.values.iso_time import parse_iso_time

_PER_SECOND: Final[Mapping[str | None, int]] = {
    **dict.fromkeys((f"{TIME}Timestamp", "ts_ms"), 10**3),
    **dict.fromkeys((f"{TIME}MicroTimestamp", "ts_us"), 10**6),
    **dict.fromkeys((f"{TIME}NanoTimestamp", "ts_ns"), 10**9),
}
_FRACTION: Final = re.compile(r"\.[0-9]+")
_STRUCTS: Final = ("before", "after", "source")
_read: Final = fields_reader(None, with_defaults=False)


def _rules(entries: Collection[str]) -> dict[tuple[str, str], set[str]]:
    """Return the fields by what a rule matches: ``topic``, ``source`` or either, and a name."""
    rules: dict[tuple[str, str], set[str]] = {}
    scope = ""
    for entry in entries:
        parts = entry.split(":")
        if len(parts) > 1 and parts[0].lower() in ("topic", "source"):
            scope = parts.pop(0).lower()
        if len(parts) > 2 or not all(parts):
            raise ValueError(
                f"expected source:TABLE, topic:TOPIC or NAME, with an optional :FIELD, but found {entry!r}"
            )
        rules.setdefault((scope, parts[0]), set()).update(parts[1:])
    return rules


class TimezoneConverter(Transform):
    """Gives zoned times another offset, and reads timestamps without a zone as local times of that zone."""

    settings = Definition(
        CONVERTED_TIMEZONE := Setting(
            "converted.timezone", Type.STRING, "Such as `Europe/Paris` or `+02:00`.", required=True, validator=zone_of
        ),
        INCLUDE_LIST := Setting(
            "include.list",
            Type.LIST,
            "What to convert: `source:TABLE` or `topic:TOPIC`, each with an optional `:FIELD`. By default all columns.",
            default=(),
            validator=_rules,
        ),
        EXCLUDE_LIST := Setting("exclude.list", Type.LIST, "What not to convert.", default=(), validator=_rules),
    )

    def __init__(self, config: Values) -> None:
        if config[self.INCLUDE_LIST] and config[self.EXCLUDE_LIST]:
            raise config.error(self.EXCLUDE_LIST, "it cannot be combined with include.list")
        self._zone = zone_of(text(config, self.CONVERTED_TIMEZONE))
        self._includes = bool(config[self.INCLUDE_LIST])
        self._rules = _rules(config[self.INCLUDE_LIST] or config[self.EXCLUDE_LIST])
        self._conversion = lru_cache(CACHE_SIZE)(self._compile)

    def __call__(self, record: Record) -> Record:
        if record.value is None or not is_envelope(record.value_schema):
            return record
        table = (record.value.get("source") or {}).get("table")
        return replace(record, value=self._conversion(record.value_schema, record.topic, table)(record.value))

    def _compile(self, envelope: DataType, topic: str, table: str) -> Convert:
        keys = [("topic", topic), ("source", table), ("", topic), ("", table)]
        listed = next((self._rules[key] for key in keys if key in self._rules), None)

        def is_selected(struct: str, name: str) -> bool:
            if not listed:
                return struct != "source" and self._includes == (listed is not None)
            if struct == "source" and not any(field.startswith("source.") for field in listed):
                return False
            return self._includes == (f"{struct}.{name}" in listed or (struct != "source" and name in listed))

        structs = {}
        for struct in (field for field in envelope.fields if field.name in _STRUCTS):
            conversions = {
                field.name: convert
                for field in struct.type.fields
                if is_selected(struct.name, field.name)
                and (convert := self._converter(struct.name, field.name, field.type))
            }
            structs[struct.name] = on_fields(_read, conversions)
        return on_fields(_read, structs)

    def _converter(self, struct: str, name: str, data_type: DataType) -> Convert | None:
        zone = self._zone
        if struct == "source" and name in _PER_SECOND:
            return lambda count: count + _PER_SECOND[name] * zone.offset_at(count * 1000 // _PER_SECOND[name])
        if data_type.name in _PER_SECOND:
            per_second = _PER_SECOND[data_type.name]
            return lambda count: zone.instant_of(count // per_second * 1000) // 1000 * per_second + count % per_second
        if data_type.kind == "timestamp":
            return lambda moment: timestamp_of(zone.instant_of(epoch_milliseconds(moment)))
        if data_type.name in (f"{TIME}ZonedTimestamp", f"{TIME}ZonedTime"):
            return partial(self._with_offset, has_date=data_type.name.endswith("stamp"))
        return None

    def _with_offset(self, iso: Any, *, has_date: bool) -> str:
        moment = datetime.fromisoformat(iso) if has_date else datetime.combine(date(2000, 1, 1), parse_iso_time(iso))
        offset = self._zone.offset_at(epoch_milliseconds(moment) if has_date else time.time_ns() // 10**6)
        local = (
            moment.astimezone(timezone(timedelta(seconds=offset))).replace(tzinfo=None).isoformat(timespec="seconds")
        )
        fraction = "".join(_FRACTION.findall(iso)).rstrip("0").rstrip(".")
        return (local if has_date else local.partition("T")[2]) + fraction + (offset_text(offset) if offset else "Z")
