"""Parsing and validation by a definition. Covers: settings/definition, settings/setting, settings/values."""

import pickle
from typing import Any

import pytest

from ottla.settings.definition import Definition
from ottla.settings.errors import InvalidSettingsError
from ottla.settings.setting import Setting, Type, family, group, ignored, rejected
from ottla.settings.values import render


def reject_spaces(text: str) -> None:
    if " " in text:
        raise ValueError("spaces are not allowed")


SETTINGS = Definition(
    Setting("file", Type.STRING, "", required=True),
    Setting("prefix", Type.STRING, "", default="p-", validator=reject_spaces),
    Setting("password", Type.PASSWORD, "", choices=("a", "b")),
    Setting("enabled", Type.BOOLEAN, "", default=True),
    Setting("eligible", Type.BOOLEAN, "", default=True, lenient=True),
    Setting("register", Type.BOOLEAN, "", choices=("true",)),
    Setting("replicas", Type.SHORT, ""),
    Setting("batch.size", Type.INT, "", default=2000, minimum=1),
    Setting("tasks.max", Type.INT, "", minimum=1, maximum=1, hint="one task"),
    Setting("offset", Type.LONG, ""),
    Setting("ratio", Type.DOUBLE, "", maximum=1),
    Setting("mode", Type.STRING, "", default="bulk", choices=("bulk", "Incrementing")),
    Setting("tables", Type.LIST, "", default=(), aliases=("table.whitelist", "table.list")),
    Setting("kinds", Type.LIST, "", choices=("TABLE", "VIEW")),
    Setting("producer.*", Type.STRING, ""),
    *ignored("plugin.path", "plugins are built in"),
    *rejected("query, producer.override.*", "use a view"),
)


def errors(config: dict[str, Any]) -> dict[str, str]:
    return {error.key: error.reason for error in SETTINGS.validate({"file": "f"} | config).errors}


@pytest.mark.parametrize(
    ("name", "given", "parsed"),
    [
        ("file", " a b ", " a b "),
        ("prefix", "", ""),
        ("prefix", None, "p-"),
        ("enabled", " No ", False),
        ("enabled", False, False),
        ("enabled", "", True),
        ("register", "yes", True),
        ("batch.size", " 10", 10),
        ("batch.size", "1e3", 1000),
        ("batch.size", " ", 2000),
        ("offset", str(2**63 - 1), 2**63 - 1),
        ("ratio", "0.5", 0.5),
        ("mode", "INCREMENTING ", "Incrementing"),
        ("mode", "", "bulk"),
        ("tables", "a, b,,", ("a", "b")),
        ("tables", ["a"], ("a",)),
        ("kinds", "view,table", ("VIEW", "TABLE")),
    ],
)
def test_values_are_parsed_to_their_type(name: str, given: Any, parsed: Any) -> None:
    value = SETTINGS.parse({"file": "f", name: given})[name]
    assert (value, type(value)) == (parsed, type(parsed))
    assert SETTINGS.parse({"file": "f", name: render(value)})[name] == parsed


@pytest.mark.parametrize(
    ("name", "given", "reason"),
    [
        ("file", " ", "this setting is missing"),
        ("prefix", "a b", "spaces are not allowed"),
        ("password", "s3cret", "the value is not valid: the supported values are a, b"),
        ("enabled", "maybe", "'maybe' is not valid: it is neither true nor false"),
        ("register", "off", "'off' is not valid: only true is supported"),
        ("replicas", "32768", "'32768' is not valid: the maximum is 32767"),
        ("batch.size", 0, "0 is not valid: the minimum is 1"),
        ("batch.size", 2.5, "2.5 is not valid: expected an integer"),
        ("batch.size", "inf", "'inf' is not valid: expected an integer"),
        ("tasks.max", "2", "'2' is not valid: only 1 is supported (one task)"),
        ("ratio", "nan", "'nan' is not valid: expected a finite number"),
        ("kinds", "table,index", "'table,index' is not valid: the supported values are TABLE, VIEW"),
        ("table.list", 5, "5 is not valid: expected a list"),
        ("query", "select 1", "this setting is not supported: use a view"),
        ("producer.override.acks", "1", "this setting is not supported: use a view"),
        ("table.whitlist", "a", "unknown setting; did you mean table.whitelist?"),
        ("colour", "red", "unknown setting: remove it"),
    ],
)
def test_an_invalid_setting_is_reported_under_its_given_name(name: str, given: Any, reason: str) -> None:
    assert errors({name: given}) == {name: reason}


def test_all_errors_are_raised_at_once_and_survive_pickling() -> None:
    with pytest.raises(InvalidSettingsError) as raised:
        SETTINGS.parse({"enabled": "maybe", "colour": "red"})
    assert str(pickle.loads(pickle.dumps(raised.value))).splitlines() == [
        "enabled: 'maybe' is not valid: it is neither true nor false",
        "colour: unknown setting: remove it",
        "file: this setting is missing",
    ]


def test_the_name_wins_over_its_aliases_with_a_warning() -> None:
    values = SETTINGS.parse({"file": "f", "table.list": "c", "tables": "", "table.whitelist": "b"})
    assert (values["tables"], values.error("tables", "no").key) == (("b",), "table.whitelist")
    assert values.warnings == ["table.list has no effect: table.whitelist overrides it"]
    assert "tables" in values
    assert "mode" not in values


def test_values_that_are_not_used_cause_warnings() -> None:
    values = SETTINGS.parse({"file": "f", "eligible": "maybe", "plugin.path": "/opt", "query": ""})
    assert values["eligible"] is True
    assert values.warnings == [
        "eligible: 'maybe' is not valid: it is neither true nor false; using the default",
        "plugin.path has no effect: plugins are built in",
    ]


def test_families_and_the_settings_of_other_components_are_passed_on() -> None:
    config = {"file": "f", "producer.acks": 1, "producer.client.id": "", "linger.ms": "5"}
    values = SETTINGS.parse(config, others={"linger.ms"})
    assert (values["producer.*"], values.others) == ({"acks": 1, "client.id": ""}, {"linger.ms": "5"})
    assert SETTINGS.select(config).others == values.others
    assert SETTINGS.parse({"file": "f"})["producer.*"] == {}
    with pytest.raises(InvalidSettingsError, match=r"did you mean linger\.ms\?"):
        SETTINGS.parse({"file": "f", "linger.m": "5"}, others={"linger.ms"})


def test_a_definition_can_be_extended_but_not_with_a_name_that_it_has() -> None:
    extended = Definition(*SETTINGS, *group("Extra", Setting("extra", Type.INT, "")))
    assert [setting.group for setting in extended][-2:] == ["", "Extra"]
    with pytest.raises(ValueError, match=r"table\.list is defined twice"):
        Definition(*SETTINGS, Setting("table.list", Type.LIST, ""))


def test_a_setting_is_the_key_for_its_value() -> None:
    definition = Definition(
        *group("Batches", size := Setting("batch.size", Type.INT, "", 5, aliases=("size",))),
        linger := Setting("linger.ms", Type.LONG, "", 7),
        headers := family("header.*", ""),
    )
    values = definition.parse({"size": "10", "header.a": "b"})
    assert (values[size], values[linger], values[headers]) == (10, 7, {"a": "b"})
    assert values["batch.size"] == 10
    assert size in values
    assert linger not in values
    assert str(values.error(size, "too large")) == "size: too large"
