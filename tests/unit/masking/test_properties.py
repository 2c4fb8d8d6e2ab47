"""Random secrets in every kind of value, in every spelling. Covers: masking."""

import html
import json
import traceback
from base64 import b64encode
from random import Random
from urllib.parse import quote, quote_plus

import pytest

from harness import seeds
from harness.planted_secrets import HOLDERS, leaks, marker, secret
from ottla.masking.messages import Secrets
from ottla.masking.records import masked_record
from ottla.masking.round_trip import restored
from ottla.masking.settings import masked_settings
from ottla.masking.statements import masked_statements, masked_syntax_error
from ottla.sql.errors import SqlError
from ottla.sql.parser.statements import parse

ROUNDS = [3, pytest.param(200, marks=pytest.mark.soak)]
SPELLINGS = (
    str,
    repr,
    ascii,
    json.dumps,
    quote,
    quote_plus,
    html.escape,
    lambda text: json.dumps(text, ensure_ascii=False),
    lambda text: repr(text.encode()),
    lambda text: repr(f"{text} '\""),
    lambda text: text.replace("'", "''"),
    lambda text: json.dumps(repr(text)),
    lambda text: "".join(traceback.format_exception(KeyError(json.dumps(text)))),
    lambda text: "Basic " + b64encode(f"app:{text}".encode()).decode(),
)


def literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


@pytest.mark.parametrize("rounds", ROUNDS)
@pytest.mark.parametrize("name", HOLDERS)
def test_a_secret_is_in_no_setting_record_or_message(name: str, rounds: int) -> None:
    for seed in seeds.several(rounds):
        planted = secret(Random(f"{name} {seed}"))
        if name in ("raw.jdbc", "azure"):
            planted = planted.replace("=", "")
        config = {name: HOLDERS[name](planted), "topic": "orders"}
        shown, secrets = masked_settings(config), Secrets(config)
        record = masked_record(b"connector-a", json.dumps({"properties": config}).encode()) or b""
        messages = [f"before {spell(text)} after" for text in (planted, config[name]) for spell in SPELLINGS]
        masked = {message: secrets.mask(message) for message in messages}
        assert not leaks({"settings": str(shown), "record": record.decode(), **masked}), config
        assert all(text.startswith("before ") and text.endswith(" after") for text in masked.values())
        assert restored(shown | {"topic": "sales"}, config) == config | {"topic": "sales"}


@pytest.mark.parametrize("rounds", ROUNDS)
@pytest.mark.parametrize(
    "template",
    [
        "CREATE SINK CONNECTOR c WITH ('connector.class'='X', 'pin'={}, 'topics'='a');",
        "CREATE SINK CONECTOR c WITH ('database.password'={}, 'topics'='a');",
        "CREATE STREAM s (a INT) WITH (KAFKA_TOPIC='s', 'sasl.password'={});",
        "SET 'sasl.password'={}; SHOW STREAMS;",
        "DEFINE p = {}; CREATE SINK CONNECTOR c WITH ('connection.password'='${{p}}');",
    ],
)
def test_a_secret_is_in_no_statement_or_syntax_error_however_it_is_quoted(template: str, rounds: int) -> None:
    for seed in seeds.several(rounds * 5):
        rng = Random(seed)
        planted = secret(rng)
        unescaped = () if template.startswith("DEFINE") else (f"'{planted}'", f"'{planted}", planted)
        for written in (literal(planted), json.dumps(planted), marker(rng), *unescaped):
            text, message = template.format(written), ""
            try:
                parse(text)
            except SqlError as error:
                message = masked_syntax_error(str(error), text)
            assert not leaks({"text": masked_statements(text), "message": message}), text
