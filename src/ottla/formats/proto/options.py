"""Options between the form in which a text has them and the message in which a descriptor has them.

Custom options are extensions of the messages in `google/protobuf/descriptor.proto`. Descriptors are read and written by
our own copy of that file, so the version of the library does not limit the editions that they may have.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from ottla.formats.proto.known import known_file
from ottla.formats.proto.names import Names
from ottla.formats.proto.schema import Enum, Option, ProtoError, Word, option_path
from ottla.formats.proto.tokens import integer_of
from ottla.formats.proto.values.layouts import Layout, Slot
from ottla.formats.proto.values.scalars import ZEROS

if TYPE_CHECKING:
    from ottla.formats.proto.codec import MessageCodec

FILE: Final = "google.protobuf.FileDescriptorProto"
SOURCE: Final = "google/protobuf/descriptor.proto"
ITSELF: Final = "the file itself"
"""The name under which a file is imported to find the options that it declares."""
NOT_OPTIONS: Final = frozenset(("default", "json_name"))
"""They stand among the options of a field, and are attributes of it."""
_BOOLS: Final = dict.fromkeys(("true", "True", "t", "1"), True) | dict.fromkeys(("false", "False", "f", "0"), False)


class Options:
    """Translates the options that ``names`` declares. ``codec`` reads and writes descriptors with them."""

    def __init__(self, names: Names) -> None:
        self._names = names
        self._codecs: dict[str, MessageCodec] = {}
        self._slots_by_key: dict[Layout, Mapping[str, Slot]] = {}
        self.codec = self._codec(FILE)
        self._layouts = {layout.name: layout for layout in self.codec.layouts}

    def message(self, kind: str, options: Sequence[Option], scope: str) -> dict[str, Any]:
        """Return options as the message ``{kind}Options``. Those that are not declared are left out. Raises
        ``ProtoError`` for a value of the wrong type."""
        message: dict[str, Any] = {}
        for option in options:
            if option.name in NOT_OPTIONS:
                continue
            literal = option.value
            for key in reversed(option_path(option.name)):
                literal = {key: literal}
            try:
                self._merge(message, self._layouts[f"google.protobuf.{kind}Options"], literal, scope)
            except ProtoError as error:
                raise ProtoError(f"option {option.name} in {scope or 'the file'}: {error}") from None
        return message

    def listed(self, kind: str, message: Mapping[str, Any]) -> tuple[Option, ...]:
        """Return the options that a message ``{kind}Options`` holds."""
        return tuple(self._listed(self._layouts[f"google.protobuf.{kind}Options"], message))

    def _codec(self, name: str) -> "MessageCodec":
        from ottla.formats.proto.codec import MessageCodec  # noqa: PLC0415 - schemas in text form need no library

        if name not in self._codecs:
            self._codecs[name] = MessageCodec(self._names, name, raw=True)
        return self._codecs[name]

    def _slots(self, layout: Layout) -> Mapping[str, Slot]:
        """Return the fields of a message by the keys that a literal may have for them."""
        if layout not in self._slots_by_key:
            slots = {}
            for slot in layout.slots:
                if slot.is_delimited and isinstance(slot.type, Layout):
                    slots[slot.type.name.rpartition(".")[2]] = slot
                # Confluent's parser takes an extension without its package from anywhere.
                if slot.name.startswith("["):
                    slots["[" + slot.name[1:].rpartition(".")[2]] = slot
            self._slots_by_key[layout] = slots | {slot.name: slot for slot in layout.slots}
        return self._slots_by_key[layout]

    # From text

    def _merge(self, message: dict[str, Any], layout: Layout, literal: Any, scope: str) -> dict[str, Any]:
        """Add the fields of a literal to a message, and return the message."""
        if not isinstance(literal, Mapping):
            raise ProtoError(f"{layout.name} needs a message literal in braces")
        for key, given in literal.items():
            if "/" in key and layout.name == "google.protobuf.Any":
                codec = self._codec(key[1:-1].rpartition("/")[2])
                packed = codec.encode(self._merge({}, codec.layouts[0], given, scope))
                message |= {"type_url": key[1:-1], "value": packed}
                continue
            extension = self._names.extension(key[1:-1], scope) if key.startswith("[") else None
            slot = self._slots(layout).get(key if extension is None else f"[{extension.name}]")
            if slot is not None:
                for value in given if isinstance(given, list) else [given]:
                    self._set(message, slot, value, scope)
        return message

    def _set(self, message: dict[str, Any], slot: Slot, value: Any, scope: str) -> None:
        if not isinstance(slot.type, Layout):
            if slot.is_repeated:
                message.setdefault(slot.name, []).append(scalar_of(value, slot.type))
            else:
                message[slot.name] = scalar_of(value, slot.type)
        elif slot.is_map:
            entry = self._merge({}, slot.type, value, scope)
            key, content = (entry.get(part.name, _unset(part)) for part in slot.type.slots)
            message.setdefault(slot.name, {})[key] = content
        elif slot.is_repeated:
            message.setdefault(slot.name, []).append(self._merge({}, slot.type, value, scope))
        else:
            self._merge(message.setdefault(slot.name, {}), slot.type, value, scope)

    # To text

    def _listed(self, layout: Layout, message: Mapping[str, Any]) -> Iterator[Option]:
        for key, value in self._literal(layout, message).items():
            name = f"({key[1:-1]})" if key.startswith("[") else key
            yield from (Option(name, item) for item in (value if isinstance(value, list) else [value]))

    def _literal(self, layout: Layout, message: Mapping[str, Any]) -> dict[str, Any]:
        """Return a message as the parser makes it of a literal."""
        literal: dict[str, Any] = {}
        for key, value in message.items():
            slot = self._slots(layout)[key]
            if not slot.is_repeated:
                literal[key] = self._text(slot, value)
            elif value:
                items = [{"key": name, "value": item} for name, item in value.items()] if slot.is_map else value
                literal[key] = [self._text(slot, item) for item in items]
        return literal

    def _text(self, slot: Slot, value: Any) -> Any:
        if isinstance(slot.type, Layout):
            return self._literal(slot.type, value)
        if isinstance(value, bytes):
            return value.decode("utf-8", "surrogateescape")
        if isinstance(value, str):
            return Word(value) if isinstance(slot.type, Enum) else value
        return Word(str(value).lower())


def options_for(names: Names) -> Options:
    """Return the translator of the options that a file and its imports declare."""
    if not names.has_extensions:
        return standard_options()
    return Options(_descriptor_names({**names.files, ITSELF: names.file}))


@cache
def standard_options() -> Options:
    """Return the translator of Protobuf's own options."""
    return Options(_descriptor_names({}))


