"""The settings that sinks and sources share."""

import re
from typing import Final
from urllib.parse import urlsplit

from ottla.connect.api import Setting, Type, Values
from ottla.runtime.object_store import check_endpoint
from ottla.settings.setting import ignored

FOLDER_SCHEME: Final = "file:"
STATE_DIRECTORY: Final = "_ottla"
"""The directory of the sink's journals in `topics.dir`. Hive, Spark and Athena skip names with a leading underscore."""
FORMATS: Final = ("AvroFormat", "ByteArrayFormat", "CsvFormat", "JsonFormat", "ParquetFormat", "StringFormat")
_ESCAPE: Final = re.compile(r"\\(u[0-9a-fA-F]{4}|[nrt\\])")
_ESCAPED: Final = {"n": "\n", "r": "\r", "t": "\t", "\\": "\\"}


def given[T](config: Values, setting: Setting[T], default: T) -> T:
    """Return a setting that not every provider has, or ``default`` if it is not set."""
    return config[setting] if setting in config else default


def format_of(class_name: str) -> str:
    """Return the member of ``FORMATS`` for a class of any package. Raises ``ValueError``."""
    name = class_name.rpartition(".")[2].removeprefix("CloudStorage").lower()
    for known in FORMATS:
        if known.lower() == name:
            return known
    raise ValueError(f"{class_name} is not supported; the supported classes are {', '.join(FORMATS)}")


def separator_of(text: str) -> bytes:
    """Return the bytes of `format.bytearray.separator`, which may have Java's escapes."""
    return _ESCAPE.sub(lambda match: _ESCAPED.get(match[1]) or chr(int(match[1][1:], 16)), text).encode()


def check_path(path: str) -> None:
    """Raise ``ValueError`` unless a path is valid in all stores, and stays within its bucket."""
    if any(segment in ("", ".", "..") or not segment.isprintable() for segment in path.split("/")):
        raise ValueError(f"{path!r} has an empty segment, '.', '..' or a control character")


def _check_directory(path: str) -> None:
    if path.strip("/ "):
        check_path(path.strip("/ "))


def _check_store_url(url: str) -> None:
    if not url.startswith(FOLDER_SCHEME):
        if url:
            check_endpoint(url)
    elif (parts := urlsplit(url)).netloc or parts.query or parts.fragment or not parts.path.startswith("/"):
        raise ValueError("a folder is file:///absolute/path")


SHARED: Final = (
    STORE_URL := Setting(
        "store.url",
        Type.STRING,
        "The URL of a compatible server, or `file:///path` for a local folder.",
        "",
        validator=_check_store_url,
    ),
    TOPICS_DIR := Setting(
        "topics.dir", Type.STRING, "The top directory in the bucket.", "topics", validator=_check_directory
    ),
    FORMAT_CLASS := Setting(
        "format.class",
        Type.CLASS,
        f"The format of values, in any package: {', '.join(FORMATS)}.",
        required=True,
        validator=format_of,
        importance="HIGH",
    ),
    FORMAT_BYTEARRAY_EXTENSION := Setting(
        "format.bytearray.extension", Type.STRING, "Of ByteArrayFormat's objects.", ".bin", validator=check_path
    ),
    FORMAT_BYTEARRAY_SEPARATOR := Setting(
        "format.bytearray.separator",
        Type.STRING,
        "Follows each record of ByteArrayFormat. It may have Java's escapes.",
        "\\n",
        validator=separator_of,
    ),
    DIRECTORY_DELIM := Setting(
        "directory.delim",
        Type.STRING,
        "Separates the directories in a name.",
        "/",
        validator=lambda text: check_path(f"a{text}a"),
    ),
    FILE_DELIM := Setting(
        "file.delim", Type.STRING, "Separates topic, partition and offset in a name.", "+", validator=check_path
    ),
    TOMBSTONE_ENCODED_PARTITION := Setting(
        "tombstone.encoded.partition", Type.STRING, "The directory of tombstones.", "tombstone", validator=check_path
    ),
    *ignored("storage.class", "the connector's class chooses the storage"),
    *ignored("schemas.cache.config, schema.cache.size", "the cache is not configurable"),
)
