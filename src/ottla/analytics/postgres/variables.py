"""The variables of SET and SHOW. A value either takes effect or is refused."""

import re
import shlex
import zoneinfo
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, tzinfo
from functools import cache
from typing import Final

from msgspec import Struct

from ottla.analytics.postgres.errors import PostgresError, SqlState
from ottla.analytics.postgres.settings import GatewaySettings


class _Variable(Struct, frozen=True):
    name: str
    default: str
    same: str = ""
    """A pattern of the values that mean the same as the default."""
    others: str = ""
    """A pattern of the other values that take effect."""
    reported: bool = False
    """True if clients are told its value with ParameterStatus."""


_ON: Final = "true|yes|1"
_NO_TOPICS: Final = r'"?(pg_catalog|\$user)"?'
_TABLE: Final = (
    _Variable("application_name", "", others=".{0,256}", reported=True),
    _Variable("bytea_output", "hex"),
    # SQL_ASCII asks for no conversion.
    _Variable("client_encoding", "UTF8", same="'?utf-?8'?|unicode", others="(?-i:SQL_ASCII)", reported=True),
    # Warnings are the only messages, and they say that a result is incomplete.
    _Variable("client_min_messages", "notice", others="debug[1-5]?|log|warning"),
    _Variable("DateStyle", "ISO, MDY", same="iso(, *mdy)?", reported=True),
    _Variable("default_table_access_method", "heap"),
    _Variable("default_transaction_isolation", "read committed"),
    _Variable("default_transaction_read_only", "on", same=_ON, reported=True),
    # All positive values select the shortest exact form.
    _Variable("extra_float_digits", "1", others="2|3"),
    # Not PostgreSQL's: the type of JSON's fractions without a schema.
    _Variable("fractions", "numeric", others="(?-i:double)"),
    _Variable("in_hot_standby", "off", reported=True),
    _Variable("integer_datetimes", "on", reported=True),
    _Variable("IntervalStyle", "postgres", reported=True),
    _Variable("is_superuser", "off", reported=True),
    _Variable("jit", "off", same="false|no|0"),
    _Variable("max_identifier_length", "255"),
    _Variable("max_index_keys", "32"),
    _Variable("role", "none"),
    # No schema has the user's name, and pg_catalog is always searched.
    _Variable("search_path", "public", same=rf'({_NO_TOPICS}, *)*"?public"?(, *({_NO_TOPICS}|"?public"?))*'),
    _Variable("server_encoding", "UTF8", reported=True),
    _Variable("server_version", "15.0", reported=True),
    _Variable("server_version_num", "150000"),
    _Variable("session_authorization", "", reported=True),
    _Variable("standard_conforming_strings", "on", same=_ON, reported=True),
    _Variable("statement_timeout", ""),
    _Variable("TimeZone", "UTC", reported=True),
    _Variable("transaction_isolation", "read committed"),
    _Variable("transaction_read_only", "on", same=_ON),
)
_VARIABLES: Final = {variable.name.lower(): variable for variable in _TABLE}
_UNITS_MS: Final = {"": 1, "ms": 1, "s": 1000, "min": 60_000, "h": 3_600_000, "d": 86_400_000}


class Assignments(Struct, frozen=True):
    """The effects of SET. The dictionaries never change, so a rollback only puts an earlier instance back."""

    session: dict[str, str] = {}
    current: dict[str, str] = {}
    """The values of SET together with those of SET LOCAL."""