def scalar_of(value: Any, kind: str | Enum) -> Any:
    """Return what the value of an option means for a scalar or an enum. Raises ``ProtoError``."""
    found: Any = None
    if isinstance(value, str) and kind in ("string", "bytes"):
        found = value.encode("utf-8", "surrogateescape")
    elif isinstance(value, Word | str) and kind not in ("string", "bytes"):
        # Confluent's parser also takes a number, a bool or an enum's value in quotes.
        text = value if isinstance(value, str) else value.text
        found = _BOOLS.get(text) if kind == "bool" else integer_of(text)
        if isinstance(kind, Enum) and found is None:
            found = text
        elif kind in ("float", "double"):
            found = _float(text) if not found else float(found)
    if found is None:
        expected = kind.name if isinstance(kind, Enum) else kind
        raise ProtoError(f"{value.text if isinstance(value, Word) else value!r} is not a valid {expected}")
    return found


def _float(text: str) -> float | None:
    for spelling in (text, text[:-1] if text.endswith(("f", "F")) else ""):
        try:
            return float(spelling)
        except ValueError:
            continue
    return None


def _unset(slot: Slot) -> Any:
    if isinstance(slot.type, str):
        return ZEROS[slot.type]
    return {} if isinstance(slot.type, Layout) else 0


def _descriptor_names(files: Mapping[str, Any]) -> Names:
    """Return names in which our own `descriptor.proto` comes before any that is registered."""
    source = known_file(SOURCE)
    assert source is not None
    return Names(source, files)
