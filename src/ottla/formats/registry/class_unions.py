"""Reads values with a registered schema as one of several classes, such as ``Deposited | Withdrawn``.

The class is the one with the name of the Avro record or the Protobuf message. JSON has that name in ``type``, as
``EventStore`` writes it, or else in the title of its schema. A class's ``upgrade_from`` adds its former names.
"""

from collections.abc import Callable
from functools import partial
from types import NoneType
from typing import Any

import msgspec

from ottla.formats.framing import read_zigzag
from ottla.formats.python_values import object_maker, read_model
from ottla.formats.registry_client import RegisteredSchema
from ottla.formats.values.json_numbers import decode_json, encode_json, json_decoder
from ottla.model.event_classes import EventClasses, StoredForm, is_event_class, members_of, stored_forms, upgrades_of

Read = Callable[[bytes], Any]


def untagged_classes(kind: Any) -> list[Any]:
    """Return the classes of a union that ``msgspec`` cannot tell apart; none for any other type."""
    classes = _classes_of(kind)
    if len(classes) < 2:
        return []
    try:
        msgspec.json.Decoder(kind)
    except TypeError:
        return classes
    return []


def classes_read_by_name(kind: Any) -> list[Any]:
    """Return the classes of a type that needs the readers of this module; none for any other."""
    classes = _classes_of(kind)
    return classes if any(map(upgrades_of, classes)) else untagged_classes(kind)


def json_union_reader(classes: list[Any], schema: RegisteredSchema) -> Read:
    """Return the reader of a JSON Schema's values. Raises ``TypeError`` for classes that cannot be told apart."""
    events = EventClasses(classes, encode=encode_json, decoder_of=partial(json_decoder, dec_hook=read_model))
    return partial(events.deserialize, default_name=_title_of(schema))


def record_union_reader(
    classes: list[Any],
    schema: RegisteredSchema,
    message: tuple[int, ...],
    read_fields: Read,
    make_other: Callable[[Any], Any] | None = None,
) -> Read:
    """Return the reader that chooses a class by the name of the record, the message or a JSON Schema's title.

    ``make_other`` gets the fields if no class has that name. Raises ``TypeError`` as ``json_union_reader`` does.
    """
    forms = stored_forms({kind: kind.__name__ for kind in classes})
    makers = {name: _maker(form) for name, form in forms.items()}
    default = makers[classes[0].__name__] if len(classes) == 1 else make_other
    name_of = _record_names(schema, message)

    def read(payload: bytes) -> Any:
        fields = read_fields(payload)
        name = name_of(payload)
        make = makers.get(name, default)
        if make is None:
            listed = ", ".join(kind.__name__ for kind in classes)
            raise ValueError(f"the record {name!r} has the name of none of the classes: {listed}")
        return make(fields)

    return read


def _classes_of(kind: Any) -> list[Any]:
    members = [member for member in members_of(kind) if member is not NoneType]
    return members if all(map(is_event_class, members)) else []


def _maker(form: StoredForm) -> Callable[[Any], Any]:
    make = object_maker(form.kind)
    if form.is_current:
        return make
    # The stored tag of a struct may be that of its former name.
    tag_field = form.kind.__struct_config__.tag_field if issubclass(form.kind, msgspec.Struct) else None
    return lambda fields: make(form.upgrade({name: value for name, value in fields.items() if name != tag_field}))


def _title_of(schema: RegisteredSchema) -> str | None:
    document = decode_json(schema.text.encode())
    title = document.get("title") if isinstance(document, dict) else None
    return title if isinstance(title, str) else None


def _record_names(schema: RegisteredSchema, message: tuple[int, ...]) -> Callable[[bytes], str]:
    """Return the function that tells the unqualified name of a valid payload's record."""
    if schema.type == "JSON":
        title = _title_of(schema) or ""
        return lambda _payload: title
    if schema.type == "PROTOBUF":
        from ottla.formats.proto.descriptor_reader import proto_names  # noqa: PLC0415 - only where it is used
        from ottla.formats.proto.indexes import message_at  # noqa: PLC0415

        name = message_at(proto_names(schema.text, schema.references).file, message).rpartition(".")[2]
        return lambda _payload: name
    from ottla.formats.avro_schema import parse_avro  # noqa: PLC0415 - only where it is used

    declared = parse_avro(schema.text, list(schema.references.values()), check_names=False)
    names = [branch.short_name or branch.kind for branch in declared.branches or [declared]]
    if declared.branches:
        return lambda payload: names[read_zigzag(payload, 0)[0]]
    return lambda _payload: names[0]
