"""One setting: all that is needed to parse it, to document it and to show it in a form."""

import math
from collections.abc import Callable, Iterable
from enum import Enum, auto
from typing import TYPE_CHECKING, Any, Final, Literal, TypedDict, Unpack, overload

from msgspec import Struct
from msgspec.structs import replace

from ottla.settings.values import normalized, parse_boolean, parse_integer, parse_list, parse_number


class Type(Enum):
    """The types of Kafka's ``ConfigDef``. A ``LIST`` is parsed to a tuple; a ``PASSWORD`` is a secret string."""

    BOOLEAN = auto()
    SHORT = auto()
    INT = auto()
    LONG = auto()
    DOUBLE = auto()
    STRING = auto()
    PASSWORD = auto()
    CLASS = auto()
    LIST = auto()


class Support(Enum):
    """What happens to a setting that is given."""

    ACTIVE = auto()
    IGNORED = auto()
    """It is validated, but has no effect. Its documentation says why."""
    REJECTED = auto()
    """Any non-empty value is an error. Its documentation is the advice in the error."""


_BITS: Final = {Type.SHORT: 16, Type.INT: 32, Type.LONG: 64}
_TEXTS: Final = (Type.STRING, Type.PASSWORD)

_Boolean = Literal[Type.BOOLEAN]
_Integer = Literal[Type.SHORT, Type.INT, Type.LONG]
_Double = Literal[Type.DOUBLE]
_Text = Literal[Type.STRING, Type.PASSWORD, Type.CLASS]
_List = Literal[Type.LIST]


class _Details(TypedDict, total=False):
    """The arguments of a setting that have no influence on the type of its value."""

    minimum: float | None
    maximum: float | None
    validator: Callable[[Any], object] | None
    hint: str
    aliases: tuple[str, ...]
    importance: Literal["HIGH", "MEDIUM", "LOW"]
    group: str
    support: Support
    lenient: bool


class _Options(_Details, total=False):
    choices: tuple[str, ...]


