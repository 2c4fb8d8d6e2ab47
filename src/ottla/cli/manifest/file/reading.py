"""Reads a manifest, and checks all that needs no cluster. Other files are named relative to it."""

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from graphlib import CycleError
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from ottla.cli.calls.acl_arguments import parse_acls
from ottla.cli.calls.user_names import parse_user
from ottla.cli.manifest.file.documents import ManifestError, Value, parse_toml, parse_yaml
from ottla.cli.manifest.model import (
    DEFAULT_ENTITY,
    REGISTRY_MODES,
    SECTIONS,
    Manifest,
    QuotaEntity,
    Reference,
    Schema,
    Settings,
    Subject,
    Topic,
    entity_text,
)
from ottla.formats.schema_files import decode_schema
from ottla.model.internal_topics import INTERNAL_TOPICS
from ottla.model.topic_names import topic_name_problem
from ottla.operations.changes.units import parse_quota, without_units
from ottla.operations.errors import OperationError
from ottla.security.acls.model import AclBinding, Permission
from ottla.security.quotas import entities
from ottla.security.quotas.keys import CLIENT_ID, CLIENT_KEYS, CONNECTION_CREATION_RATE, IP, USER
from ottla.wire.errors import KafkaError

if TYPE_CHECKING:
    from ottla.cli.manifest.sql.statements import Statement

INT_MAX: Final = 2**31 - 1
SHORT_MAX: Final = 2**15 - 1
NO_BREAK_SPACE: Final = "\xa0"
"""Text that is copied from a web page often has it."""
_PARSERS: Final = {".toml": parse_toml, ".yaml": parse_yaml, ".yml": parse_yaml}
_SCHEMA_KEYS: Final = ("file", "schema", "type", "references", "metadata", "rules", "version")
_SCHEMA_TYPES: Final = ("AVRO", "JSON", "PROTOBUF")
_LEVELS: Final = (
    "NONE",
    *(f"{way}{reach}" for way in ("BACKWARD", "FORWARD", "FULL") for reach in ("", "_TRANSITIVE")),
)
_REGISTRY_CHOICES: Final = {"compatibility": _LEVELS, "mode": REGISTRY_MODES}


def read_manifest(path: Path) -> Manifest:
    """Raises ``ManifestError``."""
    parse = _PARSERS.get(path.suffix.lower())
    if parse is None:
        raise ManifestError(f"{path}: the name of a manifest ends with {', '.join(_PARSERS)}")
    try:
        text = _read_text(path)
    except ValueError as error:
        raise ManifestError(str(error)) from None
    try:
        return _manifest(parse(text, str(path)), path.parent)
    except ManifestError as error:
        if NO_BREAK_SPACE not in text:
            raise
        line = text.count("\n", 0, text.index(NO_BREAK_SPACE)) + 1
        raise ManifestError(f"{error}. Line {line} has a no-break space, which does not count as a space") from None


def _manifest(root: Value, directory: Path) -> Manifest:
    parts = root.table((*SECTIONS, "registry", "owns"))

    def part(name: str) -> Value:
        return parts.get(name, Value(None, root.file))

    owns = part("owns").table(SECTIONS)
    return Manifest(
        topics={name: _topic(name, value) for name, value in part("topics").table().items()},
        groups={name: _group(value) for name, value in part("groups").table().items()},
        registry=_registry(part("registry")),
        schemas=_subjects(part("schemas"), directory),
        acls=tuple(dict.fromkeys(acl for value in part("acls").items() for acl in _acls(value))),
        quotas=_quotas(part("quotas")),
        connectors={name: _connector(name, value, directory) for name, value in part("connectors").table().items()},
        sql=_statements(part("sql"), directory),
        owns={section: tuple(owns[section].texts()) for section in SECTIONS if section in owns},
    )


