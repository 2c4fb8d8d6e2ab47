"""The broker's settings for schema validation."""

from collections.abc import Mapping
from typing import Any, Final, Self

from msgspec import Struct

from ottla.config.definitions import REGISTRY_CLIENT_PREFIXES, SCHEMA_REGISTRY_URL, require_broker_key

CPU_MS: Final = "ottla.schema.validation.max.cpu.ms"
MEMORY_BYTES: Final = "ottla.schema.validation.max.memory.bytes"


class ValidationSettings(Struct, frozen=True, kw_only=True):
    registry: Mapping[str, Any] | None
    """The settings of a ``RegistryClient``; None if the broker has no registry."""
    cache_size_max: int
    wait_seconds: float
    timeout_seconds: float
    refresh_seconds: float
    processes_max: int
    cpu_ms_max: int
    memory_bytes_max: int
    waiting_bytes_max: int

    @classmethod
    def resolve(cls, properties: Mapping[str, str]) -> Self:
        """Return the settings among a broker's valid ``properties``."""

        def read(name: str) -> Any:
            key = require_broker_key(name)
            return key.parse(properties.get(name, key.default))

        timeout_seconds = read("ottla.schema.registry.timeout.ms") / 1000
        registry = {
            "url": read(SCHEMA_REGISTRY_URL),
            "timeout": timeout_seconds,
            "max.retries": read("confluent.schema.registry.max.retries"),
            "retries.wait.ms": read("confluent.schema.registry.retries.wait.ms"),
        }
        for name, text in properties.items():
            if name.startswith(REGISTRY_CLIENT_PREFIXES):
                registry[name.removeprefix("confluent.")] = text
        return cls(
            registry=registry if registry["url"] else None,
            cache_size_max=read("confluent.schema.registry.max.cache.size"),
            wait_seconds=read("ottla.schema.registry.max.wait.ms") / 1000,
            timeout_seconds=timeout_seconds,
            refresh_seconds=read("ottla.schema.registry.refresh.ms") / 1000,
            processes_max=read("ottla.schema.validation.processes"),
            cpu_ms_max=read(CPU_MS),
            memory_bytes_max=read(MEMORY_BYTES),
            waiting_bytes_max=read("ottla.schema.validation.max.queued.bytes"),
        )
