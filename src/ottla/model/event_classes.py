"""Events of several classes as JSON objects: ``Deposited(amount=5)`` is ``{"type":"Deposited","amount":5}``.

That is how msgspec writes a union of tagged structs, which it cannot do for dataclasses. The type is written for a
single class too, so that stored events stay readable when the union grows. ``EventStore`` and
``serde_of`` both use this form, and both apply the upgrades that the classes declare.
"""

import dataclasses
from collections.abc import Callable, Mapping
from types import UnionType
from typing import Annotated, Any, Final, Literal, TypeAliasType, TypeVar, Union, get_args, get_origin

import msgspec
from msgspec import Struct

from ottla.model.models import is_model, json_decoder_of, json_encode

Upgrade = Callable[[dict[str, Any]], dict[str, Any]]

_UPGRADES: Final = "__ottla_upgrades__"


def upgrade_from[ClassT: type](name: str, convert: Upgrade | None = None) -> Callable[[ClassT], ClassT]:
    """Return a class decorator: stored events whose ``type`` is ``name`` are read as that class.

    ``convert`` gets the fields of the JSON object, and returns those for the class. With the class's own name it gets
    every event of the class, also after the upgrade from another name, and must leave current ones as they are.
    Stores, consumers and streams that read the class all apply its upgrades. The stored events never change.
    """
    if type(name) is not str or not (convert is None or callable(convert)):
        raise TypeError("upgrade_from takes the former name of the class as a str, and optionally a function")

    def decorate(kind: ClassT) -> ClassT:
        if name in upgrades_of(kind):
            raise TypeError(f"{kind.__name__} has two upgrades from {name!r}: do both in one function")
        setattr(kind, _UPGRADES, upgrades_of(kind) | {name: convert})
        return kind

    return decorate


def upgrades_of(kind: Any) -> dict[str, Upgrade | None]:
    """Return the upgrades of a class by stored name. A subclass is another event, and inherits none."""
    upgrades: dict[str, Upgrade | None] = vars(kind).get(_UPGRADES, {}) if isinstance(kind, type) else {}
    return upgrades


class StoredForm(Struct, frozen=True, kw_only=True):
    """How the events that are stored under one name become objects of a class."""

    kind: Any
    steps: list[Upgrade]
    is_current: bool
    """True if they need neither a new name nor new fields."""

    def upgrade(self, fields: dict[str, Any]) -> dict[str, Any]:
        """Return the fields for the class. Raises ``TypeError``, and what an upgrade raises."""
        for step in self.steps:
            fields = step(fields)
            if not isinstance(fields, dict):
                raise TypeError(f"an upgrade to {self.kind.__name__} must return a dict, not {type(fields).__name__}")
        return fields


def stored_forms(names: Mapping[Any, str]) -> dict[str, StoredForm]:
    """Return the form of each present or former name, given the present name of each class. Raises ``TypeError``."""
    forms: dict[str, StoredForm] = {}
    for kind, name in names.items():
        upgrades = upgrades_of(kind)
        for stored_name in (name, *sorted(upgrades.keys() - {name})):
            if stored_name in forms:
                raise TypeError(f"two classes have the same name, or are upgraded from it: {stored_name}")
            steps = [step for source in dict.fromkeys((stored_name, name)) if (step := upgrades.get(source))]
            forms[stored_name] = StoredForm(kind=kind, steps=steps, is_current=stored_name == name and not steps)
    return forms


class _Typed(Struct):
    type: str | None = None


