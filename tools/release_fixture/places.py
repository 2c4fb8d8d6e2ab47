"""The paths and addresses of connectors, which differ each time that an archive is opened.

A stored configuration has only references, which the worker resolves through a file outside the archive.
"""

from __future__ import annotations

from pathlib import Path

FILE = "places.properties"
PROPERTIES = """\
connect.config.providers=file
connect.config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
"""


def place(name: str) -> str:
    """Return the reference to a place."""
    return f"${{file:{FILE}:{name}}}"


def write_places(directory: Path, **places: object) -> None:
    """Give the references their values."""
    (directory / FILE).write_text("".join(f"{name}={value}\n" for name, value in places.items()))
