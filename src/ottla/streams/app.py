"""A streams program: its name, its cluster, its settings and its topology."""

from pathlib import Path
from typing import Any, Literal

from ottla.streams.dsl import Stream, Table, source_stream, source_table
from ottla.streams.topology import Topology


class App:
    """A streams program. Several processes with the same ``name`` share the work; ``name`` prefixes internal topics.

    ``exactly_once``: results, state and offsets are committed together in a transaction. Otherwise a crash may
    process records again. ``state_dir`` keeps the state between runs; without it, state is restored from changelogs.
    ``on_error`` is for records that cannot be decoded or that make a function of the program fail: ``"stop"`` ends the
    program with a ``RecordError`` that names the record, ``"skip"`` logs and skips it.
    ``config`` has settings under Kafka's names: those of the clients, such as for TLS and SASL, and Kafka Streams'
    ``replication.factor``, ``topic.*`` and ``max.task.idle.ms``. ``run`` rejects unsupported settings.
    """

    def __init__(
        self,
        name: str,
        bootstrap_servers: str,
        *,
        exactly_once: bool = False,
        state_dir: str | Path | None = None,
        commit_interval_ms: int | None = None,
        on_error: Literal["stop", "skip"] = "stop",
        config: dict[str, Any] | None = None,
    ) -> None:
        self.name = name
        self.topology = Topology(name)
        self.exactly_once = exactly_once
        self.state_dir = None if state_dir is None else Path(state_dir)
        default_ms = 100 if exactly_once else 1_000
        self.commit_interval_ms = default_ms if commit_interval_ms is None else commit_interval_ms
        if on_error not in ("stop", "skip"):
            raise ValueError(f"on_error must be 'stop' or 'skip', not {on_error!r}")
        self.skip_errors = on_error == "skip"
        self.config = {**(config or {}), "bootstrap.servers": bootstrap_servers}

    def stream(self, *topics: str, key: Any = bytes, value: Any = bytes) -> Stream[Any, Any]:
        """Read topics as a record stream. ``key`` and ``value`` are types: ``str``, ``int``, a dataclass,
        ``dict``."""
        return source_stream(self.topology, topics, key, value)

    def table(self, topic: str, *, key: Any = bytes, value: Any = bytes, name: str) -> Table[Any, Any]:
        """Read a topic as a table: the latest value per key, materialized in the store ``name``."""
        return source_table(self.topology, topic, key, value, name)

    def run(self) -> None:
        """Run until SIGTERM or SIGINT, then commit and stop."""
        from ottla.runtime import loop  # noqa: PLC0415 - a program under test needs neither
        from ottla.streams.worker import run_until_signal  # noqa: PLC0415

        loop.run(run_until_signal(self))
