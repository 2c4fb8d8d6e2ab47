"""The topics in which a record outside the sample has ended a stream. Later streams find all their columns first."""

from contextlib import suppress
from pathlib import Path
from shutil import rmtree
from tempfile import gettempdir
from typing import Protocol
from uuid import uuid4


class LateTopics(Protocol):
    """A set of names."""

    def add(self, topic: str, /) -> None: ...

    def __contains__(self, topic: str, /) -> bool: ...


class SharedLateTopics:
    """``LateTopics`` for connections in several processes: a pickled copy is the same set.

    Each topic is an empty file, in a directory that exists only once there is one. If that cannot be written, as on a
    full disk, only this process knows the topic.
    """

    def __init__(self) -> None:
        self._directory = Path(gettempdir(), f"ottla-topics-{uuid4().hex}")
        self._added: set[str] = set()

    def add(self, topic: str, /) -> None:
        self._added.add(topic)
        with suppress(OSError):
            self._directory.mkdir(mode=0o700, exist_ok=True)
            (self._directory / topic).touch()

    def __contains__(self, topic: str, /) -> bool:
        return topic in self._added or (self._directory / topic).exists()

    def close(self) -> None:
        rmtree(self._directory, ignore_errors=True)
