"""Keeps a checkout from running a compiled module whose source has changed since: Python would ignore the change.

``hatch_build.py`` records the checksums of the sources when it compiles in place. An installed wheel has none.
"""

import os
import sys
import zlib
from collections.abc import Iterable

_PACKAGE = os.path.dirname(__file__)
CHECKSUMS = os.path.join(_PACKAGE, f"_compiled_sources.{sys.implementation.cache_tag}.txt")
"""Each version of Python has its own compiled modules."""


def require_current() -> None:
    """Raise ``ImportError`` if a source has changed since it was compiled."""
    if changed := changed_since_compiled(_recorded()):
        raise ImportError(
            f"{os.path.join(_PACKAGE, changed[0])} has changed since it was compiled. In the checkout, run "
            "`python hatch_build.py`, or `python hatch_build.py --remove` to work without compiled modules."
        )


def changed_since_compiled(files: Iterable[str]) -> list[str]:
    """Return those of ``files``, paths within the package, that were not compiled as they are now."""
    recorded = _recorded()
    return [file for file in files if recorded.get(file) != _checksum(file)]


def checksums_of(files: Iterable[str]) -> dict[str, str]:
    return {file: _checksum(file) for file in files}


def record_compiled(checksums: dict[str, str]) -> None:
    """Store checksums that were taken before compiling, so that a source saved meanwhile counts as changed."""
    with open(CHECKSUMS, "w", encoding="utf-8") as stored:
        stored.writelines(f"{file} {checksum}\n" for file, checksum in checksums.items())


def _recorded() -> dict[str, str]:
    try:
        with open(CHECKSUMS, encoding="utf-8") as checksums:
            return dict(map(str.split, checksums))
    except FileNotFoundError:
        return {}


def _checksum(file: str) -> str:
    try:
        with open(os.path.join(_PACKAGE, file), "rb") as source:
            return f"{zlib.crc32(source.read()):08x}"
    except FileNotFoundError:
        return "missing"
