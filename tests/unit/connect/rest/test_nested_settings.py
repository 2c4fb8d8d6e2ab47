"""Validation defines the settings of the transforms, predicates and converters that a configuration chooses.
Covers: connect/rest/config_infos."""

import sys
from pathlib import Path
from typing import Any

import pytest

from ottla.connect.config.connector_config import plugin_of, problems
from ottla.connect.config.teams import Team
from ottla.connect.rest.config_infos import config_infos

SINK = {"name": "lines", "connector.class": "FileStreamSink", "topics": "orders", "file": "orders.txt"}
INSERT_FIELD = "org.apache.kafka.connect.transforms.InsertField$Value"


def validated(settings: dict[str, str], prefix: str) -> dict[str, dict[str, Any]]:
    """Return the definition and the value of each setting below a prefix."""
    config = SINK | settings
    result = config_infos(plugin_of(config), config, problems(config))
    entries = {entry["value"]["name"]: entry["definition"] | entry["value"] for entry in result["configs"]}
    assert len(entries) == len(result["configs"])
    assert {entry["group"] for entry in entries.values()} == set(result["groups"])
    return {name.removeprefix(prefix): entry for name, entry in entries.items() if name.startswith(prefix)}


def test_a_transform_has_its_own_settings_and_those_of_its_predicate() -> None:
    given = {"transforms": "a", "transforms.a.type": INSERT_FIELD, "transforms.a.topic.field": "topic"}
    found = validated(given, "transforms.a.")
    assert found.keys() >= {"type", "offset.field", "static.value", "predicate", "negate"}
    assert {entry["group"] for entry in found.values()} == {"Transforms: a"}
    assert (found["negate"]["type"], found["negate"]["value"]) == ("BOOLEAN", "false")
    assert found["topic.field"]["value"] == "topic"


def test_a_missing_setting_of_a_predicate_is_defined_with_its_error() -> None:
    found = validated({"predicates": "p", "predicates.p.type": "TopicNameMatches"}, "predicates.p.")
    assert (found["pattern"]["required"], found["pattern"]["group"]) == (True, "Predicates: p")
    assert found["pattern"]["errors"]
    assert "negate" not in found


def test_an_alias_without_a_usable_type_offers_the_classes() -> None:
    for given in ({"transforms": "a"}, {"transforms": "a, a", "transforms.a.type": "Unknown"}):
        found = validated(given, "transforms.a.")
        assert (found["type"]["type"], bool(found["type"]["errors"])) == ("CLASS", True)
        assert INSERT_FIELD in found["type"]["recommended_values"]


def test_a_chosen_converter_has_its_settings_and_keeps_its_secrets() -> None:
    given = {
        "key.converter": "JsonConverter",
        "value.converter": "AvroConverter",
        "value.converter.basic.auth.user.info": "ann:s3cret",
    }
    assert validated(given, "key.converter.")["schemas.enable"]["type"] == "BOOLEAN"
    found = validated(given, "value.converter.")
    assert "schema.registry.url" in found
    assert "s3cret" not in str(found)
    assert not validated(given, "header.converter.")


@pytest.mark.parametrize("is_granted", [False, True])
def test_a_teams_validation_imports_only_the_functions_that_it_may_use(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_granted: bool
) -> None:
    (tmp_path / "team_steps.py").write_text(
        "from ottla.connect.api import transform\n@transform\ndef keep(record):\n    return record\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    config = SINK | {"transforms": "a", "transforms.a.type": "team_steps:keep"}
    team = Team(name="shop", plugins=("team_steps:keep",) if is_granted else ())
    result = config_infos(plugin_of(config), config, [], team)
    assert (sys.modules.pop("team_steps", None) is not None) == is_granted
    values = {entry["value"]["name"]: entry["value"]["value"] for entry in result["configs"]}
    assert values["transforms.a.type"] == "team_steps:keep"
