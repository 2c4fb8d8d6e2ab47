"""Resolves the features of a field: from the syntax of proto2 and proto3, or from the options of an edition.

It follows "Feature Settings for Editions" in Protobuf's documentation. The features that affect values can be set on a
field or on its file, and have the same defaults in editions 2023 and 2024.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from ottla.formats.proto.names import Names
from ottla.formats.proto.schema import Field, Option, ProtoFile, Word, is_true, option

_NUMBERED: Final[Mapping[str, Sequence[str]]] = {
    "field_presence": ("", "EXPLICIT", "IMPLICIT", "LEGACY_REQUIRED"),
    "repeated_field_encoding": ("", "PACKED", "EXPANDED"),
    "utf8_validation": ("", "", "VERIFY", "NONE"),
    "message_encoding": ("", "LENGTH_PREFIXED", "DELIMITED"),
}
"""The values of each feature by number: a message literal may give the number instead of the name."""


class Features:
    """The features of the fields that one file declares."""

    def __init__(self, file: ProtoFile) -> None:
        self._file = file
        self._inherited = dict(_settings(file.options))

    def has_presence(self, field: Field) -> bool:
        """Return True if a singular scalar field outside of a oneof tells zero from unset."""
        if self._file.is_edition:
            return self._resolve(field, "field_presence") != "IMPLICIT"
        return bool(field.label) or not self._file.is_proto3

    def is_required(self, field: Field) -> bool:
        return field.label == "required" or self._resolve(field, "field_presence") == "LEGACY_REQUIRED"

    def is_packed(self, field: Field) -> bool:
        """Return True if a repeated numeric field is written as one length-prefixed run."""
        if self._file.is_edition:
            return self._resolve(field, "repeated_field_encoding") != "EXPANDED"
        return self._file.is_proto3 if option(field.options, "packed") is None else is_true(field.options, "packed")

    def is_delimited(self, field: Field) -> bool:
        """Return True if a message field is written between two tags, as a group is."""
        return field.group is not None or self._resolve(field, "message_encoding") == "DELIMITED"

    def allows_invalid_utf8(self, field: Field) -> bool:
        """Return True if the schema explicitly turns UTF-8 validation off for a string field."""
        return self._resolve(field, "utf8_validation") == "NONE"

    def _resolve(self, field: Field, feature: str) -> str | None:
        return dict(_settings(field.options)).get(feature) or self._inherited.get(feature)


def features_by_origin(names: Names) -> Mapping[str, Features]:
    """Return the features of a file and of its imports, by ``Declared.origin``."""
    return {origin: Features(file) for origin, file in (*names.files.items(), ("", names.file))}


def _settings(options: Sequence[Option]) -> Iterator[tuple[str, str]]:
    """Yield features with their values, given as ``features.name = X`` or as ``features = { name: X }``."""
    for setting in options:
        prefix, _, feature = setting.name.partition(".")
        if prefix != "features":
            continue
        values = setting.value if isinstance(setting.value, Mapping) and not feature else {feature: setting.value}
        for name, value in values.items():
            if name in _NUMBERED and isinstance(value, Word):
                by_number = {str(number): text for number, text in enumerate(_NUMBERED[name])}
                yield name, by_number.get(value.text, value.text)
