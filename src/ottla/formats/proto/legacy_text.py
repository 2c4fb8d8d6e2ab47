"""The text that earlier releases stored for a schema, so that the registry still finds those versions.

They printed some schemas in a way that protoc does not accept:

- reserved names of an edition in quotes, and a NUL character in a string without an escape;
- from a descriptor: ``optional`` in an edition, the default of a ``bytes`` field escaped twice, and among any options
  also the zeros of custom options that a proto3 file declares.

They also lost declarations: ``weak`` and ``option`` of imports, the options of extension ranges, and from a
descriptor ``export``, ``local`` and the features of C++, Go and Java.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from ottla.formats.proto.descriptor_reader import is_descriptor, load_proto
from ottla.formats.proto.features import Features
from ottla.formats.proto.known import COMPILER_FILES
from ottla.formats.proto.names import Extension, Names
from ottla.formats.proto.normal import normalize_proto
from ottla.formats.proto.options import NOT_OPTIONS
from ottla.formats.proto.parser import parse_proto
from ottla.formats.proto.printer import print_proto
from ottla.formats.proto.schema import (
    SCALARS,
    Enum,
    Extend,
    ExtensionRanges,
    Field,
    Message,
    Option,
    ProtoError,
    ProtoFile,
    Reserved,
    Service,
    Word,
)
from ottla.formats.proto.tokens import escape_bytes

_ESCAPED_NUL: Final = re.compile(r"(\\\\)|\\000")
_ZEROS: Final = {"string": "", "bytes": "", "bool": Word("false"), "float": Word("0.0"), "double": Word("0.0")}
MapOptions = Callable[[str, tuple[Option, ...]], tuple[Option, ...]]
"""Changes the options of a declaration, whose kind is ``File``, ``Field`` and so on."""


class EarlierText:
    """Recognizes what an earlier release stored for a schema with its references. Raises ``ProtoError``.

    With ``lossy`` the stored text may lack declarations. That is right for a look-up, but a registration has to store
    them.
    """

    def __init__(self, text: str, references: Mapping[str, str], *, normalize: bool, lossy: bool) -> None:
        files = {name: load_proto(referenced) for name, referenced in references.items()}
        if lossy:
            files = {**dict.fromkeys(COMPILER_FILES, ProtoFile()), **files}
        names = self._names = Names(load_proto(text, files), files)
        described = self._described = is_descriptor(text)
        self._zeros: dict[str, dict[str, Option]] = {}
        options = self._with_zeros if described else lambda _, options: options
        file = _Rewrite(options, described=described, lossy=lossy).file(names.file)
        self._file = normalize_proto(Names(file, names.files)) if normalize else file
        self._text = _ESCAPED_NUL.sub(lambda found: found[1] or "\0", print_proto(self._file))

    def matches(self, stored: str) -> bool:
        if stored == self._text or not self._described or len(stored) != len(self._text):
            return stored == self._text
        # Options were in the order of their bytes, which depends on the version of protoc.
        by_name = _Rewrite(lambda _, options: tuple(sorted(options, key=lambda option: option.name)))
        try:
            return by_name.file(parse_proto(stored)) == by_name.file(parse_proto(self._text))
        except ProtoError:
            return False

    def _with_zeros(self, kind: str, options: tuple[Option, ...]) -> tuple[Option, ...]:
        if all(option.name in NOT_OPTIONS for option in options):
            return options
        if kind not in self._zeros:
            extensions = self._names.extensions_of(f"google.protobuf.{kind}Options")
            zeros = (self._zero(extension) for extension in sorted(extensions, key=lambda added: added.field.number))
            self._zeros[kind] = {zero.name: zero for zero in zeros if zero is not None}
        zeros_of_kind = self._zeros[kind]
        given = {option.name: option for option in options if option.name in zeros_of_kind}
        return (*(zeros_of_kind | given).values(), *(option for option in options if option.name not in given))

    def _zero(self, extension: Extension) -> Option | None:
        field, file = extension.field, self._names.files.get(extension.origin, self._names.file)
        if field.label or Features(file).has_presence(field):
            return None
        if field.type in SCALARS:
            return Option(f"({extension.name})", _ZEROS.get(field.type, Word("0")))
        declared = self._names.get(field.type, extension.scope)
        if declared is None or not isinstance(declared.type, Enum) or not declared.type.values:
            return None
        return Option(f"({extension.name})", Word(declared.type.values[0].name))


class _Rewrite:
    def __init__(self, options: MapOptions, *, described: bool = False, lossy: bool = False) -> None:
        self._options = options
        self._described = described
        self._lossy = lossy
        self._label = ""

    def file(self, file: ProtoFile) -> ProtoFile:
        self._label = "optional" if self._described and file.is_edition else ""
        if self._lossy:
            dropped = file.option_imports if self._described else frozenset()
            imports = tuple(name for name in file.imports if name not in dropped)
            file = replace(file, imports=imports, weak_imports=frozenset(), option_imports=frozenset())
        return replace(
            file,
            options=self._options("File", file.options),
            messages=tuple(map(self._message, file.messages)),
            enums=tuple(map(self._enum, file.enums)),
            extends=self._extends(file.extends),
            services=tuple(map(self._service, file.services)),
        )

    def _message(self, message: Message) -> Message:
        oneofs = (
            replace(oneof, options=self._options("Oneof", oneof.options), fields=self._fields(oneof.fields, ""))
            for oneof in message.oneofs
        )
        bare = tuple(ExtensionRanges(statement.ranges) for statement in message.extensions)
        return replace(
            message,
            fields=self._fields(message.fields, self._label),
            oneofs=tuple(oneofs),
            messages=tuple(map(self._message, message.messages)),
            enums=tuple(map(self._enum, message.enums)),
            extends=self._extends(message.extends),
            options=self._options("Message", message.options),
            reserved=_quoted(message.reserved),
            extensions=bare if self._lossy else message.extensions,
            visibility="" if self._lossy and self._described else message.visibility,
        )

    def _fields(self, fields: Sequence[Field], label: str) -> tuple[Field, ...]:
        return tuple(self._field(field, label) for field in fields)

    def _field(self, field: Field, label: str) -> Field:
        options = self._options("Field", field.options)
        if self._described and field.type == "bytes":
            options = tuple(
                Option("default", escape_bytes(option.value)) if option.name == "default" else option
                for option in options
            )
        group = None if field.group is None else self._message(field.group)
        return replace(field, label=field.label or label, options=options, group=group)

    def _extends(self, extends: Sequence[Extend]) -> tuple[Extend, ...]:
        return tuple(replace(extend, fields=self._fields(extend.fields, self._label)) for extend in extends)

    def _enum(self, enum: Enum) -> Enum:
        return replace(
            enum,
            values=tuple(replace(value, options=self._options("EnumValue", value.options)) for value in enum.values),
            options=self._options("Enum", enum.options),
            reserved=_quoted(enum.reserved),
            visibility="" if self._lossy and self._described else enum.visibility,
        )

    def _service(self, service: Service) -> Service:
        rpcs = tuple(replace(rpc, options=self._options("Method", rpc.options)) for rpc in service.rpcs)
        return replace(service, rpcs=rpcs, options=self._options("Service", service.options))


def _quoted(reserved: Reserved) -> Reserved:
    return tuple(tuple(part.text if isinstance(part, Word) else part for part in group) for group in reserved)