def _topic(name: str, value: Value) -> Topic:
    if (problem := topic_name_problem(name)) is not None:
        value.fail(problem)
    if name in INTERNAL_TOPICS:
        value.fail("the brokers create this topic themselves")
    fields = value.table(("partitions", "replicas", "config"))
    return Topic(
        partitions=fields["partitions"].count(INT_MAX) if "partitions" in fields else None,
        replicas=fields["replicas"].count(SHORT_MAX) if "replicas" in fields else None,
        config=_kafka_settings(fields),
    )


def _group(value: Value) -> Settings:
    return _kafka_settings(value.table(("config",)))


def _kafka_settings(fields: Mapping[str, Value]) -> Settings:
    settings: dict[str, str] = {}
    for name, value in fields["config"].settings().items() if "config" in fields else ():
        with _at(value):
            settings |= without_units({name: value.text()})
    return settings


def _registry(section: Value) -> Settings:
    fields = section.table(_REGISTRY_CHOICES)
    return {key: _choice(value, _REGISTRY_CHOICES[key]) for key, value in fields.items()}


def _subjects(section: Value, directory: Path) -> dict[str, Subject]:
    subjects = {name: _subject(value, directory) for name, value in section.table().items()}
    if subjects:
        from ottla.cli.manifest.schemas import in_reference_order

        try:
            in_reference_order(subjects)
        except CycleError as error:
            section.fail(f"these subjects refer to each other: {' -> '.join(error.args[1])}")
    return subjects


def _subject(value: Value, directory: Path) -> Subject:
    fields = value.table((*_SCHEMA_KEYS, "compatibility", "versions"))
    own = {key: field for key, field in fields.items() if key in _SCHEMA_KEYS}
    if "versions" in fields and own:
        next(iter(own.values())).fail("with versions, this belongs into each of them")
    if "versions" in fields:
        versions = tuple(_schema(item, item.table(_SCHEMA_KEYS), directory) for item in fields["versions"].items())
    else:
        versions = (_schema(value, own, directory),) if own or "compatibility" not in fields else ()
    level = _choice(fields["compatibility"], _LEVELS) if "compatibility" in fields else None
    return Subject(versions=versions, compatibility=level)


def _schema(value: Value, fields: Mapping[str, Value], directory: Path) -> Schema:
    from ottla.cli.calls.schemas import type_of

    name, text = _inline_or_file(value, fields, "schema", directory)
    references = []
    for item in fields["references"].items() if "references" in fields else ():
        given = item.table(("name", "subject", "version"))
        version = given["version"].count(INT_MAX) if "version" in given else None
        target = _required(item, "subject").text()
        references.append(Reference(name=_required(item, "name").text(), subject=target, version=version))
    return Schema(
        text=text,
        type=_choice(fields["type"], _SCHEMA_TYPES)
        if "type" in fields
        else type_of(name if "file" in fields else "", text),
        references=tuple(references),
        metadata=_json_object(fields["metadata"]) if "metadata" in fields else None,
        rules=_json_object(fields["rules"]) if "rules" in fields else None,
        version=fields["version"].count(INT_MAX) if "version" in fields else None,
    )


def _acls(value: Value) -> list[AclBinding]:
    fields = value.table(("user", "allow", "deny", "resources", "hosts"))
    if ("allow" in fields) == ("deny" in fields):
        value.fail("give either allow or deny, with the operations")
    permission = Permission.ALLOW if "allow" in fields else Permission.DENY
    operations = ",".join(fields[permission.name.lower()].texts())
    user, resources = _required(value, "user").text(), _required(value, "resources").texts()
    hosts = _required(value, "hosts").texts() if "hosts" in fields else []
    with _at(value):
        return parse_acls(permission, user, operations, resources, hosts)


