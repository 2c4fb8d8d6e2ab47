"""Settings for a type checker in strict mode: never run, checked with the sources (`[tool.mypy]`)."""

from typing import Any, Literal, assert_type

from ottla.connect.api import Definition, Setting, Type, Values, family

Mode = Literal["fast", "safe"]
SETTINGS = Definition(
    FILE := Setting("file", Type.STRING, "", required=True),
    PASSWORD := Setting("password", Type.PASSWORD, ""),
    SIZE := Setting("size", Type.INT, "", 10, minimum=1),
    LIMIT := Setting("limit", Type.LONG, "", minimum=1),
    RATIO := Setting("ratio", Type.DOUBLE, "", default=1),
    ENABLED := Setting("enabled", Type.BOOLEAN, "", False, choices=("false",)),
    TOPICS := Setting("topics", Type.LIST, "", ()),
    CODEC := Setting("codec", Type.STRING, "", "none", choices=("none", "gzip")),
    LEVEL := Setting("level", Type.STRING, "", choices=("low", "high")),
    MODE := Setting[Mode]("mode", Type.STRING, "", "safe", choices=("fast", "safe")),
    HEADERS := family("header.*", ""),
)


def values_have_the_types_of_their_settings(config: Values) -> None:
    assert_type(config[FILE], str)
    assert_type(config[PASSWORD], str | None)
    assert_type(config[SIZE], int)
    assert_type(config[LIMIT], int | None)
    assert_type(config[RATIO], float)
    assert_type(config[ENABLED], bool)
    assert_type(config[TOPICS], tuple[str, ...])
    assert_type(config[CODEC], str)
    assert_type(config[LEVEL], str | None)
    assert_type(config[MODE], Mode)
    assert_type(config[HEADERS], dict[str, Any])
    assert_type(config["size"], Any)
