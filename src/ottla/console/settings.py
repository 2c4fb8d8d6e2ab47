"""The settings of the console."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from msgspec import Struct

from ottla.console.sso import settings as sso
from ottla.runtime.host.cgroups import available_resources
from ottla.runtime.http_client import Endpoint, parse_endpoint
from ottla.services.security.settings import SecuritySettings, split_security
from ottla.settings.errors import SettingError
from ottla.settings.values import parse_integer

PREFIX: Final = "ottla.console."
READ_ONLY: Final = "ottla.console.read.only"
CONNECT_URL: Final = "ottla.console.connect.url"
SQL_URL: Final = "ottla.console.sql.url"
QUERY_TIMEOUT: Final = "ottla.console.query.timeout.ms"
QUERY_MEMORY: Final = "ottla.console.query.memory.bytes"
QUERY_PROCESSES: Final = "ottla.console.query.processes"
_KEYS: Final = (READ_ONLY, CONNECT_URL, SQL_URL, QUERY_TIMEOUT, QUERY_MEMORY, QUERY_PROCESSES, *sso.KEYS)


class QueryLimits(Struct, frozen=True, kw_only=True):
    """The limits of standard SQL on topics. Time and memory are those of one statement."""

    timeout_ms: int = 120_000
    memory_bytes_max: int = 256 * 1024 * 1024
    processes_max: int = 4


class ConsoleSettings(Struct, frozen=True, kw_only=True):
    """The parsed settings. ``clients`` has those of the Kafka clients and of the schema registry's client."""

    read_only: bool
    connect: Endpoint | None
    sql: Endpoint | None
    clients: dict[str, Any]
    security: SecuritySettings = SecuritySettings()
    query_limits: QueryLimits = QueryLimits()
    single_sign_on: sso.SsoSettings | None = None
    warnings: tuple[str, ...] = ()


def console_settings(config: Mapping[str, Any]) -> ConsoleSettings:
    """Parse the settings. Raises ``SettingError``."""
    security, config = split_security(config)
    for key in config:
        if key.startswith(PREFIX) and key not in _KEYS:
            raise SettingError(key, f"unknown setting; the console has {', '.join(_KEYS)}")
    read_only = str(config.get(READ_ONLY, "false")).strip().lower()
    if read_only not in ("true", "false"):
        raise SettingError(READ_ONLY, f"expected true or false, not {read_only!r}")
    if (single_sign_on := sso.sso_settings(config)) is not None:
        sso.check_accepts_tokens(security)
    return ConsoleSettings(
        read_only=read_only == "true",
        connect=_endpoint(config, CONNECT_URL),
        sql=_endpoint(config, SQL_URL),
        clients={key: value for key, value in config.items() if not key.startswith(PREFIX) and key != "listeners"},
        security=security,
        query_limits=_query_limits(config),
        single_sign_on=single_sign_on,
        warnings=() if single_sign_on is None else single_sign_on.warnings,
    )


def _query_limits(config: Mapping[str, Any]) -> QueryLimits:
    defaults, resources = QueryLimits(), available_resources()
    memory_bytes = _positive(config, QUERY_MEMORY, resources.fit_bytes(defaults.memory_bytes_max))
    processes = resources.fit_count(defaults.processes_max, bytes_each=memory_bytes)
    return QueryLimits(
        timeout_ms=_positive(config, QUERY_TIMEOUT, defaults.timeout_ms),
        memory_bytes_max=memory_bytes,
        processes_max=_positive(config, QUERY_PROCESSES, processes),
    )


def _positive(config: Mapping[str, Any], key: str, default: int) -> int:
    value = config.get(key, default)
    with suppress(ValueError):
        if (number := parse_integer(value)) > 0:
            return number
    raise SettingError(key, f"expected a positive integer, not {str(value)!r}")


def _endpoint(config: Mapping[str, Any], key: str) -> Endpoint | None:
    try:
        return parse_endpoint(config[key]) if config.get(key) else None
    except ValueError as error:
        raise SettingError(key, str(error)) from None
