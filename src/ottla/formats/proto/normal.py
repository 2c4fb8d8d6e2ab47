"""The normal form of a `.proto` file: what Confluent's registry keeps of it with ``normalize=true``.

Files that differ only in the order of fields, options, imports and reserved numbers, in how they name types, or in
whether a map is declared as in a descriptor, have the same normal form. Messages keep their order: the position of a
message stands in front of its values.
"""

from collections.abc import Iterator, Sequence
from typing import Any

from msgspec.structs import astuple, replace

from ottla.formats.proto.names import Names
from ottla.formats.proto.schema import (
    SCALARS,
    Enum,
    Extend,
    ExtensionRanges,
    Field,
    Message,
    OneOf,
    Option,
    ProtoFile,
    Range,
    Reserved,
    Service,
    Word,
    option_path,
)
from ottla.formats.proto.tokens import integer_of


def normalize_proto(names: Names) -> ProtoFile:
    """Return the normal form of the file of ``names``. Raises ``ProtoError`` for a type that does not exist."""
    return _Normal(names).file()


def without_extensions(file: ProtoFile) -> ProtoFile:
    """Return a file without what it adds to messages of others, and without options that other programs declare."""
    return replace(
        file,
        extends=(),
        options=_own(file.options),
        messages=tuple(map(_plain_message, file.messages)),
        enums=tuple(map(_plain_enum, file.enums)),
        services=tuple(
            replace(
                one, options=_own(one.options), rpcs=tuple(replace(rpc, options=_own(rpc.options)) for rpc in one.rpcs)
            )
            for one in file.services
        ),
    )


def _own(options: Sequence[Option]) -> tuple[Option, ...]:
    return tuple(one for one in options if one.name[0] != "(" or one.name.startswith(("(confluent.", "(.confluent.")))


def _plain_message(message: Message) -> Message:
    return replace(
        message,
        extends=(),
        extensions=(),
        options=_own(message.options),
        fields=_plain_fields(message.fields),
        oneofs=tuple(
            replace(one, options=_own(one.options), fields=_plain_fields(one.fields)) for one in message.oneofs
        ),
        messages=tuple(map(_plain_message, message.messages)),
        enums=tuple(map(_plain_enum, message.enums)),
    )


def _plain_fields(fields: Sequence[Field]) -> tuple[Field, ...]:
    return tuple(replace(one, options=_own(one.options)) for one in fields)


def _plain_enum(enum: Enum) -> Enum:
    values = tuple(replace(one, options=_own(one.options)) for one in enum.values)
    return replace(enum, options=_own(enum.options), values=values)


