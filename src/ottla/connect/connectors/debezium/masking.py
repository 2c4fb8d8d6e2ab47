"""Masking, hashing and truncation of columns. They apply to an event's value, never to its key."""

import hashlib
import re
from collections.abc import Iterator
from typing import Any, Final, Literal

from msgspec import Struct
from msgspec.structs import replace

from ottla.connect.api import ConfigError, DataType, Values, family
from ottla.connect.connectors.debezium.filters import Patterns
from ottla.connect.connectors.debezium.value_types import Convert

MASKS: Final = (
    _TRUNCATE := family("column.truncate.to.*", "`LENGTH.chars`: the columns to shorten."),
    _ASTERISKS := family("column.mask.with.*", "`LENGTH.chars`: the columns to replace by asterisks."),
    _HASH := family("column.mask.hash.*", "`[v2.]ALGORITHM.with.salt.SALT`: the columns to replace by a hash."),
)
_FAMILIES: Final = {
    _TRUNCATE: (re.compile(r"(?P<length>\d{1,9})\.chars"), "LENGTH.chars"),
    _ASTERISKS: (re.compile(r"(?P<length>\d{1,6})\.chars"), "LENGTH.chars"),
    _HASH: (
        re.compile(r"(?P<v2>v2\.)?(?P<algorithm>[^.]+)\.with\.salt\.(?P<salt>.+)"),
        "ALGORITHM.with.salt.SALT",
    ),
}


class Mask(Struct, frozen=True):
    """One setting."""

    columns: Patterns
    kind: Literal["truncate", "asterisks", "hash"]
    length: int = 0
    digest: Convert | None = None

    def schema(self, data_type: DataType) -> DataType:
        parameter = ("truncateLength", str(self.length)) if self.kind == "truncate" else ("masked", "true")
        return replace(data_type, parameters=(*data_type.parameters, parameter))

    def conversion(self, data_type: DataType, column_length: int | None) -> Convert | None:
        """Return the function for a column's values, null included; None if its type is left alone."""
        length, digest = self.length, self.digest
        if self.kind == "truncate" and data_type.kind in ("string", "bytes"):
            return lambda value: value and value[:length]
        if data_type.kind != "string":
            return None
        if digest is None:
            return lambda _: "*" * length
        return lambda value: value and digest(value)[:column_length]


def parse_masks(config: Values) -> Iterator[Mask]:
    """Yield the masks, those that hide a value first. Raises ``ConfigError``."""
    for setting, (form, usage) in reversed(_FAMILIES.items()):
        prefix = setting.name.removesuffix("*")
        for suffix, columns in config[setting].items():
            try:
                if (parts := form.fullmatch(suffix)) is None:
                    raise ValueError(f"the name must have the form {prefix}{usage}")
                yield _mask(prefix, parts.groupdict(), Patterns(str(columns)))
            except ValueError as error:
                raise ConfigError(prefix + suffix, str(error)) from None


def _mask(prefix: str, parts: dict[str, Any], columns: Patterns) -> Mask:
    if "salt" not in parts:
        return Mask(columns, "truncate" if "truncate" in prefix else "asterisks", int(parts["length"]))
    algorithm = parts["algorithm"].lower().replace("sha-", "sha").replace("-", "_").replace("/", "_")
    salted = hashlib.new("sha1" if algorithm == "sha" else algorithm, parts["salt"].encode())
    encode = str.encode if parts["v2"] else _java_serialized

    def digest(text: str) -> str:
        state = salted.copy()
        state.update(encode(text))
        return state.hexdigest()

    return Mask(columns, "hash", digest=digest)


def _java_serialized(text: str) -> bytes:
    """Return what ``ObjectOutputStream`` writes for a string: the first version of the hash is computed from that."""
    units = "".join(map(chr, memoryview(text.encode("utf-16")[2:]).cast("H")))
    data = units.encode(errors="surrogatepass").replace(b"\0", b"\xc0\x80")
    header = b"t" + len(data).to_bytes(2) if len(data) < 1 << 16 else b"|" + len(data).to_bytes(8)
    return b"\xac\xed\x00\x05" + header + data