class EventClasses:
    """The serde of a dataclass, a ``msgspec.Struct``, a pydantic model, or a union of them. Raises ``TypeError`` for
    classes that cannot be told apart in this form.
    """

    def __init__(
        self,
        classes: list[Any],
        *,
        encode: Callable[[Any], bytes] = json_encode,
        decoder_of: Callable[[Any], Callable[[bytes], Any]] = json_decoder_of,
    ) -> None:
        self._encode = encode
        self._names = {kind: type_name_of(kind) for kind in classes}
        self._decode_fields = decoder_of(dict[str, Any])
        self._type_decoder = msgspec.json.Decoder(_Typed)
        self._fields_decoder = msgspec.json.Decoder(dict[str, msgspec.Raw])
        self._decoders: dict[str, Callable[[bytes], Any]] = {}
        for stored_name, form in stored_forms(self._names).items():
            decode = self._model_decoder(form.kind) if is_model(form.kind) else decoder_of(form.kind)
            self._decoders[stored_name] = decode if form.is_current else self._upgrading(form, decode)

    def serialize(self, event: Any) -> bytes:
        """Return an event as JSON. Raises ``TypeError`` if it is of another class."""
        name = self._names.get(type(event))
        if name is None:
            raise TypeError(f"{type(event).__name__} is not one of the event classes: {self._listed()}")
        return msgspec.json.encode({"type": name, **self._fields_decoder.decode(self._encode(event))})

    def deserialize(self, data: bytes, default_name: str | None = None) -> Any:
        """Return the event in a JSON object; without ``type``, as the class of ``default_name`` if there is one.

        Raises ``ValueError`` and ``msgspec.DecodeError``.
        """
        name = self._type_decoder.decode(data).type
        if name is None and default_name in self._decoders:
            name = default_name
        if name is None:
            # The serde of a single class writes no type.
            if len(self._names) > 1:
                raise ValueError(f"the field 'type' is missing, which names the class: {self._listed()}")
            [name] = self._names.values()
        decode = self._decoders.get(name)
        if decode is None:
            raise ValueError(f"{name!r} is not one of the event classes: {self._listed()}")
        return decode(data)

    def _listed(self) -> str:
        return ", ".join(self._names.values())

    def _upgrading(self, form: StoredForm, decode: Callable[[bytes], Any]) -> Callable[[bytes], Any]:
        def upgrade(data: bytes) -> Any:
            fields = self._decode_fields(data)
            fields.pop("type", None)
            return decode(self._encode(form.upgrade(fields) | {"type": self._names[form.kind]}))

        return upgrade

    def _model_decoder(self, kind: Any) -> Callable[[bytes], Any]:
        validate: Callable[[bytes], Any] = kind.model_validate_json
        if "type" in kind.model_fields:
            return lambda data: validate(bytes(data))

        def decode(data: bytes) -> Any:
            # The model may forbid or keep extra fields.
            fields = self._fields_decoder.decode(data)
            fields.pop("type", None)
            return validate(msgspec.json.encode(fields))

        return decode


def is_event_class(kind: Any) -> bool:
    """Return True for a dataclass, a ``msgspec.Struct`` or a pydantic model."""
    return isinstance(kind, type) and (dataclasses.is_dataclass(kind) or issubclass(kind, Struct) or is_model(kind))


def unaliased(kind: Any) -> Any:
    """Return the value of an alias from a `type` statement, with its type arguments in place."""
    alias = get_origin(kind) or kind
    if not isinstance(alias, TypeAliasType):
        return kind
    value = alias.__value__
    given = {parameter: parameter.__default__ for parameter in alias.__type_params__ if parameter.has_default()}
    given.update(zip(alias.__type_params__, get_args(kind), strict=False))
    if isinstance(value, TypeVar):
        value = given.get(value, value)
    elif given and (parameters := getattr(value, "__parameters__", ())):
        value = value[tuple(given.get(parameter, parameter) for parameter in parameters)]
    return unaliased(value)


def members_of(events: Any) -> list[Any]:
    """Return the types of a union, or any other type alone."""
    events = unaliased(events)
    if get_origin(events) is Annotated and len(members := members_of(get_args(events)[0])) > 1:
        return members  # A discriminated union of pydantic's.
    if get_origin(events) in (Union, UnionType):
        return [kind for member in get_args(events) for kind in members_of(member)]
    return [events]


def type_name_of(kind: Any) -> str:
    """Return the value of ``type`` for a class: its name, the tag of a struct, or a model's own literal."""
    if not is_event_class(kind):
        raise TypeError(f"{kind!r} is not an event class: use dataclasses, msgspec structs or pydantic models")
    name: str = kind.__name__
    if issubclass(kind, Struct):
        config = kind.__struct_config__
        if config.array_like or config.tag_field not in (None, "type") or isinstance(config.tag, int):
            raise TypeError(f"{name} must be an object with a string tag in 'type': change it")
        if config.forbid_unknown_fields and config.tag is None:
            raise TypeError(f"{name} forbids the field 'type', which holds the class name: set tag=True")
        name = config.tag or name
        fields = kind.__struct_encode_fields__
    elif is_model(kind):
        own = kind.model_fields.get("type")
        if own is not None and get_origin(own.annotation) is Literal:
            tag, *others = get_args(own.annotation)
            if isinstance(tag, str) and not others:
                return tag
        if kind.__pydantic_root_model__:
            raise TypeError(f"{name} must be an object with fields, not a RootModel")
        fields = (*kind.model_fields, *(field.serialization_alias for field in kind.model_fields.values()))
    else:
        fields = tuple(field.name for field in dataclasses.fields(kind))
    if "type" in fields:
        raise TypeError(f"the field 'type' of {name} is needed for the class name: rename it")
    return name
