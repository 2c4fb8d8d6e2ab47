"""Reads the text of a `.proto` file: proto2, proto3 and editions.

It follows the grammar of protoc. What the words mean together (numbers used twice, types that do not exist) is checked
by ``checks``.
"""

from collections.abc import Callable
from typing import Any, Final

from msgspec.structs import replace

from ottla.formats.proto.schema import (
    ENUM_MAX,
    NUMBER_MAX,
    Enum,
    EnumValue,
    Extend,
    ExtensionRanges,
    Field,
    Message,
    OneOf,
    Option,
    ProtoFile,
    Range,
    Rpc,
    Service,
    Word,
)
from ottla.formats.proto.tokens import Tokens

LABELS: Final = frozenset(("optional", "required", "repeated"))
SYNTAXES: Final = ("proto2", "proto3")
EDITIONS: Final = ("2023", "2024")
DEPTH_MAX: Final = 64
"""How deep messages, and the values of options, may be nested. protoc allows 32 levels of messages."""
SCOPE_MAX: Final = 1024
"""The most characters in the full name of a package or a message, which every name within it repeats."""
PACKAGE_PARTS_MAX: Final = 101
"""protoc's limit. A name is looked up once for each part."""
COPIED_MAX: Final = 100_000
"""A descriptor repeats the options of an ``extensions`` statement for each of its ranges: the most characters of these
copies in a file."""
VISIBILITIES: Final = ("export", "local")


def parse_proto(text: str) -> ProtoFile:
    """Return what a text declares. Raises ``ProtoError``, which names the line and column."""
    return _Parser(Tokens(text)).file()


