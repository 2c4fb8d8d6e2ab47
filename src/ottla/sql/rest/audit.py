"""Statements in the audit log. One request can have several, and each is a change of its own."""

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext

from ottla.masking.statements import masked_statements
from ottla.services.security.callers import Caller
from ottla.services.security.routes import auditing_refusals
from ottla.sql.metastore.resolution import CommandStatement
from ottla.sql.parser import statement_ast as nodes

_Change = CommandStatement | nodes.InsertValues | nodes.CreateConnector | nodes.DropConnector


@contextmanager
def audited(parsed: nodes.Parsed, caller: Caller) -> Iterator[None]:
    """Log the refusal of the statement that runs in the block, and the outcome of one that makes a change."""
    if caller.is_restricted:
        caller.audit.describe(statement=_logged_text(parsed))
    is_change = isinstance(parsed.statement, _Change)
    with caller.audit.change() if is_change else nullcontext(), auditing_refusals(caller):
        yield


def _logged_text(parsed: nodes.Parsed) -> str:
    """Return the statement without secrets and without records: readers of the log may have no right to either."""
    if isinstance(parsed.statement, nodes.InsertValues):
        return f"INSERT INTO {parsed.statement.name} VALUES (...);"  # noqa: S608 - logged, never run
    return masked_statements(parsed.text)
