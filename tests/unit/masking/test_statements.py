"""Secrets in the statements that a response repeats. Covers: masking."""

import pytest

from ottla.masking.statements import LENGTH_MAX, masked_statements
from ottla.sql.parser.statements import _STATEMENTS


@pytest.mark.parametrize(
    "shown",
    [
        "CREATE SINK CONNECTOR c WITH ('connector.class' = 'X', 'a'=?, \"b\" = ?, `c`=?, d=?, 'tasks.max'=2);",
        "-- it's a comment\ncreate /* ; ' */ source connector `it's` with (a ?); SELECT 'kept' FROM s;",
        "SET 'auto.offset.reset'='earliest'; SET 'sasl.password'=?; DEFINE db_password = ?; DEFINE topic = 'kept';",
        "CREATE STREAM connector WITH (KAFKA_TOPIC='kept') AS SELECT * FROM s WHERE password = 'kept';",
        "CREATE STREAM s (token STRING) WITH (VALUE_FORMAT=JSON); SELECT a FROM s WHERE u = 'http://x:80/a@b';",
        "EXPLAIN CREATE SINK CONNECTOR c WITH ('x'=?); ALTER SYSTEM 'a.password'=?;",
    ],
)
def test_only_the_values_of_connectors_and_secret_settings_are_masked(shown: str) -> None:
    assert masked_statements(shown.replace("?", "'se;cr''et'")) == shown.replace("?", "'[hidden]'")


def test_a_string_that_is_not_closed_or_is_cut_is_masked() -> None:
    beginning = "CREATE SINK CONNECTOR c WITH ('a'="
    for rest in ("'secret);", f"'{'secret' * LENGTH_MAX}');"):
        assert masked_statements(beginning + rest) == f"{beginning}'[hidden]'"


def test_the_text_after_a_secret_is_masked_unless_it_begins_a_statement() -> None:
    assert masked_statements("SET 'sasl.password'='se';cret; SHOW STREAMS;") == "SET 'sasl.password'='[hidden]'"
    for keyword in _STATEMENTS:
        assert masked_statements(f"SET 'sasl.password'='secret'; {keyword} kept;").endswith(f"{keyword} kept;")


def test_a_variable_is_masked_if_another_one_passes_it_to_a_secret() -> None:
    shown = masked_statements("DEFINE a='s3cret'; DEFINE b='${a}'; DEFINE c='kept'; SET 'sasl.password'='${b}';")
    assert ("s3cret" in shown, "kept" in shown) == (False, True)


@pytest.mark.timeout(20)
@pytest.mark.parametrize("part", ["with (pw='x') as ", "with (a ", "; set a b"])
def test_a_long_text_is_not_searched_once_for_each_list(part: str) -> None:
    assert "s3cret" not in masked_statements("set " + part * 5000 + "; set 'password'='s3cret';")
