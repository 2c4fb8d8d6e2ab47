"""A file with a schema is not taken for another schema. Covers: cli/calls/schemas, formats/schema_files."""

import pytest

from ottla.cli.calls.schemas import schema_body


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        (b'{"type": "ENUM", "name": "A", "symbols": []}', "AVRO"),
        (b'{"name": "A", "fields": []}', "AVRO"),
        (b'{"type": "object", "fields": []}', "JSON"),
        (b'{"properties": {"fields": {}}}', "JSON"),
    ],
)
def test_an_avro_schema_with_a_mistake_is_no_json_schema(text: bytes, kind: str) -> None:
    assert schema_body("a.json", text, None, [])["schemaType"] == kind


def test_a_comment_ends_with_its_line_if_lines_end_with_cr() -> None:
    assert schema_body("a.proto", b"// a\rmessage A {}\r", None, [])["schema"] == "// a\nmessage A {}\n"