class Variables:
    """The values of one session. Those of the startup message are its defaults."""

    def __init__(self, settings: GatewaySettings, startup: Mapping[str, str], gateway_start: datetime) -> None:
        self.gateway_start = gateway_start
        self.assignments = Assignments()
        self._timeout_ms_max = settings.statement_timeout_ms
        self._defaults = {variable.name: variable.default for variable in _TABLE}
        self._defaults["session_authorization"] = settings.user
        self._defaults["statement_timeout"] = f"{settings.statement_timeout_ms}ms"
        for name, value in _with_options(startup).items():
            self.set(name, value)
        self._defaults = self.all()

    @property
    def zone(self) -> tzinfo:
        name = self.get("TimeZone")
        return UTC if name == "UTC" else zoneinfo.ZoneInfo(name)

    @property
    def statement_timeout_ms(self) -> int:
        return int(self.get("statement_timeout").removesuffix("ms"))

    def all(self) -> dict[str, str]:
        return self._defaults | self.assignments.current

    def reported(self) -> dict[str, str]:
        return {name: value for name, value in self.all().items() if _variable(name).reported}

    def get(self, name: str) -> str:
        return self.all()[canonical_name(name)]

    def set(self, name: str, value: str | None, *, local: bool = False) -> None:
        """Assign a value, or with None the default."""
        name = canonical_name(name)
        change = {name: self._defaults[name] if value is None else self._checked(_variable(name), value)}
        before = self.assignments
        self.assignments = Assignments(before.session if local else before.session | change, before.current | change)

    def call(self, function: str, arguments: Sequence[str | None]) -> str | None:
        """Return the result of ``current_setting`` or ``set_config``. None is an argument that is not a constant."""
        match function, arguments:
            case "current_setting", [str(name)]:
                return self.get(name)
            case "current_setting", [str(name), str(missing_ok)]:
                return None if _is_true(missing_ok) and name.lower() not in _VARIABLES else self.get(name)
            case "set_config", [str(name), str(value), str(local)]:
                self.set(name, value, local=_is_true(local))
                return self.get(name)
        raise PostgresError(SqlState.FEATURE_NOT_SUPPORTED, f"the arguments of {function} must be constants")

    def _checked(self, variable: _Variable, value: str) -> str:
        if variable.name == "statement_timeout":
            return self._timeout(value)
        if value and (value.lower() == variable.default.lower() or re.fullmatch(variable.same, value, re.IGNORECASE)):
            return variable.default
        if variable.name == "role" and value == self.get("session_authorization"):
            return value
        if variable.name == "TimeZone":
            return _zone_name(value)
        if variable.others and re.fullmatch(variable.others, value, re.IGNORECASE):
            return value
        message = f'{variable.name} cannot be set to "{value}": it is "{self.get(variable.name)}"'
        raise PostgresError(SqlState.FEATURE_NOT_SUPPORTED, message)

    def _timeout(self, value: str) -> str:
        duration = re.fullmatch(r"(?P<count>\d{1,12}) *(?P<unit>ms|s|min|h|d|)", value)
        timeout_ms = int(duration["count"]) * _UNITS_MS[duration["unit"]] if duration else 0
        if not 0 < timeout_ms <= self._timeout_ms_max:
            message = f"statement_timeout must be between 1ms and the gateway's limit of {self._timeout_ms_max}ms"
            raise PostgresError(SqlState.INVALID_PARAMETER_VALUE, message)
        return f"{timeout_ms}ms"


def canonical_name(name: str) -> str:
    return _variable(name).name


def _variable(name: str) -> _Variable:
    if name.lower() not in _VARIABLES:
        message = f'unrecognized configuration parameter "{name}"'
        raise PostgresError(SqlState.UNDEFINED_OBJECT, message, hint="SHOW ALL lists the parameters.")
    return _VARIABLES[name.lower()]


def _is_true(text: str) -> bool:
    return text.lower() in ("t", "true", "y", "yes", "on", "1")


def _with_options(startup: Mapping[str, str]) -> dict[str, str]:
    """Replace ``options``, which holds ``-c name=value`` and ``--name=value``, by its variables."""
    given = dict(startup)
    options = {}
    for option in shlex.split(re.sub("['\"]", r"\\\g<0>", given.pop("options", "")) + " "):
        if option != "-c":
            name, _, value = option.removeprefix("-c").removeprefix("--").partition("=")
            options[name.replace("-", "_")] = value
    return options | given


def _zone_name(value: str) -> str:
    # pgJDBC sends a fixed offset in POSIX's form, whose sign is that of the Etc zones.
    name = re.sub(r"^(?:gmt|utc)([+-])0?(\d+)(?::00)?$", r"etc/gmt\1\2", value.lower())
    if name not in _zone_names():
        message = f'invalid value for parameter "TimeZone": "{value}"'
        raise PostgresError(SqlState.INVALID_PARAMETER_VALUE, message, hint="Use a name such as Europe/Berlin.")
    return _zone_names()[name]


@cache
def _zone_names() -> dict[str, str]:
    return {name.lower(): name for name in zoneinfo.available_timezones() - {"localtime", "Factory"}}
