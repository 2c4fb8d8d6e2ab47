"""A small Avro file does not fill a worker's memory."""

import json
from io import BytesIO
from pathlib import Path
from typing import Any

import fastavro
import pytest

from ottla.connect.api import BadRecordError
from ottla.connect.connectors.objects.avro_files import write_avro
from ottla.connect.testing import SourceTester

NAME = "n" * 10_000
WIDE = {"type": "record", "name": "R", "fields": [{"name": NAME, "type": "int"}]}


def source(folder: Path, items: Any, values: list[list[Any]]) -> SourceTester:
    """Return a source of one file, whose values are arrays in a compressed block."""
    schema = {"type": "array", "items": items}
    block = BytesIO()
    for value in values:
        fastavro.schemaless_writer(block, schema, value)
    (folder / "topics").mkdir()
    with (folder / "topics/a.avro").open("wb") as file:
        write_avro(json.dumps(schema), "deflate", [(len(values), block.getvalue())], file)
    config = {"connector.class": "S3Source", "store.url": folder.as_uri(), "format.class": "AvroFormat"}
    return SourceTester(config | {"mode": "GENERIC", "topic.regex.list": "out:.*"})


@pytest.mark.parametrize(
    ("items", "value"),
    [
        pytest.param(WIDE, [{NAME: 0}] * 600, id="by its schema"),
        pytest.param("int", [0] * 400_000, id="by compression"),
    ],
)
def test_a_value_that_expands_too_much_is_a_bad_record(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, items: Any, value: list[Any]
) -> None:
    monkeypatch.setattr("ottla.formats.values.avro_expansion.BLOCK_VALUE_SIZE_MAX", 6_200_000)
    with source(tmp_path, items, [value[:2], value]) as tester:
        assert [record.value for record in tester.poll()] == [value[:2]]
        with pytest.raises(BadRecordError, match="expands to more than"):
            tester.poll()


@pytest.mark.parametrize(
    ("items", "value"),
    [pytest.param(WIDE, [{NAME: 0}] * 300, id="measured"), pytest.param("string", ["x" * 3_000_000], id="estimated")],
)
def test_a_poll_takes_only_a_few_large_values(tmp_path: Path, items: Any, value: list[Any]) -> None:
    with source(tmp_path, items, [value] * 5) as tester:
        polls = [[record.value for record in tester.poll()]]
        while sum(map(len, polls)) < 5 and len(polls) < 30:
            polls.append([record.value for record in tester.poll()])
    assert max(map(len, polls)) <= 3
    assert [each for poll in polls for each in poll] == [value] * 5


def test_a_poll_of_a_usual_file_is_not_cut_short(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("ottla.connect.connectors.objects.source.task._POLL_SECONDS", 60)
    values = [[None, "x" * 100]] * 100
    with source(tmp_path, ["null", "string"], values) as tester:
        assert [record.value for record in tester.poll()] == values
