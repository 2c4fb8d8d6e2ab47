"""What a schema may carry besides its text: metadata, and rules for the programs that read and write its records.

The registry keeps, merges and hashes both; serialisers carry the rules out. They are stored as JSON in the form of
Confluent's registry: names sorted, empty values left out.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec
from msgspec import Struct

from ottla.formats.contracts.rules import Rule, RuleSet

VERSION_PROPERTY: Final = "confluent:version"
"""A property of the metadata: the version that the schema was registered as."""
NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_-]{0,63}")
MIGRATION_MODES: Final = frozenset(("UPGRADE", "DOWNGRADE", "UPDOWN"))


class Metadata(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Tags of fields, free properties, and which of these are secret."""

    tags: Mapping[str, Sequence[str]] = {}
    properties: Mapping[str, str] = {}
    sensitive: Sequence[str] = ()


class ContractError(ValueError):
    """A rule that no program could carry out."""


def metadata_text(metadata: Metadata | None) -> str:
    """Return metadata as they are stored; nothing for none."""
    if metadata is None:
        return ""
    ordered = Metadata(
        tags={path: sorted(set(tags)) for path, tags in sorted(metadata.tags.items())},
        properties=dict(sorted(metadata.properties.items())),
        sensitive=tuple(sorted(set(metadata.sensitive))),
    )
    return msgspec.json.encode(ordered).decode()


def rules_text(rules: RuleSet | None) -> str:
    """Return a rule set as it is stored; nothing for none."""
    return "" if rules is None else msgspec.json.encode(_filled(msgspec.to_builtins(rules))).decode()


def read_metadata(text: str) -> Metadata | None:
    """Return what ``metadata_text`` has written."""
    return msgspec.json.decode(text, type=Metadata) if text else None


def read_rules(text: str) -> RuleSet | None:
    """Return what ``rules_text`` has written."""
    return msgspec.json.decode(text, type=RuleSet) if text else None


def merge_metadata(old: Metadata | None, new: Metadata | None) -> Metadata | None:
    """Return both together; where both have a value, the new one."""
    if old is None or new is None:
        return new if old is None else old
    return Metadata(
        tags={**old.tags, **new.tags},
        properties={**old.properties, **new.properties},
        sensitive=[*old.sensitive, *new.sensitive],
    )


def merge_rules(old: RuleSet | None, new: RuleSet | None) -> RuleSet | None:
    """Return both together; a new rule takes the place of an old one with its name."""
    if old is None or new is None:
        return new if old is None else old
    return RuleSet(
        migration_rules=_merged(old.migration_rules, new.migration_rules),
        domain_rules=_merged(old.domain_rules, new.domain_rules),
        encoding_rules=_merged(old.encoding_rules, new.encoding_rules),
        enable_at=new.enable_at or old.enable_at,
    )


def check_rules(rules: RuleSet | None) -> None:
    """Raise ``ContractError`` for rules that no program could carry out."""
    if rules is None:
        return
    for kind in ("migration_rules", "domain_rules", "encoding_rules"):
        names: set[str] = set()
        for rule in getattr(rules, kind) or ():
            if rule.name is None or not NAME.fullmatch(rule.name):
                raise ContractError(
                    f"{rule.name!r} is not a valid rule name: a letter or _, then up to 63 letters, digits, _ and -"
                )
            if rule.name in names:
                raise ContractError(f"duplicate rule name {rule.name!r}")
            names.add(rule.name)
            if not rule.type:
                raise ContractError(f"rule {rule.name!r} has no type")
            if (rule.mode in MIGRATION_MODES) != (kind == "migration_rules"):
                place = "migrationRules" if rule.mode in MIGRATION_MODES else "domainRules"
                raise ContractError(f"rule {rule.name!r} has the mode {rule.mode}, which belongs to {place}")


def with_version(metadata: Metadata | None, version: int) -> Metadata:
    """Return metadata that name the version of their schema."""
    return merge_metadata(metadata, Metadata(properties={VERSION_PROPERTY: str(version)})) or Metadata()


def without_version(text: str) -> str:
    """Return stored metadata without the version of their schema; nothing if that was all."""
    if VERSION_PROPERTY not in text:
        return text
    metadata = read_metadata(text)
    assert metadata is not None
    rest = {name: value for name, value in metadata.properties.items() if name != VERSION_PROPERTY}
    left = metadata_text(msgspec.structs.replace(metadata, properties=rest))
    return "" if left == "{}" else left


def hashed_parts(metadata: str, rules: str) -> Iterable[bytes]:
    """Yield what metadata and rules add to the digest of a schema."""
    if metadata:
        known = read_metadata(metadata)
        assert known is not None
        yield b"\x01"
        for path, tags in known.tags.items():
            yield from (path.encode(), *(tag.encode() for tag in tags))
        for name, value in known.properties.items():
            yield from (name.encode(), value.encode())
        yield from (name.encode() for name in known.sensitive)
    if rules:
        found = read_rules(rules)
        assert found is not None
        yield b"\x01"
        for group in (found.migration_rules, found.domain_rules, found.encoding_rules):
            for rule in group or ():
                yield from _hashed_rule(rule)
        if found.enable_at:
            yield found.enable_at.encode()


def _hashed_rule(rule: Rule) -> Iterable[bytes]:
    params = [part for pair in (rule.params or {}).items() for part in pair]
    texts = (rule.name, rule.doc, rule.kind, rule.mode, rule.type, *(rule.tags or ()), *params)
    yield from (text.encode() for text in (*texts, rule.expr, rule.on_success, rule.on_failure) if text is not None)
    if rule.disabled:
        yield b"\x01"


def _merged(old: Sequence[Rule] | None, new: Sequence[Rule] | None) -> Sequence[Rule] | None:
    if not old or not new:
        return new or old
    names = {rule.name for rule in new}
    return [*(rule for rule in old if rule.name not in names), *new]


def _filled(value: Any) -> Any:
    """Return JSON without what has no value. A rule's tags and parameters are sorted."""
    if isinstance(value, list):
        return [_filled(element) for element in value]
    if not isinstance(value, dict):
        return value
    kept = {name: _filled(element) for name, element in value.items() if element not in (None, [], {}, "")}
    if "tags" in kept:
        kept["tags"] = sorted(set(kept["tags"]))
    if "params" in kept:
        kept["params"] = dict(sorted(kept["params"].items()))
    return kept
