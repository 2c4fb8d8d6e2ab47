"""Random `.proto` files, and protoc as the judge of them."""

from __future__ import annotations

from typing import Any

from hypothesis import strategies as st

from ottla.formats.proto.schema import Enum, EnumValue, Field, Message, OneOf, Option, ProtoFile, Range, Word

SCALARS = [
    "double",
    "float",
    "int32",
    "int64",
    "uint32",
    "uint64",
    "sint32",
    "sint64",
    "fixed32",
    "fixed64",
    "sfixed32",
    "sfixed64",
    "bool",
    "string",
    "bytes",
]
KEYS = ["int32", "int64", "uint32", "sint64", "fixed32", "bool", "string"]
FIELDS = [f"field_{letter}" for letter in "abcdefgh"]


@st.composite
def files(draw: st.DrawFn) -> ProtoFile:
    """A file of two messages, the second of which may have fields of the first one's types."""
    syntax = draw(st.sampled_from(["proto3", "proto3", "proto2"]))
    package = draw(st.sampled_from(["", "shop", "com.shop"]))
    inner = draw(messages("Inner", syntax, ["Kind"]))
    enum = Enum(
        name="Kind", values=tuple(EnumValue(name=f"KIND_{n}", number=n) for n in range(draw(st.integers(1, 3))))
    )
    outer = draw(messages("Order", syntax, ["Inner", "Kind", "Order"]))
    outer = Message(
        name=outer.name,
        fields=outer.fields,
        oneofs=outer.oneofs,
        options=outer.options,
        messages=(inner,),
        reserved=((Range(100, 110), Range(200, 200)), ("old",)),
    )
    options = draw(
        st.sampled_from([(), (Option("java_package", 'a"b\n'), Option("java_multiple_files", Word("true")))])
    )
    return ProtoFile(syntax=syntax, package=package, messages=(outer,), enums=(enum,), options=options)


@st.composite
def messages(draw: st.DrawFn, name: str, syntax: str, types: list[str]) -> Message:
    names = draw(st.lists(st.sampled_from(FIELDS), unique=True, max_size=6))
    numbers = draw(st.lists(st.integers(1, 60), unique=True, min_size=len(names), max_size=len(names)))
    made = [draw(fields(*one, syntax=syntax, types=types)) for one in zip(names, numbers, strict=True)]
    single = [one for one in made if one.label or one.is_map or draw(st.booleans())]
    chosen = tuple(one for one in made if one not in single)
    oneofs = (OneOf(name="choice", fields=chosen),) if chosen else ()
    if syntax == "proto2":
        single = [one if one.label or one.is_map else _labelled(one) for one in single]
    options = draw(st.sampled_from([(), (Option("deprecated", Word("true")),)]))
    return Message(name=name, fields=tuple(single), oneofs=oneofs, options=options)


@st.composite
def fields(draw: st.DrawFn, name: str, number: int, *, syntax: str, types: list[str]) -> Field:
    kind = draw(st.sampled_from([*SCALARS, *types]))
    label = draw(st.sampled_from(["", "", "optional", "repeated", "map"]))
    key = draw(st.sampled_from(KEYS)) if label == "map" else ""
    if label == "map" and syntax == "proto2" and kind == "Kind":
        kind = "string"
    options: tuple[Option, ...] = ()
    if label == "repeated" and kind in SCALARS and kind not in ("string", "bytes") and draw(st.booleans()):
        options = (Option("packed", Word(draw(st.sampled_from(["true", "false"])))),)
    return Field(
        name=name, number=number, type=kind, label="" if label == "map" else label, key_type=key, options=options
    )


def _labelled(field: Field) -> Field:
    return Field(name=field.name, number=field.number, type=field.type, label="optional", options=field.options)


def compile_with_protoc(text: str, others: dict[str, str] | None = None) -> Any:
    """Return the `FileDescriptorProto` that protoc makes of a text."""
    from harness.proto_classes import compiled

    return next(one for one in compiled({**(others or {}), "it.proto": text}).file if one.name == "it.proto")
