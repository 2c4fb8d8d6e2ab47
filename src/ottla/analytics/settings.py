"""The settings of a connection: how topics become tables, and how its Kafka clients connect."""

from collections.abc import Mapping
from inspect import signature
from typing import Any, Final

import pyarrow as pa
from msgspec import Struct

from ottla.client import Admin, ConfigError
from ottla.client._internal import Kind, applicable, client_options
from ottla.formats.registry_client import RegistryClient

_COMMON_OPTIONS: Final = frozenset(signature(Admin).parameters)
_FETCH_OPTIONS: Final = frozenset(
    ("client_rack", "default_api_timeout_ms", "fetch_max_bytes", "max_partition_fetch_bytes", "prefetch_bytes")
)


class TableSettings(Struct, frozen=True, kw_only=True):
    """How the records of topics become rows. ``connect`` describes the fields."""

    registry: RegistryClient | None
    as_of_ms: int | None
    partial_history: bool
    skip_bad_records: bool
    infer_from_all: bool
    types: Mapping[str, Mapping[str, pa.DataType]]


class ClientSettings(Struct, frozen=True, kw_only=True):
    """``config`` has Kafka's names, for any kind of client. ``options`` are arguments, and take precedence."""

    config: Mapping[str, Any]
    options: Mapping[str, Any]

    def __post_init__(self) -> None:
        valid = _COMMON_OPTIONS | _FETCH_OPTIONS
        for name in self.options:
            if name not in valid:
                raise ConfigError(f"{name} is not a setting of queries; client settings: {', '.join(sorted(valid))}")

    def arguments(self, kind: Kind) -> dict[str, Any]:
        """Return the arguments for a kind of client. A consumer gets none about groups, positions or isolation."""
        configured = client_options(kind, applicable(self.config, kind), "java")
        if kind == "consumer":
            return _only({**configured, **self.options}, _COMMON_OPTIONS | _FETCH_OPTIONS)
        return configured | _only(self.options, _COMMON_OPTIONS)


def _only(options: Mapping[str, Any], names: frozenset[str]) -> dict[str, Any]:
    return {name: value for name, value in options.items() if name in names}
