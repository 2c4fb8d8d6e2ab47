"""The remedies that a connector's status advises. The operator knows nothing else of the history."""

import re
from collections.abc import Iterator
from typing import Literal

from msgspec import Struct

from harness.histories.history import NEEDS_OWNER, History
from harness.histories.steps.table_ddl import KEYLESS_PREFIX

Action = Literal[
    "run", "set", "allow any schema in", "set message.key.columns for", "empty the copies of", "send a signal for"
]

TYPE_CHANGES = frozenset({"widen", "widen_key", "rewrite", "rename_column", "retype", "change_key"})
"""After these a field may have another type. Only a user can decide that a subject's consumers allow that."""
_STATEMENT = re.compile(r"\b(?:GRANT|(?:ALTER|CREATE) (?:TABLE|ROLE|PUBLICATION)) .+?(?= and GRANT |(?<=`)\)|;|$)")
"""MySQL's connector puts a statement in parentheses."""
_SETTING = re.compile(r"\bset ([a-z.]+=\w+)")
_SUBJECT = re.compile(r"`ottla schema config (\S+) --set NONE`")
_WARNING = re.compile(r"the topic of (\S+) may differ from the table: ([^;]+)")
_COPY = re.compile(r"(?:table )?(?:\S+\.)?(\w+)[ :]")
"""A line of a sink's status begins with the name of a table or an index."""
_FOR_TABLE: dict[str, Action] = {
    "set message.key.columns": "set message.key.columns for",
    "empty the table's copies": "empty the copies of",
    "send an execute-snapshot signal": "send a signal for",
}


class Remedy(Struct, frozen=True):
    action: Action
    argument: str
    """A statement, a setting with its value, a subject, or a qualified table."""

    def __str__(self) -> str:
        return f"{self.action} {self.argument}"


def advised(status: str) -> list[Remedy]:
    """Return the remedies in the order in which to follow them: a snapshot comes after the fix of its cause."""
    return list(dict.fromkeys(_remedies(status)))


def is_warranted(remedy: Remedy, history: History) -> bool:
    """Return False if the connector should have helped itself."""
    if remedy.action == "allow any schema in":
        return not history.kinds.isdisjoint(TYPE_CHANGES)
    if remedy.action == "set":
        # Debezium's default stops where changes are lost or cannot be decoded.
        return not history.is_ordinary and history.setup.settings.get("snapshot.mode") != "when_needed"
    if remedy.action == "run" and NEEDS_OWNER & history.kinds:
        return True
    # With Debezium's events, the topic of a table without a key cannot always converge.
    return not history.setup.copies_keyless and re.search(rf"\b{KEYLESS_PREFIX}\d", remedy.argument) is not None


def copies_to_drop(status: str) -> list[str]:
    """Return the tables whose copies a sink advises to drop."""
    return sorted(set(re.findall(r"(\w+) is being rebuilt, [^;]+ rename or drop the copy", status)))


def tables_to_leave_out(status: str) -> list[str]:
    """Return the tables whose topics a sink advises to leave out if they are gone."""
    lines = [line for line in status.split("; ") if "leave its topic out" in line]
    return sorted({found[1] for line in lines if (found := _COPY.match(line))})


def tables_with_keyless_events(status: str) -> list[str]:
    """Return the tables for which a sink advises to move its offsets."""
    return sorted(set(re.findall(r"(?:events in|cannot write) \S+\.(\w+)[^;]+; [^;]+ move the offsets past", status)))


def _remedies(status: str) -> Iterator[Remedy]:
    for statement in _STATEMENT.findall(status):
        yield Remedy("run", statement)
    for setting in _SETTING.findall(status):
        yield Remedy("set", setting)
    for subject in _SUBJECT.findall(status):
        yield Remedy("allow any schema in", subject)
    for phrase, action in _FOR_TABLE.items():
        for table, text in _WARNING.findall(status):
            if phrase in text:
                yield Remedy(action, table)
