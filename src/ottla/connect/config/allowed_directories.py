"""The directories in which connectors may open files.

A path counts where it leads, after ``..`` and symbolic links. It is checked when a configuration is validated and again
whenever the file is opened: links change, and a stored connector may be older than the setting.
"""

import os
from pathlib import Path
from typing import Final, Self

from msgspec import Struct

ALLOWED_DIRECTORIES: Final = "ottla.connect.allowed.directories"


class AllowedDirectories(Struct, frozen=True):
    """An allowlist of resolved directories, each with its subdirectories.

    The worker's empty list allows every path. That of a team, which has another ``setting``, allows none.
    """

    directories: tuple[Path, ...] = ()
    setting: str = ALLOWED_DIRECTORIES

    @property
    def allows_all(self) -> bool:
        return not self.directories and self.setting == ALLOWED_DIRECTORIES

    @classmethod
    def parse(cls, text: str, setting: str = ALLOWED_DIRECTORIES) -> Self:
        """Parse the value of the setting. Raises ``ValueError`` for an entry that is not a directory."""
        names = [name.strip() for name in text.split(",")] if text.strip() else []
        for name in names:
            if not os.path.isdir(name):
                raise ValueError(f"{setting}: {name!r} is not a directory")
        return cls(tuple(Path(os.path.realpath(name)) for name in names), setting)

    def resolve(self, path: str | Path) -> Path:
        """Return the path under which to open a file. Raises ``PermissionError`` if it is not allowed."""
        if self.allows_all:
            return Path(path)
        resolved = Path(os.path.realpath(path))
        if not any(directory in resolved.parents for directory in self.directories):
            listed = ", ".join(map(str, self.directories)) or "none"
            raise PermissionError(f"{path} is outside the directories that {self.setting} allows: {listed}")
        return resolved

    def open(self, path: str | Path, flags: int) -> int:
        """Open a file like ``os.open`` and return its descriptor. Raises ``OSError``."""
        resolved = self.resolve(path)
        if self.allows_all:
            return os.open(resolved, flags, 0o666)
        # The resolved path has no links. One that is put there after the check must not be followed.
        root = next(directory for directory in self.directories if directory in resolved.parents)
        parent = os.open(root, os.O_RDONLY | os.O_DIRECTORY)
        try:
            for name in resolved.parent.relative_to(root).parts:
                child = os.open(name, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
                os.close(parent)
                parent = child
            return os.open(resolved.name, flags | os.O_NOFOLLOW, 0o666, dir_fd=parent)
        except OSError as error:
            raise OSError(error.errno, error.strerror, str(path)) from None
        finally:
            os.close(parent)


UNRESTRICTED: Final = AllowedDirectories()
