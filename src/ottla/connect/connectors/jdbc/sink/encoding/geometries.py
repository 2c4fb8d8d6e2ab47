"""Debezium's geometries, which hold well-known binary, as values for spatial columns."""

import struct
from collections.abc import Callable, Mapping
from typing import Any, Final

from ottla.connect.connectors.databases.model import Column, Dialect

Geometry = Mapping[str, Any]

_LINE_HEADER_BYTES: Final = 9
_POLYGON_HEADER_BYTES: Final = 13


def geometry_encoder(column: Column, dialect: Dialect) -> Callable[[Geometry], str | bytes]:
    """Return the conversion for a column of MySQL, of PostGIS, or of one of PostgreSQL's own geometric types."""
    if dialect == "mysql":
        return lambda value: struct.pack("<I", value.get("srid") or 0) + bytes(value["wkb"])
    return _POSTGRES.get(column.type, lambda value: f"SRID={value.get('srid') or 0};{value['wkb'].hex()}")


def _points(value: Geometry, header_bytes: int) -> list[str]:
    wkb: bytes = value["wkb"]
    return [f"({x},{y})" for x, y in struct.iter_unpack("<dd" if wkb[0] else ">dd", wkb[header_bytes:])]


def _path(value: Geometry) -> str:
    points = ",".join(_points(value, _LINE_HEADER_BYTES))
    return f"({points})" if (value.get("extensions") or {}).get("closed") == "true" else f"[{points}]"


def _polygon(value: Geometry) -> str:
    ring = _points(value, _POLYGON_HEADER_BYTES)
    return f"({','.join(ring[:-1] or ring)})"  # The last point of a ring repeats the first.


_POSTGRES: Final[Mapping[str, Callable[[Geometry], str]]] = {
    "point": "({0[x]},{0[y]})".format,
    "circle": "<({0[center][x]},{0[center][y]}),{0[radius]}>".format,
    "line": "{{{0[a]},{0[b]},{0[c]}}}".format,
    "box": lambda value: ",".join(_points(value, _POLYGON_HEADER_BYTES)[0:3:2]),
    "lseg": _path,
    "path": _path,
    "polygon": _polygon,
}
