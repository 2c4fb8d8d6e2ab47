"""The settings of a gateway, and the division of its memory."""

from typing import Final

from msgspec import Struct

HOST: Final = "127.0.0.1"
"""The host is not a setting: there is no TLS, and DuckDB has no privilege boundary."""
DATABASE: Final = "ottla"

_MIB: Final = 1 << 20
MEMORY_BYTES: Final = 2048 * _MIB
SESSION_BYTES_MIN: Final = 128 * _MIB
CATALOG_BYTES_MAX: Final = 48 * _MIB
HELD_BYTES_MAX: Final = 16 * _MIB
"""The memory for a session's prepared statements and portals, with the unread rows that they hold."""


class GatewaySettings(Struct, frozen=True, kw_only=True):
    """The port, the one user and the limits of a gateway. Raises ``ValueError`` for an invalid value."""

    password: str
    user: str = "ottla"
    port: int = 5433
    """0 picks a free port."""
    statement_timeout_ms: int = 300_000
    login_timeout_ms: int = 10_000
    connections_max: int = 8
    memory_bytes_max: int = MEMORY_BYTES
    """The memory of all connections together. Each has an equal share."""
    message_bytes_max: int = 4 * 1024**2

    def __post_init__(self) -> None:
        if not self.user or not self.password:
            raise ValueError("the gateway needs a user and a password")
        if not 0 <= self.port <= 65535:
            raise ValueError(f"{self.port} is not a port")
        for name in ("statement_timeout_ms", "login_timeout_ms", "connections_max", "message_bytes_max"):
            if getattr(self, name) <= 0:
                raise ValueError(f"{name} must be positive")
        needed = self.connections_max * SESSION_BYTES_MIN
        if self.memory_bytes_max < needed:
            raise ValueError(f"{self.connections_max} connections need a memory limit of {needed // _MIB} MiB or more")

    @property
    def query_bytes_max(self) -> int:
        """DuckDB's memory limit for one connection's queries of topics."""
        return self.memory_bytes_max // self.connections_max - CATALOG_BYTES_MAX - HELD_BYTES_MAX

    def __repr__(self) -> str:
        return f"GatewaySettings(user={self.user!r}, port={self.port}, ...)"