class Setting[T = Any](Struct, frozen=True):
    """A setting, and the key for its value, whose static type follows from ``type``, ``default`` and ``required``.

    ``Setting[Mode](...)`` narrows a string with ``choices`` to the ``Literal`` type ``Mode``. A name that ends with
    ``*`` stands for all names with that prefix; see ``family``.
    """

    name: str
    type: Type
    documentation: str
    default: Any = None
    """A parsed value. It is not validated."""
    required: bool = False
    choices: tuple[str, ...] = ()
    """The valid values of a string, or of a list's elements. They match in any case, and parse to this spelling."""
    minimum: float | None = None
    maximum: float | None = None
    """By default that of the type. ``math.inf`` allows any integer."""
    validator: Callable[[Any], object] | None = None
    """Called with the parsed value. Raises ``ValueError`` with the reason."""
    hint: str = ""
    """Appended to the error for an invalid value."""
    aliases: tuple[str, ...] = ()
    """Other names. If several are given, ``name`` wins, then the first alias."""
    importance: Literal["HIGH", "MEDIUM", "LOW"] = "MEDIUM"
    group: str = ""
    support: Support = Support.ACTIVE
    lenient: bool = False
    """If True, an invalid value means the default, with a warning. For settings that a release did not validate."""

    # fmt: off
    if TYPE_CHECKING:
        @overload
        def __init__(self, name: str, type: _Text, documentation: str,
                     default: T, *, choices: tuple[T, ...], **options: Unpack[_Details]) -> None: ...
        @overload
        def __init__(self: "Setting[bool]", name: str, type: _Boolean, documentation: str,
                     default: bool, **options: Unpack[_Options]) -> None: ...
        @overload
        def __init__(self: "Setting[bool | None]", name: str, type: _Boolean, documentation: str,
                     default: bool | None = None, **options: Unpack[_Options]) -> None: ...
        @overload
        def __init__(self: "Setting[int]", name: str, type: _Integer, documentation: str,
                     default: int, **options: Unpack[_Options]) -> None: ...
        @overload
        def __init__(self: "Setting[int]", name: str, type: _Integer, documentation: str,
                     *, required: Literal[True], **options: Unpack[_Options]) -> None: ...
        @overload
        def __init__(self: "Setting[int | None]", name: str, type: _Integer, documentation: str,
                     default: int | None = None, **options: Unpack[_Options]) -> None: ...
        @overload
        def __init__(self: "Setting[float]", name: str, type: _Double, documentation: str,
                     default: float, **options: Unpack[_Options]) -> None: ...
        @overload
        def __init__(self: "Setting[float | None]", name: str, type: _Double, documentation: str,
                     default: float | None = None, **options: Unpack[_Options]) -> None: ...
        @overload
        def __init__(self: "Setting[str]", name: str, type: _Text, documentation: str,
                     default: str, **options: Unpack[_Options]) -> None: ...
        @overload
        def __init__(self: "Setting[str]", name: str, type: _Text, documentation: str,
                     *, required: Literal[True], **options: Unpack[_Options]) -> None: ...
        @overload
        def __init__(self: "Setting[str | None]", name: str, type: _Text, documentation: str,
                     default: str | None = None, **options: Unpack[_Options]) -> None: ...
        @overload
        def __init__(self: "Setting[tuple[str, ...]]", name: str, type: _List, documentation: str,
                     default: tuple[str, ...], **options: Unpack[_Options]) -> None: ...
        @overload
        def __init__(self: "Setting[tuple[str, ...]]", name: str, type: _List, documentation: str,
                     *, required: Literal[True], **options: Unpack[_Options]) -> None: ...
        @overload
        def __init__(self: "Setting[tuple[str, ...] | None]", name: str, type: _List, documentation: str,
                     default: tuple[str, ...] | None = None, **options: Unpack[_Options]) -> None: ...
        @overload
        def __init__(self: "Setting[Any]", name: str, type: Type, documentation: str,
                     default: Any = None, required: bool = False, **options: Unpack[_Options]) -> None: ...
        def __init__(self, *arguments: Any, **options: Any) -> None: ...
    # fmt: on

    def __str__(self) -> str:
        return self.name

    @property
    def secret(self) -> bool:
        return self.type is Type.PASSWORD

    @property
    def prefix(self) -> str | None:
        """Return the prefix if this stands for a family of settings."""
        return self.name[:-1] if self.name.endswith("*") else None

    def is_set(self, value: Any) -> bool:
        """Return True unless ``value`` is ``None`` or blank. Only an optional free-form string can be set to blank."""
        if value is None:
            return False
        may_be_blank = self.type in _TEXTS and self.support is Support.ACTIVE and not (self.required or self.choices)
        return may_be_blank or not isinstance(value, str) or bool(value.strip())

    def parse(self, value: Any) -> Any:
        """Parse and validate a value that is set. Raises ``ValueError`` with the reason."""
        if self.support is Support.REJECTED:
            raise ValueError(f"this setting is not supported: {self.documentation}")
        if self.prefix is not None:
            return value
        try:
            parsed = self._convert(value)
        except ValueError as error:
            shown = self._quoted(value)
            raise ValueError(f"{shown} is not valid: {error}" + (f" ({self.hint})" if self.hint else "")) from None
        if self.validator is not None:
            self.validator(parsed)
        return parsed

    def _quoted(self, value: Any) -> str:
        from ottla.masking.settings import masked_value  # noqa: PLC0415 - only for errors

        if self.secret:
            return "the value"
        return repr(masked_value(self.name, value) if isinstance(value, str) else value)

    def _convert(self, value: Any) -> Any:
        match self.type:
            case Type.BOOLEAN:
                boolean = parse_boolean(value)
                self._choose(normalized(boolean))
                return boolean
            case Type.SHORT | Type.INT | Type.LONG:
                bound = 1 << (_BITS[self.type] - 1)
                return self._in_range(parse_integer(value), -bound, bound - 1)
            case Type.DOUBLE:
                if not math.isfinite(number := parse_number(value)):
                    raise ValueError("expected a finite number")
                return self._in_range(number, -math.inf, math.inf)
            case Type.LIST:
                return tuple(self._choose(str(element)) for element in parse_list(value))
            case Type.CLASS:
                return self._choose(str(value).strip())
            case Type.STRING | Type.PASSWORD:
                return self._choose(str(value))  # Not trimmed: spaces belong to a password or a file name.

    def _in_range(self, number: float, lowest: float, highest: float) -> float:
        minimum = lowest if self.minimum is None else self.minimum
        maximum = highest if self.maximum is None else self.maximum
        if minimum <= number <= maximum:
            return number
        if minimum == maximum:
            raise ValueError(f"only {minimum} is supported")
        raise ValueError(f"the minimum is {minimum}" if number < minimum else f"the maximum is {maximum}")

    def _choose(self, text: str) -> str:
        if not self.choices:
            return text
        for choice in self.choices:
            if choice.lower() == normalized(text):
                return choice
        if len(self.choices) == 1:
            raise ValueError(f"only {self.choices[0]} is supported")
        raise ValueError(f"the supported values are {', '.join(self.choices)}")


def family(name: str, documentation: str, *, secret: bool = False) -> Setting[dict[str, Any]]:
    """Return the setting for a ``name`` such as `producer.*`. Its value maps the rest of each key to its text."""
    kind: Type = Type.PASSWORD if secret else Type.STRING
    setting: Setting = Setting(name, kind, documentation, required=False)
    return setting


def group(title: str, *settings: Setting) -> tuple[Setting, ...]:
    """Return the settings under one heading of the reference page and of forms."""
    return tuple(replace(setting, group=title) for setting in settings)


def prefixed(prefix: str, title: str, *settings: Setting) -> tuple[Setting, ...]:
    """Return a plugin's settings as a connector's configuration names them, under one heading of a form."""
    return tuple(replace(setting, name=prefix + setting.name, aliases=(), group=title) for setting in settings)


def ignored(names: str | Iterable[str], reason: str) -> tuple[Setting, ...]:
    """Return settings that are accepted with any value and have no effect."""
    return _without_effect(names, reason, Support.IGNORED)


def rejected(names: str | Iterable[str], advice: str = "remove it") -> tuple[Setting, ...]:
    """Return settings that are not supported, and that must not be ignored because they change behavior."""
    return _without_effect(names, advice, Support.REJECTED)


def _without_effect(names: str | Iterable[str], text: str, support: Support) -> tuple[Setting, ...]:
    return tuple(Setting(name, Type.STRING, text, importance="LOW", support=support) for name in parse_list(names))
