"""Secrets in the statements that a response repeats. Covers: masking."""

import pytest

from ottla.masking.statements import LENGTH_MAX, masked_statements


@pytest.mark.parametrize(
    "shown",
    [
        "CREATE SINK CONNECTOR c WITH ('connector.class' = 'X', 'a'=?, \"b\" = ?, `c`=?, d=?, 'tasks.max'=2);",
        "-- it's a comment\ncreate /* ; ' */ source connector `it's` with (a ?); SELECT 'kept' FROM s;",
        "SET 'auto.offset.reset'='earliest'; SET 'sasl.password'=?; DEFINE db_password = ?; DEFINE topic = 'kept';",
        "CREATE STREAM connector WITH (KAFKA_TOPIC='kept') AS SELECT * FROM s WHERE password = 'kept';",
    ],
)
def test_only_the_values_of_connectors_and_secret_settings_are_masked(shown: str) -> None:
    assert masked_statements(shown.replace("?", "'se;cr''et'")) == shown.replace("?", "'[hidden]'")


def test_a_string_that_is_not_closed_or_is_cut_is_masked() -> None:
    beginning = "CREATE SINK CONNECTOR c WITH ('a'="
    for rest in ("'secret);", f"'{'secret' * LENGTH_MAX}');"):
        assert masked_statements(beginning + rest) == f"{beginning}'[hidden]'"