class _Normal:
    def __init__(self, names: Names) -> None:
        self._names = names
        self._is_edition = names.file.is_edition

    def file(self) -> ProtoFile:
        file = self._names.file
        scope = file.package
        return ProtoFile(
            syntax="" if file.syntax == "proto2" else file.syntax,
            package=scope,
            imports=tuple(sorted(set(file.imports))),
            public_imports=tuple(sorted(set(file.public_imports))),
            weak_imports=file.weak_imports,
            option_imports=file.option_imports,
            options=self._options(file.options, scope),
            messages=self._messages(file.messages, scope),
            enums=tuple(self._enum(one, scope) for one in file.enums),
            extends=self._extends(file.extends, scope),
            services=tuple(self._service(one, scope) for one in file.services),
        )

    def _messages(self, messages: Sequence[Message], scope: str) -> tuple[Message, ...]:
        return tuple(self._message(one, scope) for one in messages if not one.is_map_entry)

    def _message(self, message: Message, scope: str) -> Message:
        scope = f"{scope}.{message.name}" if scope else message.name
        oneofs = [self._oneof(one, scope) for one in message.oneofs if one.fields]
        extensions: list[ExtensionRanges] = []
        for statement in message.extensions:
            options = self._options(statement.options, scope)
            extensions += [ExtensionRanges((numbers,), options) for numbers in statement.ranges]
        return Message(
            name=message.name,
            fields=self._fields(message.fields, scope),
            oneofs=tuple(sorted(oneofs, key=lambda one: one.fields[0].number)),
            messages=self._messages(message.messages, scope),
            enums=tuple(self._enum(one, scope) for one in message.enums),
            extends=self._extends(message.extends, scope),
            options=self._options(message.options, scope),
            reserved=self._reserved(message.reserved),
            extensions=tuple(sorted(extensions, key=lambda statement: astuple(statement.ranges[0]))),
            visibility=message.visibility,
        )

    def _oneof(self, oneof: OneOf, scope: str) -> OneOf:
        return OneOf(
            name=oneof.name, fields=self._fields(oneof.fields, scope), options=self._options(oneof.options, scope)
        )

    def _fields(self, fields: Sequence[Field], scope: str) -> tuple[Field, ...]:
        return tuple(sorted((self._field(one, scope) for one in fields), key=lambda one: one.number))

    def _field(self, field: Field, scope: str) -> Field:
        field = replace(field, options=self._options(field.options, scope))
        if self._is_edition and field.label == "optional":
            field = replace(field, label="")
        if field.group is not None:
            return replace(field, group=self._message(field.group, scope))
        entry = self._names.map_entry(field, scope)
        if entry is not None:
            key, value = entry.fields
            field = replace(field, label="", key_type=key.type, type=value.type)
        return replace(field, type=self._type(field.type, scope))

    def _type(self, name: str, scope: str) -> str:
        return name if name in SCALARS else f".{self._names.find(name, scope).name}"

    def _extends(self, extends: Sequence[Extend], scope: str) -> tuple[Extend, ...]:
        targets: dict[str, list[Field]] = {}
        for extend in extends:
            targets.setdefault(self._type(extend.type, scope), []).extend(extend.fields)
        return tuple(Extend(type=name, fields=self._fields(fields, scope)) for name, fields in targets.items())

    def _enum(self, enum: Enum, scope: str) -> Enum:
        values = (replace(one, options=self._options(one.options, scope)) for one in enum.values)
        # An open enum has to begin with zero, also if it has negative values.
        return Enum(
            name=enum.name,
            values=tuple(sorted(values, key=lambda value: (value.number != 0, value.number, value.name))),
            options=self._options(enum.options, scope),
            reserved=self._reserved(enum.reserved),
            visibility=enum.visibility,
        )

    def _reserved(self, reserved: Reserved) -> Reserved:
        """Return a group for each number or range, in order, and behind them one for each name."""
        parts = [part for group in reserved for part in group]
        ranges = sorted(
            (part for part in parts if isinstance(part, Range)), key=lambda part: (part.first, str(part.last))
        )
        names = sorted(part.text if isinstance(part, Word) else part for part in parts if not isinstance(part, Range))
        spelled = (
            Word(name) if self._is_edition and name.isascii() and name.isidentifier() else name for name in names
        )
        return (*((numbers,) for numbers in ranges), *((name,) for name in spelled))

    def _service(self, service: Service, scope: str) -> Service:
        rpcs = (
            replace(
                one,
                request=self._type(one.request, scope),
                response=self._type(one.response, scope),
                options=self._options(one.options, scope),
            )
            for one in service.rpcs
        )
        return Service(name=service.name, rpcs=tuple(rpcs), options=self._options(service.options, scope))

    # Options

    def _options(self, options: Sequence[Option], scope: str) -> tuple[Option, ...]:
        """Sort options by name. The parts of a custom option become one message, and features are given one by one."""
        values: dict[str, list[Any]] = {}
        for option in (self._option(part, scope) for given in options for part in _features_apart(given)):
            values.setdefault(option.name, []).append(option.value)
        found: list[Option] = []
        for name in sorted(values, key=lambda name: name.strip("()")):
            extension = self._names.extension(name[1:-1], "") if name.startswith("(") else None
            if extension is not None and extension.field.label != "repeated":
                found.append(Option(name, _merged(values[name])))
            else:
                found += [Option(name, value) for value in values[name]]
        return tuple(found)

    def _option(self, option: Option, scope: str) -> Option:
        value = _normal_value(option.value)
        first, *rest = option_path(option.name)
        extension = self._names.extension(first[1:-1], scope) if first.startswith("[") else None
        if extension is None and not first.startswith("[."):
            return Option(option.name, value)
        for part in reversed(rest):
            value = {self._key(part, scope): value}
        return Option(f"({first[2:-1] if extension is None else extension.name})", value)

    def _key(self, part: str, scope: str) -> str:
        extension = self._names.extension(part[1:-1], scope) if part.startswith("[") else None
        return part if extension is None else f"[{extension.name}]"


def _features_apart(option: Option) -> Iterator[Option]:
    """Yield ``features = { name: X }``, as a descriptor has it, as ``features.name = X``; any other option as it is."""
    is_literal = option.name.partition(".")[0] == "features" and isinstance(option.value, dict) and option.value
    # Only a literal can give an enum's value by its number.
    if not is_literal or any(isinstance(value, Word) and value.text.isdigit() for value in option.value.values()):
        yield option
        return
    for key, value in option.value.items():
        part = f"({key[1:-1]})" if key.startswith("[") else key
        yield from _features_apart(Option(f"{option.name}.{part}", value))


def _normal_value(value: Any, *, inner: bool = False) -> Any:
    if isinstance(value, Word):
        number = None if value.text == "-0" else integer_of(value.text)
        return value if number is None else Word(str(number))
    if isinstance(value, list):
        values = [_normal_value(item, inner=True) for item in value]
        return values[0] if inner and len(values) == 1 else values
    if isinstance(value, dict):
        return {name: _normal_value(value[name], inner=True) for name in sorted(value) if value[name] != []}
    return value


def _merged(values: Sequence[Any]) -> Any:
    """Return one value for an option, or a field within it, that is given in parts."""
    if len(values) == 1:
        return values[0]
    if not all(isinstance(value, dict) for value in values):
        return [item for value in values for item in (value if isinstance(value, list) else [value])]
    fields: dict[str, list[Any]] = {}
    for value in values:
        for name, part in value.items():
            fields.setdefault(name, []).append(part)
    return {name: _merged(fields[name]) for name in sorted(fields)}
