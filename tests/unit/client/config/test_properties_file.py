"""Property files are read whatever the editor that saved them."""

from __future__ import annotations

from pathlib import Path

import pytest

from ottla.client._config.properties_file import read_properties

TEXT = "bootstrap.servers=a:1\r\nsasl.password=pässword\r\n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "latin-1"])
def test_a_property_file_in_any_encoding(tmp_path: Path, encoding: str) -> None:
    path = tmp_path / "client.properties"
    path.write_bytes(TEXT.encode(encoding))
    assert read_properties(path) == {"bootstrap.servers": "a:1", "sasl.password": "pässword"}
