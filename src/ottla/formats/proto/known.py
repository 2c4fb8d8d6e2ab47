"""The `.proto` files that every program may import: Google's types, and those of Confluent's converters.

They lie beside this module as the printer writes them. A file that is registered under the same name comes before them.
"""

from functools import cache
from pathlib import Path
from typing import Final

from ottla.formats.proto.parser import parse_proto
from ottla.formats.proto.schema import ProtoFile

FOLDER: Final = Path(__file__).with_name("known")
COMPILER_FILES: Final = frozenset(
    f"google/protobuf/{name}.proto" for name in ("cpp_features", "go_features", "java_features", "compiler/plugin")
)
"""protoc comes with these, but Confluent's registry may not."""


@cache
def known_names() -> frozenset[str]:
    """Return the names under which the files are imported."""
    return frozenset(path.relative_to(FOLDER).as_posix() for path in FOLDER.rglob("*.proto"))


def is_built_in(name: str) -> bool:
    """Return True if every registry knows a file, so that a serializer need not register it."""
    return name in known_names() and name not in COMPILER_FILES


@cache
def known_file(name: str) -> ProtoFile | None:
    """Return the file that is imported under a name, or None if it is none of these."""
    return parse_proto((FOLDER / name).read_text(encoding="utf-8")) if name in known_names() else None


def file_declaring(name: str) -> str | None:
    """Return the file that declares a message or an enum with this full name, if it is one of these."""
    package, _, plain = name.rpartition(".")
    for one in sorted(known_names()):
        file = known_file(one)
        assert file is not None
        if file.package == package and plain in {
            *(message.name for message in file.messages),
            *(enum.name for enum in file.enums),
        }:
            return one
    return None
