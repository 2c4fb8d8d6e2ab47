"""Writes a manifest so that reading the text gives an equal one. Schemas and SQL are inline."""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

import click

from ottla.cli.calls.acl_arguments import parse_acls
from ottla.cli.manifest.changes import Findings
from ottla.cli.manifest.file.documents import toml_key, toml_string
from ottla.cli.manifest.model import DEFAULT_ENTITY, Manifest, Schema, Subject
from ottla.cli.output.yaml import Block, to_yaml
from ottla.security.acls.model import WILDCARD, AclBinding, PatternType, ResourceType

if TYPE_CHECKING:
    from ottla.cli.manifest.sql.statements import Statement

_UNPRINTABLE: Final = re.compile("[^\n\x20-\x7e\xa0-\u2027\u202a-\ud7ff]")


def manifest_text(manifest: Manifest, file_format: str, findings: Findings) -> str:
    """Return a manifest as ``toml`` or ``yaml``."""
    document = _present(
        {
            "topics": {
                name: _present({"partitions": topic.partitions, "replicas": topic.replicas, "config": topic.config})
                for name, topic in manifest.topics.items()
            },
            "groups": {name: {"config": config} for name, config in manifest.groups.items()},
            "registry": manifest.registry,
            "schemas": _subjects(manifest.schemas),
            "acls": _acls(manifest.acls, findings),
            "quotas": [
                {kind: name or DEFAULT_ENTITY for kind, name in reversed(entity)}
                | {key: int(value) if value.is_integer() else value for key, value in sorted(limits.items())}
                for entity, limits in sorted(manifest.quotas.items(), key=repr)
            ],
            "connectors": {name: {"config": dict(sorted(own.items()))} for name, own in manifest.connectors.items()},
            "sql": [{"statements": _long(_script(manifest.sql))}] if manifest.sql else [],
        }
    )
    if not document:
        return "# The cluster has nothing to declare.\n"
    return to_yaml(document) if file_format == "yaml" else "\n".join(_toml_table(document, ())).lstrip() + "\n"


def _subjects(subjects: Mapping[str, Subject]) -> dict[str, Any]:
    schemas = (schema for subject in subjects.values() for schema in subject.versions)
    referenced = {(reference.subject, reference.version) for schema in schemas for reference in schema.references}
    written = {}
    for name, subject in subjects.items():
        versions = [_schema(each, is_referenced=(name, each.version) in referenced) for each in subject.versions]
        fields = versions[0] if len(versions) == 1 else {"versions": versions}
        written[name] = _present({"compatibility": subject.compatibility, **fields})
    return written


def _schema(schema: Schema, *, is_referenced: bool) -> dict[str, Any]:
    """A version that another schema refers to keeps its number, because an empty registry may give it another."""
    return _present(
        {
            "version": schema.version if is_referenced else None,
            "type": schema.type,
            "schema": _long(schema.text),
            "metadata": schema.metadata and _long(json.dumps(schema.metadata)),
            "rules": schema.rules and _long(json.dumps(schema.rules)),
            "references": [
                {"name": reference.name, "subject": reference.subject, "version": reference.version}
                for reference in schema.references
            ],
        }
    )


def _acls(acls: Sequence[AclBinding], findings: Findings) -> list[dict[str, Any]]:
    """Return one entry for each user, permission, resource and host."""
    entries: dict[tuple[str, str, str, str], list[str]] = {}
    for acl in acls:
        name = acl.principal.removeprefix("User:")
        user = acl.principal if re.search("[,:]", name) else name
        kind = acl.resource_type.name.lower().replace("_", "-")
        pattern = acl.resource_name + (WILDCARD if acl.pattern_type is PatternType.PREFIXED else "")
        resource = kind if acl.resource_type is ResourceType.CLUSTER else f"{kind}:{pattern}"
        try:
            is_same = parse_acls(acl.permission, user, acl.operation.title, [resource], [acl.host]) == [acl]
        except click.UsageError:
            is_same = False
        if is_same:
            entries.setdefault((user, acl.permission.name.lower(), resource, acl.host), []).append(acl.operation.title)
        else:
            findings.warnings.append(f"the ACL `{acl}` is left out: it has no effect, or a manifest cannot express it")
    return [
        {"user": user, permission: operations, "resources": [resource]}
        | ({} if host == WILDCARD else {"hosts": [host]})
        for (user, permission, resource, host), operations in sorted(entries.items())
    ]


def _script(statements: "Sequence[Statement]") -> str:
    from ottla.cli.manifest.sql.statements import literal

    blocks = []
    for statement in statements:
        lines = [f"SET {literal(name)}={literal(value)};" for name, value in statement.properties.items()]
        lines += [statement.text, *(f"UNSET {literal(name)};" for name in statement.properties)]
        blocks.append("\n".join(lines) + "\n")
    return "\n".join(blocks)


def _long(text: str) -> str:
    """Return a text that is written without escapes, if both formats can."""
    is_plain = not _UNPRINTABLE.search(text) and "'''" not in text and not text.endswith(("'", "\n\n"))
    return Block(text) if is_plain and text[:1].strip() else text


def _present(fields: Mapping[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in fields.items() if value}


def _toml_table(table: Mapping[str, Any], path: tuple[str, ...]) -> Iterator[str]:
    """Yield the lines of a table: its values, then the tables within it."""
    nested = {key: value for key, value in table.items() if isinstance(value, dict) or _has_tables(value)}
    yield from (f"{toml_key(key)} = {_toml_value(value)}" for key, value in table.items() if key not in nested)
    for key, value in nested.items():
        name = ".".join(map(toml_key, (*path, key)))
        for inner in value if isinstance(value, list) else [value]:
            lines = list(_toml_table(inner, (*path, key)))
            if isinstance(value, list):
                yield from ("", f"[[{name}]]")
            elif not lines or lines[0]:  # A table that has only other tables needs no header.
                yield from ("", f"[{name}]")
            yield from lines


def _has_tables(value: Any) -> bool:
    return isinstance(value, list) and any(isinstance(item, dict) for item in value)


def _toml_value(value: Any) -> str:
    if isinstance(value, list):
        return f"[{', '.join(map(_toml_value, value))}]"
    if isinstance(value, Block):
        return f"'''\n{value}'''" if "\n" in value else f"'''{value}'''"
    return toml_string(value) if isinstance(value, str) else str(value)
