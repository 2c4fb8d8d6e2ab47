"""Writes the table by which the compiled codec reads and writes the messages of Produce, Fetch and FetchByKey."""

from messages.emit import HEADER
from messages.schema import Field, Message, Versions

MESSAGES = ("ProduceRequest", "ProduceResponse", "FetchRequest", "FetchResponse", "FetchByKeyResponse")
"""Nearly all requests of a broker are Produce and Fetch, and FetchByKey has a struct for each record and header. For
the others, the table would only cost import time."""


def module(messages: list[Message]) -> str:
    lines = [
        HEADER,
        "",
        "# message: struct: (field, type, versions in its place, nullable versions, versions that ignore it)",
        "LAYOUTS: dict[str, dict[str, tuple[tuple[str, str, range, range, range], ...]]] = {",
    ]
    for message in messages:
        if message.name in MESSAGES:
            lines.append(f'    "{message.name}": {{')
            for spec in (message.body, *message.structs.values()):
                rows = [f"            {_row(member, message)}," for member in spec.fields]
                lines += [f'        "{spec.name}": (', *rows, "        ),"]
            lines.append("    },")
    return "\n".join([*lines, "}", ""])


def _row(member: Field, message: Message) -> str:
    assert not member.always_classic, member.name
    before_its_first = Versions(0, member.versions.lowest - 1)
    after_its_last = Versions(member.versions.highest + 1, message.valid.highest)
    absent = (before_its_first & message.valid) or after_its_last
    ignored = absent if member.ignorable else Versions(1, 0)
    versions = ", ".join(_range(part & message.valid) for part in (member.regular, member.nullable, ignored))
    return f'("{member.python_name}", "{member.type}", {versions})'


def _range(versions: Versions) -> str:
    if not versions:
        return "range(0)"
    start = f"{versions.lowest}, " if versions.lowest else ""
    return f"range({start}{versions.highest + 1})"
