"""One table of inputs through every component that has a ``Definition``, so that all read a setting in the same way.

Covers: settings/definition, settings/setting, registry/instance_settings, connect/config/worker_settings,
sql/server_settings, sql/properties, streams/runtime/settings.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pytest

from ottla.client import ConfigError
from ottla.connect.config.worker_settings import worker_settings
from ottla.registry.instance_settings import instance_settings
from ottla.sql.errors import SqlError
from ottla.sql.properties import checked_properties
from ottla.sql.server_settings import server_settings
from ottla.streams import App
from ottla.streams.runtime.settings import settings_of

Config = dict[str, Any]


@dataclass(frozen=True)
class Example:
    """A setting, and how to find its value in the result of its component."""

    name: str
    value_of: Callable[[Any], Any]
    minimum: int | None = None
    choice: str = ""


@dataclass(frozen=True, kw_only=True)
class Caller:
    """A component with an example of each kind of setting that it has."""

    parse: Callable[[Config], Any]
    warnings: Callable[[Config, pytest.LogCaptureFixture], list[str]]
    error: type[Exception] = ConfigError
    number: Example
    boolean: Example | None = None
    choice: Example | None = None
    ignored: str
    rejected: str | None = None


def streams_settings(config: Config) -> Any:
    return settings_of(App("shop", "127.0.0.1:1", config=config))


def logged_by_streams(config: Config, log: pytest.LogCaptureFixture) -> list[str]:
    streams_settings(config)
    return log.messages


def warnings_of_properties(config: Config, _: pytest.LogCaptureFixture) -> list[str]:
    warnings: list[str] = []
    checked_properties(config, warn=warnings.append)
    return warnings


def integer(text: str | None) -> int | None:
    return None if text is None else int(text)


CALLERS = {
    "registry": Caller(
        parse=instance_settings,
        warnings=lambda config, _: list(instance_settings(config).warnings),
        number=Example("kafkastore.topic.replication.factor", lambda found: found.replicas_max),
        choice=Example("schema.compatibility.level", lambda found: found.level, choice="FULL"),
        ignored="mode.mutability",
    ),
    "connect": Caller(
        parse=worker_settings,
        warnings=lambda config, _: list(worker_settings(config).warnings),
        number=Example("task.call.timeout.ms", lambda found: found.call_timeout_ms, minimum=1000),
        boolean=Example("topic.tracking.enable", lambda found: found.tracks_topics),
        choice=Example(
            "connector.client.config.override.policy",
            lambda found: found.restrictions.override_policy,
            choice="Principal",
        ),
        ignored="plugin.path",
        rejected="rest.port",
    ),
    "sql server": Caller(
        parse=server_settings,
        warnings=lambda config, _: list(server_settings(config).warnings),
        number=Example(
            "ksql.streams.commit.interval.ms",
            lambda found: integer(found.properties.get("commit.interval.ms")),
            minimum=0,
        ),
        boolean=Example(
            "ksql.logging.processing.topic.auto.create", lambda found: found.processing_log.topic is not None
        ),
        choice=Example(
            "ksql.streams.auto.offset.reset", lambda found: found.properties.get("auto.offset.reset"), choice="latest"
        ),
        ignored="ksql.streams.num.stream.threads",
        rejected="ksql.service.id",
    ),
    "sql properties": Caller(
        parse=checked_properties,
        warnings=warnings_of_properties,
        error=SqlError,
        number=Example("max.task.idle.ms", lambda found: integer(found.get("max.task.idle.ms")), minimum=-1),
        boolean=Example(
            "ksql.query.pull.table.scan.enabled",
            lambda found: {"true": True, "false": False, None: None}[found.get("ksql.query.pull.table.scan.enabled")],
        ),
        choice=Example(
            "ksql.persistence.default.format.value",
            lambda found: found.get("ksql.persistence.default.format.value"),
            choice="JSON_SR",
        ),
        ignored="num.stream.threads",
    ),
    "streams": Caller(
        parse=streams_settings,
        warnings=logged_by_streams,
        number=Example("max.task.idle.ms", lambda found: found.max_task_idle_ms, minimum=-1),
        ignored="transactional.id",
        rejected="num.stream.threads",
    ),
}


def callers(having: Callable[[Caller], object] = lambda _: True) -> pytest.MarkDecorator:
    chosen = {name: caller for name, caller in CALLERS.items() if having(caller)}
    return pytest.mark.parametrize("caller", chosen.values(), ids=chosen.keys())


def read(caller: Caller, example: Example, value: Any) -> Any:
    return example.value_of(caller.parse({example.name: value}))


def refusal(caller: Caller, config: Config) -> str:
    with pytest.raises(caller.error) as raised:
        caller.parse(config)
    return str(raised.value)


@callers()
@pytest.mark.parametrize("value", ["2000", 2000, 2000.0, " 2000\t", "+2000", "02000", "2e3", "2000.0"])
def test_a_number(caller: Caller, value: Any) -> None:
    found = read(caller, caller.number, value)
    assert (type(found), found) == (int, 2000)


@callers()
@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ("many", "expected a number"),
        ("2 s", "expected a number"),
        ("0x7d0", "expected a number"),
        ("2000.5", "expected an integer"),
        ("nan", "expected an integer"),
        ("inf", "expected an integer"),
    ],
)
def test_a_value_that_is_not_an_integer(caller: Caller, value: str, reason: str) -> None:
    name = caller.number.name
    assert refusal(caller, {name: value}) == f"{name}: {value!r} is not valid: {reason}"


@callers(lambda caller: caller.number.minimum is not None)
def test_a_range(caller: Caller) -> None:
    example = caller.number
    assert read(caller, example, example.minimum) == example.minimum
    below = str(example.minimum - 1)
    expected = f"{example.name}: {below!r} is not valid: the minimum is {example.minimum}"
    assert refusal(caller, {example.name: below}) == expected


@callers(lambda caller: caller.boolean)
@pytest.mark.parametrize(
    ("expected", "values"),
    [(True, ("true", True, "TRUE", " True ", "yes", "on", "1")), (False, ("false", False, "FALSE\t", "no", "Off", 0))],
)
def test_a_boolean(caller: Caller, expected: bool, values: tuple[Any, ...]) -> None:
    assert [read(caller, caller.boolean, value) for value in values] == [expected] * len(values)


@callers(lambda caller: caller.boolean)
@pytest.mark.parametrize("value", ["ture", "2"])
def test_a_value_that_is_not_a_boolean(caller: Caller, value: str) -> None:
    name = caller.boolean.name
    assert refusal(caller, {name: value}) == f"{name}: {value!r} is not valid: it is neither true nor false"


@callers(lambda caller: caller.choice)
@pytest.mark.parametrize("spelling", [str, str.lower, str.upper, " {} ".format], ids=["as is", "low", "up", "padded"])
def test_a_choice(caller: Caller, spelling: Callable[[str], str]) -> None:
    assert read(caller, caller.choice, spelling(caller.choice.choice)) == caller.choice.choice


@callers(lambda caller: caller.choice)
def test_a_value_that_is_not_a_choice(caller: Caller) -> None:
    message = refusal(caller, {caller.choice.name: "other"})
    assert message.startswith(f"{caller.choice.name}: 'other' is not valid: the supported values are ")
    assert caller.choice.choice in message


@callers()
@pytest.mark.parametrize("value", ["", " ", None])
def test_a_blank_value_is_not_set(caller: Caller, value: str | None) -> None:
    for example in filter(None, (caller.number, caller.boolean, caller.choice)):
        assert read(caller, example, value) == example.value_of(caller.parse({}))


@callers()
def test_a_misspelled_name_gets_a_suggestion(caller: Caller) -> None:
    name = (caller.boolean or caller.choice or caller.number).name
    misspelled = name[:-2] + name[-1]
    message = refusal(caller, {misspelled: "1"})
    assert misspelled in message
    assert f"did you mean {name}?" in message


@callers()
def test_a_name_has_only_one_letter_case(caller: Caller) -> None:
    name = caller.number.name.upper()
    assert name in refusal(caller, {name: "2000"})


@callers()
def test_an_ignored_setting_causes_one_warning(caller: Caller, caplog: pytest.LogCaptureFixture) -> None:
    assert caller.warnings({caller.number.name: "2000"}, caplog) == []
    (warning,) = caller.warnings({caller.ignored: "any"}, caplog)
    assert caller.ignored in warning


@callers(lambda caller: caller.rejected)
def test_a_rejected_setting_is_an_error(caller: Caller) -> None:
    assert refusal(caller, {caller.rejected: "1"}).startswith(f"{caller.rejected}: this setting is not supported: ")


@callers()
def test_all_errors_are_reported_together(caller: Caller) -> None:
    other = caller.rejected or (caller.boolean or caller.choice).name
    lines = refusal(caller, {caller.number.name: "many", other: "other"}).splitlines()
    assert {line.partition(":")[0] for line in lines} == {caller.number.name, other}
