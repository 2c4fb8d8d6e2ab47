"""Prints the findings of `ottla connect create --check` as an SQL script, whose comments are the problems."""

from collections.abc import Iterable
from typing import Any


def sql_script(findings: Iterable[dict[str, Any]]) -> str:
    """Return the findings of the REST API as text that a database's client can run."""
    paragraphs = []
    for finding in findings:
        # Each line gets its own marker: a table's name may have a line break.
        lines = [f"-- {line}" for line in f"{finding['severity']}: {finding['problem']}".splitlines()]
        if finding["sql"]:
            lines.append(finding["sql"])
        paragraphs.append("\n".join(lines) + "\n")
    return "\n".join(paragraphs)
