"""The decoder of one part of a topic's records: their keys, or their values."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Any, Self

import pyarrow as pa
from msgspec import Struct, field
from msgspec.structs import replace

from ottla.analytics.decoding.arrays import build_array
from ottla.analytics.decoding.columns import UNKNOWN, WINDOW_TIME, key_type, to_arrow, windowed_type
from ottla.analytics.decoding.declarations import with_declared
from ottla.analytics.decoding.encodings import (
    BINARY,
    TEXT,
    Encoding,
    Payloads,
    SchemasMissingError,
    detect_format,
    encoding_of,
    split_by_writer,
)
from ottla.analytics.decoding.evolution import rebase
from ottla.analytics.decoding.inference import widen
from ottla.analytics.decoding.records import Serialized
from ottla.analytics.decoding.subjects import Subjects
from ottla.analytics.decoding.versions import Versions
from ottla.analytics.decoding.writers import Writer
from ottla.analytics.errors import AnalyticsError
from ottla.formats.detection.detector import Detected
from ottla.formats.detection.keys import PRIMITIVES, WindowedKey, WindowKind, split_window
from ottla.formats.types.model import DataType
from ottla.records.columns import take


class Reading(Struct, frozen=True):
    """The keys or the values of some records. ``faults`` has the reason for each bad one, by its index."""

    values: Sequence[Any]
    array: pa.Array
    faults: dict[int, str]


class Widening(Struct, frozen=True):
    """The wider decoder that some valid records need, with the index of the first of them and the reason."""

    decoder: "PartDecoder"
    index: int
    reason: str


class PartDecoder(Struct, frozen=True, kw_only=True, eq=False, dict=True):
    """Decodes the keys or the values of a topic. Methods raise ``AnalyticsError`` and ``RegistryClientError``."""

    topic: str
    subjects: Subjects | None
    declared: DataType | None = None
    """The user's type of the whole key or value."""
    declared_columns: Mapping[str, DataType] = {}
    uniform: frozenset[str] = frozenset()
    """The fields, in lower case, in which a value of another than the most frequent type is a bad record."""
    detected: Detected | None = None
    """None while only nulls have been seen."""
    encoding: Encoding | None = None
    """That of the detected format, without its window."""
    used: Mapping[Writer, int] = {}
    """The writers that records have named, each with the timestamp of such a record."""
    versions: Versions = field(default_factory=Versions)
    found: DataType = UNKNOWN
    """The type of the versions, as values have widened it."""

    @cached_property
    def type(self) -> DataType:
        return self.payload_type if self.window is None else windowed_type(self.payload_type, self.window)

    @cached_property
    def payload_type(self) -> DataType:
        """The type without the window."""
        try:
            return with_declared(key_type(self.declared, self.window) or self.found, self.declared_columns)
        except ValueError as error:
            raise AnalyticsError(f"topic {self.topic}: {error}") from None

    @property
    def window(self) -> WindowKind | None:
        return None if self.detected is None else self.detected.window

    @property
    def is_text(self) -> bool:
        """True if any valid UTF-8 fits."""
        return self.encoding is TEXT and self.type.kind == "string"

    @property
    def binary_format(self) -> Detected | None:
        """The format of primitives and windowed keys that only their bytes suggest, and no schema or declared type."""
        detected = self.detected
        if detected is None or detected.name == "registered" or self.declared is not None:
            return None
        return detected if detected.name in PRIMITIVES or detected.window is not None else None

    def with_current_versions(self) -> Self:
        """Return the decoder with the versions that the registry has now, if it has the records' schemas."""
        if self.subjects is None or self.encoding not in (None, self.subjects):
            return self
        return self._with_writers(self.subjects.versions(list(self.used)))

    def widened(self, records: Serialized) -> "PartDecoder":
        """Return the decoder that all valid ones of some records fit: this one if they already do."""
        decoder = self
        while isinstance(outcome := decoder.read(records), Widening):
            decoder = outcome.decoder
        return decoder

    def read(self, records: Serialized) -> Reading | Widening:
        """Return the records as an array of ``type``, unless valid ones need another decoder."""
        count = len(records.data)
        if records.data.count(None) == count:
            return Reading(records.data, pa.nulls(count, to_arrow(self.type)), {})
        if self.encoding is None:
            first = next(index for index, data in enumerate(records.data) if data is not None)
            return Widening(self._with_encoding(records), first, f"no sampled record has a {records.part}")
        if self.is_text:
            with suppress(ValueError):  # Most keys are text. Arrow checks that without making objects.
                return Reading(records.data, pa.array(records.data, pa.binary()).cast(pa.string()), {})
        if self.window is None:
            outcome = self._read_payloads(self.encoding, records)
        else:
            outcome = self._read_windowed(self.encoding, self.window, records)
        if self.binary_format is not None and isinstance(outcome, Reading) and outcome.faults:
            # The sample was misleading. A BLOB holds these records too.
            index = min(outcome.faults)
            return Widening(self._with_format(Detected("binary"), BINARY), index, outcome.faults[index])
        return outcome

    def _read_windowed(self, encoding: Encoding, window: WindowKind, records: Serialized) -> Reading | Widening:
        windows = [None if data is None else split_window(data, window) for data in records.data]
        keys = replace(records, data=[None if windowed is None else windowed.key for windowed in windows])
        outcome = self._read_payloads(encoding, keys)
        if isinstance(outcome, Widening):
            return outcome
        faults = outcome.faults
        for index, data in enumerate(records.data):
            if data is not None and windows[index] is None:
                faults[index] = f"it does not end in a {window} window, unlike the sampled keys"
        array = _windowed_array(outcome.array, windows, self.type)
        return Reading(_windowed_values(outcome.values, windows), array, faults)

    def _read_payloads(self, encoding: Encoding, records: Serialized) -> Reading | Widening:
        faults: dict[int, str] = {}
        groups = split_by_writer(encoding, records, faults.setdefault)
        if unknown := [group for group in groups if group.writer not in self.versions.writers]:
            return Widening(self._with_used(groups, records), unknown[0].indexes[0], "no sampled record has its schema")
        values = self.versions.read(groups, len(records.data), faults.setdefault)
        if self.found == UNKNOWN and (found := self._widen(values)) != UNKNOWN:
            first = next(index for index, value in enumerate(values) if value is not None)
            return Widening(replace(self, found=found), first, f"no sampled record has a {records.part}")
        misfits: dict[int, str] = {}
        array = build_array(values, self.payload_type, misfits.setdefault)
        return self._widening(values, misfits) or Reading(values, array, misfits | faults)

    def _with_encoding(self, sample: Serialized) -> Self:
        try:
            detected = detect_format(sample, self.subjects, self.declared)
        except SchemasMissingError as problem:
            raise AnalyticsError(
                f"the {sample.part}s of topic {self.topic} have schema ids, but {problem}; give the URL of their "
                f"registry with registry=, or declare the column _{sample.part} with types= as BLOB, or as BIGINT if "
                "it has 8-byte integers"
            ) from None
        return self._with_format(detected, encoding_of(detected, self.subjects, self.declared))

    def _with_format(self, detected: Detected, encoding: Encoding) -> Self:
        return replace(self, detected=detected, encoding=encoding, used={}, versions=Versions(), found=UNKNOWN)

    def _with_used(self, groups: Sequence[Payloads], records: Serialized) -> Self:
        timestamps = records.timestamps()
        used = {group.writer: timestamps[group.indexes[0]] for group in groups} | dict(self.used)
        # Schemas in Connect's envelope have no version numbers.
        writers = sorted(used, key=used.__getitem__)
        if isinstance(self.encoding, Subjects):
            writers = self.encoding.versions(writers)
        return replace(self._with_writers(writers), used=used)

    def _with_writers(self, writers: Sequence[Writer]) -> Self:
        if tuple(writers) == self.versions.writers:
            return self
        versions = Versions(writers)
        return replace(self, versions=versions, found=rebase(self.found, self.versions.type, versions.type))

    def _widen(self, values: Sequence[Any]) -> DataType:
        return widen(self.found, values, self.versions.type, self.uniform)

    def _widening(self, values: Sequence[Any], misfits: dict[int, str]) -> Widening | None:
        """Return a wider decoder if it holds values that do not fit now. A record that stays bad changes no column."""
        indexes = sorted(misfits)
        while indexes:
            candidates = take(values, indexes)
            wider = replace(self, found=self._widen(candidates))
            if wider.type == self.type:
                break
            bad: dict[int, str] = {}
            build_array(candidates, wider.payload_type, bad.setdefault)
            if not bad:
                return Widening(wider, indexes[0], misfits[indexes[0]])
            # These stay bad. Report the reason that remains with the wider type, and not a new field.
            misfits.update({indexes[position]: reason for position, reason in bad.items()})
            indexes = [index for position, index in enumerate(indexes) if position not in bad]
        return None


def _windowed_array(keys: pa.Array, windows: Sequence[WindowedKey | None], column: DataType) -> pa.Array:
    """Return the array of a ``windowed_type`` from that of the keys."""
    arrays = [keys]
    for index in range(len(column.fields) - 1):
        times_ms = [None if windowed is None else windowed.times_ms[index] for windowed in windows]
        arrays.append(pa.array(times_ms, pa.timestamp("ms", "UTC")).cast(to_arrow(WINDOW_TIME)))
    nulls = pa.array([windowed is None for windowed in windows], pa.bool_())
    return pa.StructArray.from_arrays(arrays, fields=list(to_arrow(column)), mask=nulls)


def _windowed_values(keys: Sequence[Any], windows: Sequence[WindowedKey | None]) -> list[Any]:
    """Return values that are equal for equal keys in the same window."""
    pairs = zip(keys, windows, strict=True)
    return [None if windowed is None else [key, *windowed.times_ms] for key, windowed in pairs]
