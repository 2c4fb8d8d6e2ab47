"""Finds the files to read, and moves or deletes those that are done."""

import os
import shutil
import stat
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from itertools import count
from pathlib import Path
from typing import Any, Final, NamedTuple

from ottla.connect.api import SourceContext
from ottla.connect.connectors.spooldir import settings
from ottla.formats.java.regex import Regex
from ottla.settings.definition import Values

_EMPTY_AGE_MS: Final = 60_000
"""An empty file has probably just been created by a program that is about to write it."""


class Listed(NamedTuple):
    """A file under ``input.path``."""

    name: str
    """Its relative path."""
    status: os.stat_result


_SORT_KEYS: Final[Mapping[str, Callable[[Listed], Any]]] = {
    "Name": lambda file: file.name,
    "Length": lambda file: file.status.st_size,
    "LastModified": lambda file: file.status.st_mtime_ns,
}


def version_of(status: os.stat_result) -> str:
    """Return a text that changes when a file is written or replaced. Inode numbers change when a volume is copied."""
    return f"{status.st_size}:{status.st_mtime_ns}"


class SpoolDirectory:
    """One task's share of ``input.path``."""

    def __init__(self, config: Values, context: SourceContext) -> None:
        self.path = Path(config[settings.INPUT_PATH]).absolute()
        self._config = config
        self._context = context
        self._pattern = Regex(config[settings.INPUT_FILE_PATTERN])
        self._marker = config[settings.PROCESSING_FILE_EXTENSION]

    def ready_files(self) -> list[Listed]:
        """Return the files that are old enough, in the order in which to read them."""
        files = []
        for name in self._names():
            with suppress(FileNotFoundError):
                status = (self.path / name).stat()
                age_ms = max(self._config[settings.FILE_MINIMUM_AGE_MS], 0 if status.st_size else _EMPTY_AGE_MS)
                if stat.S_ISREG(status.st_mode) and (not age_ms or status.st_mtime <= time.time() - age_ms / 1000):
                    files.append(Listed(name, status))
        for attribute in reversed(self._config[settings.FILES_SORT_ATTRIBUTES]):
            key = _SORT_KEYS[attribute.removesuffix("Asc").removesuffix("Desc")]
            files.sort(key=key, reverse=attribute.endswith("Desc"))
        return files

    def is_marked(self, name: str) -> bool:
        """Return True if a Java worker was reading a file when it stopped."""
        return bool(self._marker) and os.path.exists(self.path / (name + self._marker))

    def clean_up(self, name: str, version: str, *, failed: bool) -> bool:
        """Move or delete a file. Return False if it stays, because it is no longer that version."""
        path, policy = self.path / name, self._config[settings.CLEANUP_POLICY]
        self._context.directories.resolve(path)
        try:
            status = path.stat()
        except FileNotFoundError:
            return True
        if version_of(status) != version:
            return False
        if policy == "DELETE" and not failed:
            path.unlink()
            return True
        directory = Path(self._config[settings.ERROR_PATH if failed else settings.FINISHED_PATH])
        if policy == "MOVEBYDATE":
            directory /= datetime.fromtimestamp(status.st_mtime, UTC).date().isoformat()
        names = (directory / (f"{name}.{number}" if number else name) for number in count())
        target = self._context.directories.resolve(next(free for free in names if not os.path.lexists(free)))
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.move(path, target)
        return True

    def _names(self) -> list[str]:
        outputs = {
            os.path.realpath(path)
            for key in (settings.FINISHED_PATH, settings.ERROR_PATH)
            if (path := self._config[key])
        }
        recursive, names = self._config[settings.INPUT_PATH_WALK_RECURSIVELY], []
        for parent, directories, files in os.walk(self.path):
            directories[:] = [
                name for name in directories if recursive and os.path.realpath(Path(parent, name)) not in outputs
            ]
            names += [
                str(Path(parent, name).relative_to(self.path))
                for name in files
                if self._pattern.fullmatch(name) and not (self._marker and name.endswith(self._marker))
            ]
        return list(filter(self._context.owns, names))
