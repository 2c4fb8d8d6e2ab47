"""Writes a `.proto` file as Confluent's registry stores it: without comments, its parts in a fixed order."""

from collections.abc import Sequence
from typing import Any, Final

from ottla.formats.proto.schema import (
    ENUM_MAX,
    NUMBER_MAX,
    Enum,
    Extend,
    ExtensionRanges,
    Field,
    Message,
    OneOf,
    Option,
    ProtoFile,
    Range,
    Service,
    Word,
)
from ottla.formats.proto.tokens import escape

INDENT: Final = "  "
SPECIAL: Final = ("default", "json_name")
"""They come behind all other options of a field."""
Lines = list[str]


def print_proto(file: ProtoFile) -> str:
    """Return the canonical text."""
    keyword = "edition" if file.is_edition else "syntax"
    lines = [f'{keyword} = "{file.syntax}";'] if file.syntax else []
    if file.package:
        lines.append(f"package {file.package};")
    parts = (
        _imports(file),
        _options(file.options),
        _types(file.messages, file.enums),
        [line for extend in file.extends for line in _extend(extend)],
        [line for service in file.services for line in _service(service)],
    )
    for part in parts:
        lines += ["", *part] if part else []
    return "".join(f"{line}\n" for line in lines)


def _imports(file: ProtoFile) -> Lines:
    """Return the imports. protoc wants those for options last."""
    ordinary = [name for name in file.imports if name not in file.option_imports]
    imports = [("weak " if name in file.weak_imports else "", name) for name in ordinary]
    imports += [("public ", name) for name in file.public_imports]
    imports += [("option ", name) for name in file.imports if name in file.option_imports]
    return [f'import {modifier}"{escape(name)}";' for modifier, name in imports]


def _head(keyword: str, declared: Message | Enum) -> str:
    return f"{declared.visibility} {keyword} {declared.name}".lstrip()


def _types(messages: Sequence[Message], enums: Sequence[Enum]) -> Lines:
    lines = [line for message in messages for line in _block(_head("message", message), _parts(message))]
    return lines + [line for enum in enums for line in _enum(enum)]


def _parts(message: Message) -> list[Lines]:
    return [
        [_reserved(group, NUMBER_MAX) for group in message.reserved],
        _options(message.options),
        [line for field in message.fields if field.group is None for line in _field(field)],
        [line for oneof in message.oneofs for line in _oneof(oneof)],
        [line for field in message.fields if field.group is not None for line in _field(field)],
        [line for statement in message.extensions for line in _extensions(statement)],
        [line for extend in message.extends for line in _extend(extend)],
        _types(message.messages, message.enums),
    ]


def _oneof(oneof: OneOf) -> Lines:
    fields = [line for field in oneof.fields for line in _field(field)]
    return _block(f"oneof {oneof.name}", [_options(oneof.options), fields])


def _field(field: Field) -> Lines:
    label = f"{field.label} " if field.label else ""
    options = _inline(field.options)
    if field.group is not None:
        return _block(f"{label}group {field.type} = {field.number}{options}", _parts(field.group))
    kind = f"map<{field.key_type}, {field.type}>" if field.is_map else field.type
    return f"{label}{kind} {field.name} = {field.number}{options};".split("\n")


def _extensions(statement: ExtensionRanges) -> Lines:
    ranges = ", ".join(_range(numbers, NUMBER_MAX) for numbers in statement.ranges)
    return f"extensions {ranges}{_inline(statement.options)};".split("\n")


def _extend(extend: Extend) -> Lines:
    return _block(f"extend {extend.type}", [[line for field in extend.fields for line in _field(field)]])


def _enum(enum: Enum) -> Lines:
    values = [line for one in enum.values for line in f"{one.name} = {one.number}{_inline(one.options)};".split("\n")]
    reserved = [_reserved(group, ENUM_MAX) for group in enum.reserved]
    return _block(_head("enum", enum), [[*reserved, *_options(enum.options), *values]])


def _service(service: Service) -> Lines:
    rpcs = []
    for rpc in service.rpcs:
        request = f"stream {rpc.request}" if rpc.request_stream else rpc.request
        response = f"stream {rpc.response}" if rpc.response_stream else rpc.response
        head = f"rpc {rpc.name} ({request}) returns ({response})"
        options = [INDENT + line for line in _options(rpc.options)]
        rpcs += [f"{head} {{", *options, "};"] if options else [f"{head};"]
    return _block(f"service {service.name}", [_options(service.options), rpcs])


def _options(options: Sequence[Option]) -> Lines:
    return [line for one in options for line in f"option {_option(one)};".split("\n")]


def _inline(options: Sequence[Option]) -> str:
    ordered = sorted(options, key=lambda one: SPECIAL.index(one.name) + 1 if one.name in SPECIAL else 0)
    return f" {_list([_option(one) for one in ordered])}" if options else ""


def _option(option: Option) -> str:
    value = option.value
    return f"{option.name} = {_list(list(map(_value, value))) if isinstance(value, list) else _value(value)}"


def _value(value: Any) -> str:
    if isinstance(value, Word):
        return value.text
    if isinstance(value, str):
        return f'"{escape(value)}"'
    if isinstance(value, list):
        return _braced("[", list(map(_value, value)), "]")
    return _braced("{", [f"{name}: {_value(one)}" for name, one in value.items()], "}")


def _list(parts: Sequence[str]) -> str:
    return f"[{parts[0]}]" if len(parts) == 1 else _braced("[", parts, "]")


def _braced(begin: str, parts: Sequence[str], end: str) -> str:
    inner = ",\n".join(parts).replace("\n", f"\n{INDENT}")
    return f"{begin}\n{INDENT}{inner}\n{end}" if parts else f"{begin}\n{end}"


def _block(head: str, parts: Sequence[Lines]) -> Lines:
    """Return the lines of a declaration with braces; an empty line stands between its parts."""
    inner = [line for part in parts if part for line in ("", *(INDENT + line for line in part))]
    return [f"{head} {{", *inner[1:], "}"] if inner else [f"{head} {{}}"]


def _reserved(group: Sequence[Range | str | Word], highest: int) -> str:
    parts = (_range(part, highest) if isinstance(part, Range) else _value(part) for part in group)
    return f"reserved {', '.join(parts)};"


def _range(numbers: Range, highest: int) -> str:
    if numbers.first == numbers.last:
        return str(numbers.first)
    return f"{numbers.first} to {'max' if numbers.last >= highest else numbers.last}"