def _quotas(section: Value) -> dict[QuotaEntity, dict[str, float]]:
    quotas: dict[QuotaEntity, dict[str, float]] = {}
    for value in section.items():
        fields = value.table((USER, CLIENT_ID, IP, *CLIENT_KEYS, CONNECTION_CREATION_RATE))
        names = {kind: fields[kind].text() for kind in (USER, CLIENT_ID, IP) if kind in fields}
        if not names or len(names) == len(fields):
            value.fail(f"a quota needs a {USER}, a {CLIENT_ID} or an {IP}, and a limit such as {CLIENT_KEYS[0]}")
        with _at(value):
            names |= {USER: parse_user(names[USER])} if USER in names else {}
            entity = entities.QuotaEntity.of(
                {kind: None if name == DEFAULT_ENTITY else name for kind, name in names.items()}
            )
            entities.check_entity(entity)
        if entity.parts in quotas:
            value.fail(f"{entity_text(entity.parts)} is declared twice")
        limits = quotas[entity.parts] = {}
        for key in (key for key in fields if key not in names):
            with _at(fields[key]):
                limits[key] = parse_quota(key, fields[key].text())
                entities.check_value(entity, key, limits[key])
    return quotas


def _connector(name: str, value: Value, directory: Path) -> Settings:
    fields = value.table(("file", "config"))
    config = {key: item.text() for key, item in fields["config"].settings().items()} if "config" in fields else {}
    if "file" in fields:
        from ottla.cli.connect.files import read_connector

        with _at(fields["file"]), (directory / fields["file"].text()).open("rb") as file:
            stored = read_connector(file, config)
        if stored.initial_state is not None:
            fields["file"].fail("initial_state is not supported: use `ottla connect pause` or `stop`")
        config = stored.config
    if "connector.class" not in config:
        value.fail("its config has no connector.class")
    if (named := config.pop("name", name)) != name:
        value.fail(f"its config has the name {named!r}")
    return config


def _statements(section: Value, directory: Path) -> "tuple[Statement, ...]":
    items = section.items()
    scripts = [_inline_or_file(item, item.table(("file", "statements")), "statements", directory) for item in items]
    if not scripts:
        return ()
    from ottla.cli.manifest.sql.statements import in_dependency_order, parse_scripts

    try:
        statements = parse_scripts(scripts)
        in_dependency_order(statements)
    except CycleError as error:
        section.fail(f"these statements read each other: {' -> '.join(name for _, name in error.args[1])}")
    except ValueError as error:
        raise ManifestError(str(error)) from None
    return statements


def _inline_or_file(value: Value, fields: Mapping[str, Value], key: str, directory: Path) -> tuple[str, str]:
    """Return how messages name a text, and the text."""
    if ("file" in fields) == (key in fields):
        value.fail(f"give either file or {key}")
    if key in fields:
        return fields[key].place, fields[key].text()
    path = directory / fields["file"].text()
    with _at(fields["file"]):
        return str(path), _read_text(path)


def _read_text(path: Path) -> str:
    """Return a file's text with the same line ends on every system. Raises ``ValueError``."""
    try:
        return decode_schema(path.read_bytes(), str(path)).replace("\r\r\n", "\n").replace("\r\n", "\n")
    except OSError as error:
        raise ValueError(f"{path} cannot be read: {error.strerror}") from None


def _required(value: Value, key: str) -> Value:
    field = value.table().get(key)
    if field is None or not field.content:
        value.fail(f"{key} is missing or empty")
    return field


def _choice(value: Value, choices: tuple[str, ...]) -> str:
    if (chosen := value.text().upper()) not in choices:
        value.fail(f"expected one of {', '.join(choices)}, not {value.text()!r}")
    return chosen


def _json_object(value: Value) -> dict[str, Any]:
    with _at(value):
        parsed = json.loads(value.text())
    if not isinstance(parsed, dict):
        value.fail("expected a JSON object, as text")
    return parsed


@contextmanager
def _at(value: Value) -> Iterator[None]:
    """Give a place to the errors of parsers that the commands use too."""
    try:
        yield
    except ManifestError:
        raise
    except (click.ClickException, KafkaError) as error:
        value.fail(error.message)
    except OSError as error:
        value.fail(f"{error.filename} cannot be read: {error.strerror}")
    except (ValueError, OperationError) as error:
        value.fail(error)
