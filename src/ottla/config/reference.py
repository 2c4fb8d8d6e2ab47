"""The reference page of the configuration, generated from the table."""

from collections.abc import Iterable

from ottla.config.definitions import broker_keys, group_keys, topic_keys
from ottla.config.key import ConfigKey, Effect
from ottla.config.tables.ottla import DIFFERENCES

_INTRODUCTION = """\
# Configuration

This page is generated from the table in `src/ottla/config` by `tools/generate_config_docs.py`.

Ottla uses Apache Kafka's names, types and defaults (version 4.4.0); its own keys begin with `ottla.`.
Those that begin with `confluent.` belong to [schema validation](../clients/schema-validation.md) and
[the balancer](../operate/balance-a-cluster.md).

Settings come from a file (`ottla start --config FILE`), from [`KAFKA_*` variables](../operate/containers.md#variables)
and from `-c KEY=VALUE`; each source overrides those before it.
The file is a Java `server.properties`, or TOML if its name ends in `.toml`; nested tables are joined with dots.
A value can refer to a variable or a file through a [config provider](../security/config-providers.md).

An invalid value is an error, and so is an unknown key on the command line or one that begins with `ottla.`.
Other unknown keys in a file are ignored with a warning, as in Apache Kafka, so a file written for Kafka 3
or another product works. Keys that begin with `ksql.` are [settings of the SQL server](service-settings.md#sql-server).
After the prefix `connect.` comes a [setting of the Connect worker](service-settings.md#connect-worker).

The update mode says whether a broker key can be changed at run time: not at all (read-only), for one broker
(per-broker), or also for all brokers (cluster-wide). [Durability](durability.md) explains `ottla.flush`.

Supported keys come first. [Keys without effect](#keys-without-effect) are at the end.

## Which address clients are given

A client bootstraps from any address of the broker, then connects to the one in `advertised.listeners`.

| start | listens on | advertised address |
|---|---|---|
| `ottla start` | 127.0.0.1:9092 | 127.0.0.1:9092 |
| `--port 9094` | 127.0.0.1:9094 | 127.0.0.1:9094 |
| `--host 0.0.0.0` | every interface | 127.0.0.1:9092, which works on this machine only |
| `--host 0.0.0.0 -c advertised.listeners=PLAINTEXT://kafka:9092` | every interface | kafka:9092 |
| `-c listeners=PLAINTEXT://:9092` | every interface | the name of this machine, as in Apache Kafka |

`--host` and `--port` change the first listener of a file and no other. The file's advertised address is kept; its port
follows `--port` if it was equal to the listener's port.
"""

_WITHOUT_EFFECT = """
## Keys without effect

`ottla start` warns if one of them is set to a non-default value.

- **inert**: accepted and shown, without effect.
- **planned**: accepted and shown; the feature is not implemented yet, and ignoring the key is safe.
- **refused**: any value but the default is an error, because ignoring it would be unsafe.

"""


def markdown() -> str:
    """Return the whole page."""
    working = {
        "Ottla's own keys": [key for key in broker_keys() if key.name.startswith("ottla.")],
        "Topic keys": topic_keys(),
        "Broker keys": [key for key in broker_keys() if not key.name.startswith("ottla.")],
        "Group keys": group_keys(),
    }
    parts = [_INTRODUCTION, "\n## Defaults that differ from Apache Kafka's\n\n", _differences()]
    for heading, keys in working.items():
        parts += [f"\n## {heading}\n\n", _table(key for key in keys if key.effect is Effect.ACTIVE)]
    scopes = (("topic", topic_keys()), ("broker", broker_keys()), ("group", group_keys()))
    return "".join([*parts, _WITHOUT_EFFECT, _idle_table(scopes)])


def _differences() -> str:
    kafka = {key.name: key.kafka_default for key in broker_keys()}
    rows = [
        f"| `{one.name}` | {_value(kafka[one.name])} | {_value(one.default)} | {one.reason} |\n" for one in DIFFERENCES
    ]
    return "| key | Kafka | Ottla | why |\n|---|---|---|---|\n" + "".join(rows)


def _table(keys: Iterable[ConfigKey]) -> str:
    rows = [
        f"| `{key.name}` | {key.type.name.lower()} | {_value(key.default)} | {key.update_mode.value} | "
        f"{_meaning(key)} |\n"
        for key in keys
        if not key.internal
    ]
    return "| key | type | default | update mode | description |\n|---|---|---|---|---|\n" + "".join(rows)


def _idle_table(scopes: Iterable[tuple[str, Iterable[ConfigKey]]]) -> str:
    rows = [
        f"| `{key.name}` | {scope} | {key.type.name.lower()} | {_value(key.default)} | {key.effect.value} | "
        f"{_meaning(key)} |\n"
        for scope, keys in scopes
        for key in keys
        if key.effect is not Effect.ACTIVE and not key.internal
    ]
    return "| key | scope | type | default | status | description |\n|---|---|---|---|---|---|\n" + "".join(rows)


def _meaning(key: ConfigKey) -> str:
    return f"{_escape(key.documentation)}{_allowed(key.rule)}"


def _value(text: str | None) -> str:
    if text is None:
        return "-"
    return f"`{text}`" if text else '`""`'


def _allowed(rule: str) -> str:
    kind, _, words = rule.partition(" ")
    if ".." in kind:
        low, _, high = kind.partition("..")
        return f" {low} to {high}." if high else f" At least {low}."
    match kind:
        case "one" | "nocase":
            return f" One of {words.replace(' ', ', ')}."
        case "any-of" | "some-of":
            return f" Any of {words.replace(' ', ', ')}."
        case _:
            return ""


def _escape(text: str) -> str:
    return text.replace("|", "\\|").replace("*", "\\*")