class _Parser:
    def __init__(self, tokens: Tokens) -> None:
        self._tokens = tokens
        self._depth = 0
        self._scope_length = 0
        self._copied_length = 0
        self._has_visibility = False

    def file(self) -> ProtoFile:
        tokens = self._tokens
        syntax = self._syntax()
        self._has_visibility = syntax.isdigit() and syntax >= "2024"
        found: dict[str, list[Any]] = {}
        imports: list[tuple[str, str]] = []
        package = ""
        statements: dict[str, tuple[str, Callable[[], Any]]] = {
            "option": ("options", self._option),
            "message": ("messages", self._message),
            "enum": ("enums", self._enum),
            "extend": ("extends", self._extend),
            "service": ("services", self._service),
        }
        while tokens.kind:
            if tokens.take(";"):
                continue
            if tokens.take("package"):
                package = self._package()
            elif tokens.take("import"):
                modifier = tokens.advance() if tokens.text in ("public", "weak", "option") else ""
                imports.append((modifier, tokens.string()))
                tokens.expect(";")
            elif self._has_visibility and tokens.text in VISIBILITIES:
                kind, declared = self._with_visibility()
                found.setdefault(kind, []).append(declared)
            elif tokens.text in statements:
                kind, read = statements[tokens.advance()]
                found.setdefault(kind, []).append(read())
            else:
                raise tokens.expected("message, enum, import, option, package, extend or service")
        file = ProtoFile(
            syntax=syntax,
            package=package,
            imports=tuple(name for modifier, name in imports if modifier != "public"),
            public_imports=tuple(name for modifier, name in imports if modifier == "public"),
            weak_imports=frozenset(name for modifier, name in imports if modifier == "weak"),
            option_imports=frozenset(name for modifier, name in imports if modifier == "option"),
        )
        return replace(file, **{kind: tuple(parts) for kind, parts in found.items()})

    def _syntax(self) -> str:
        tokens = self._tokens
        known = {"syntax": SYNTAXES, "edition": EDITIONS}.get(tokens.text)
        if known is None:
            return ""
        tokens.advance()
        tokens.expect("=")
        unknown = tokens.expected(" or ".join(f'"{name}"' for name in known))
        if tokens.kind != "string" or (syntax := tokens.string()) not in known:
            raise unknown
        tokens.expect(";")
        return syntax

    def _package(self) -> str:
        tokens = self._tokens
        package = tokens.full_name()
        if len(package) > SCOPE_MAX or package.count(".") >= PACKAGE_PARTS_MAX:
            raise tokens.error(f"a package has at most {SCOPE_MAX} characters and {PACKAGE_PARTS_MAX} parts")
        tokens.expect(";")
        return package

    def _with_visibility(self) -> tuple[str, Message | Enum]:
        """Read a message or an enum after ``export`` or ``local``. Return the name of its list, and itself."""
        tokens = self._tokens
        visibility = tokens.advance()
        if tokens.take("message"):
            return "messages", replace(self._message(), visibility=visibility)
        if tokens.take("enum"):
            return "enums", replace(self._enum(), visibility=visibility)
        raise tokens.expected("message or enum")

    # Messages

    def _message(self) -> Message:
        name = self._tokens.name()
        return self._body(name)

    def _body(self, name: str) -> Message:
        tokens = self._tokens
        found: dict[str, list[Any]] = {}
        statements: dict[str, tuple[str, Callable[[], Any]]] = {
            "option": ("options", self._option),
            "message": ("messages", self._message),
            "enum": ("enums", self._enum),
            "extend": ("extends", self._extend),
            "oneof": ("oneofs", self._oneof),
            "reserved": ("reserved", lambda: self._reserved(NUMBER_MAX)),
            "extensions": ("extensions", self._extensions),
        }
        self._enter()
        self._scope_length += len(name) + 1
        if self._scope_length > SCOPE_MAX:
            raise tokens.error(f"the full name of a message has at most {SCOPE_MAX} characters")
        while not tokens.take("}"):
            if tokens.take(";"):
                continue
            if tokens.text in statements and tokens.kind == "name":
                kind, read = statements[tokens.advance()]
                found.setdefault(kind, []).append(read())
            elif self._has_visibility and tokens.text in VISIBILITIES and tokens.peek() in ("message", "enum"):
                kind, declared = self._with_visibility()
                found.setdefault(kind, []).append(declared)
            else:
                found.setdefault("fields", []).append(self._field())
        self._scope_length -= len(name) + 1
        self._depth -= 1
        return replace(Message(name=name), **{kind: tuple(parts) for kind, parts in found.items()})

    def _field(self) -> Field:
        tokens = self._tokens
        label = tokens.advance() if tokens.text in LABELS else ""
        key_type = ""
        if tokens.text == "group":
            tokens.advance()
            return self._group(label)
        if tokens.text == "map":
            tokens.advance()
            if tokens.take("<"):
                key_type = tokens.name()
                tokens.expect(",")
                kind = tokens.full_name()
                tokens.expect(">")
            else:
                kind = f"map{tokens.full_name()}" if tokens.text == "." else "map"
        else:
            kind = tokens.full_name()
        name = tokens.name()
        tokens.expect("=")
        number = tokens.integer()
        options = self._inline_options()
        tokens.expect(";")
        return Field(name=name, number=number, type=kind, label=label, key_type=key_type, options=options)

    def _group(self, label: str) -> Field:
        tokens = self._tokens
        name = tokens.name()
        if not name[0].isupper():
            raise tokens.error(f"the name of group {name!r} must begin with a capital letter")
        tokens.expect("=")
        number = tokens.integer()
        options = self._inline_options()
        return Field(name=name.lower(), number=number, type=name, label=label, options=options, group=self._body(name))

    def _oneof(self) -> OneOf:
        tokens = self._tokens
        name = tokens.name()
        tokens.expect("{")
        fields, options = [], []
        while not tokens.take("}"):
            if tokens.take(";"):
                continue
            if tokens.take("option"):
                options.append(self._option())
            elif tokens.text in LABELS:
                raise tokens.error(f"fields of a oneof have no {tokens.text!r}")
            else:
                fields.append(self._field())
        return OneOf(name=name, fields=tuple(fields), options=tuple(options))

    def _extend(self) -> Extend:
        tokens = self._tokens
        kind = tokens.full_name()
        tokens.expect("{")
        fields = []
        while not tokens.take("}"):
            if not tokens.take(";"):
                fields.append(self._field())
        return Extend(type=kind, fields=tuple(fields))

    def _extensions(self) -> ExtensionRanges:
        tokens = self._tokens
        ranges = self._ranges(NUMBER_MAX)
        start = tokens.offset
        options = self._inline_options()
        self._copied_length += (len(ranges) - 1) * (tokens.offset - start)
        if self._copied_length > COPIED_MAX:
            raise tokens.error(f"options that extension ranges share amount to more than {COPIED_MAX} characters")
        tokens.expect(";")
        return ExtensionRanges(ranges, options)

    def _reserved(self, highest: int) -> tuple[Range | str | Word, ...]:
        tokens = self._tokens
        if tokens.kind in ("string", "name"):
            names: list[str | Word] = []
            while not names or tokens.take(","):
                names.append(tokens.string() if tokens.kind == "string" else Word(tokens.name()))
            tokens.expect(";")
            return tuple(names)
        ranges = self._ranges(highest)
        tokens.expect(";")
        return ranges

    def _ranges(self, highest: int) -> tuple[Range, ...]:
        tokens = self._tokens
        ranges: list[Range] = []
        while not ranges or tokens.take(","):
            first = last = tokens.integer()
            if tokens.take("to"):
                last = highest if tokens.take("max") else tokens.integer()
            if last < first:
                raise tokens.error(f"the range {first} to {last} is empty")
            ranges.append(Range(first, last))
        return tuple(ranges)

    # Enums and services

    def _enum(self) -> Enum:
        tokens = self._tokens
        name = tokens.name()
        tokens.expect("{")
        found: dict[str, list[Any]] = {"values": []}
        while not tokens.take("}"):
            if tokens.take(";"):
                continue
            if tokens.take("option"):
                found.setdefault("options", []).append(self._option())
            elif tokens.take("reserved"):
                found.setdefault("reserved", []).append(self._reserved(ENUM_MAX))
            else:
                constant = tokens.name()
                tokens.expect("=")
                value = EnumValue(name=constant, number=tokens.integer(), options=self._inline_options())
                found["values"].append(value)
                tokens.expect(";")
        return replace(Enum(name=name, values=()), **{kind: tuple(parts) for kind, parts in found.items()})

    def _service(self) -> Service:
        tokens = self._tokens
        name = tokens.name()
        tokens.expect("{")
        rpcs, options = [], []
        while not tokens.take("}"):
            if tokens.take(";"):
                continue
            if tokens.take("option"):
                options.append(self._option())
            else:
                tokens.expect("rpc")
                rpcs.append(self._rpc())
        return Service(name=name, rpcs=tuple(rpcs), options=tuple(options))

    def _rpc(self) -> Rpc:
        tokens = self._tokens
        name = tokens.name()
        request, request_stream = self._message_of_rpc()
        tokens.expect("returns")
        response, response_stream = self._message_of_rpc()
        options = []
        if tokens.take("{"):
            while not tokens.take("}"):
                if not tokens.take(";"):
                    tokens.expect("option")
                    options.append(self._option())
        else:
            tokens.expect(";")
        return Rpc(
            name=name,
            request=request,
            response=response,
            request_stream=request_stream,
            response_stream=response_stream,
            options=tuple(options),
        )

    def _message_of_rpc(self) -> tuple[str, bool]:
        tokens = self._tokens
        tokens.expect("(")
        stream = tokens.peek() != ")" and tokens.take("stream")
        name = tokens.full_name()
        tokens.expect(")")
        return name, stream

    # Options

    def _option(self) -> Option:
        option = self._assignment()
        self._tokens.expect(";")
        return option

    def _inline_options(self) -> tuple[Option, ...]:
        tokens = self._tokens
        if not tokens.take("["):
            return ()
        options = [self._assignment()]
        while tokens.take(","):
            options.append(self._assignment())
        tokens.expect("]")
        return tuple(options)

    def _assignment(self) -> Option:
        tokens = self._tokens
        parts = [self._part()]
        while tokens.take("."):
            parts.append(self._part())
        if len(parts) > DEPTH_MAX:
            raise tokens.error(f"the name of an option has at most {DEPTH_MAX} parts")
        tokens.expect("=")
        return Option(".".join(parts), self._value())

    def _part(self) -> str:
        tokens = self._tokens
        if not tokens.take("("):
            return tokens.name()
        name = tokens.full_name()
        tokens.expect(")")
        return f"({name})"

    def _value(self) -> Any:
        tokens = self._tokens
        if tokens.kind == "string":
            return tokens.string()
        if tokens.text in ("{", "<"):
            return self._mapping()
        if tokens.text == "[":
            return self._list()
        sign = "-" if tokens.take("-") else ""
        if tokens.kind not in ("name", "number"):
            raise tokens.expected("a value")
        return Word(sign + tokens.advance())

    def _list(self) -> list[Any]:
        tokens = self._tokens
        self._enter("[")
        values = []
        while not tokens.take("]"):
            values.append(self._value())
            if tokens.text != "]":
                tokens.expect(",")
        self._depth -= 1
        return values

    def _mapping(self) -> dict[str, Any]:
        """Read a message in the text format. A name that occurs several times has a list of values."""
        tokens = self._tokens
        end = ">" if tokens.text == "<" else "}"
        self._enter(tokens.text)
        found: dict[str, Any] = {}
        while not tokens.take(end):
            name = self._key()
            if not tokens.take(":") and tokens.text not in ("{", "<", "["):
                raise tokens.expected("':'")
            value = self._value()
            if name not in found:
                found[name] = value
            else:
                if not isinstance(found[name], list):
                    found[name] = [found[name]]
                found[name] += value if isinstance(value, list) else [value]
            if not tokens.take(","):
                tokens.take(";")
        self._depth -= 1
        return found

    def _key(self) -> str:
        """Read the name of a field, or in brackets that of an extension or the type URL of an ``Any``."""
        tokens = self._tokens
        if not tokens.take("["):
            return tokens.name()
        parts = [tokens.full_name()]
        while tokens.take("/"):
            parts.append(tokens.full_name())
        tokens.expect("]")
        return f"[{'/'.join(parts)}]"

    def _enter(self, begin: str = "{") -> None:
        self._tokens.expect(begin)
        self._depth += 1
        if self._depth > DEPTH_MAX:
            raise self._tokens.error(f"nested deeper than {DEPTH_MAX} levels")
