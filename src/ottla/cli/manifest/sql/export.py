"""The statements that give an empty cluster the streams and tables of a server, and warnings where they cannot."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from ottla.cli.manifest.changes import Findings
from ottla.cli.manifest.model import Manifest
from ottla.cli.manifest.sql.difference import contradicted_options
from ottla.cli.manifest.sql.rehearsal import Rehearsal
from ottla.cli.manifest.sql.server import Server, is_builtin
from ottla.cli.manifest.sql.statements import Statement, in_dependency_order, without_options
from ottla.operations.findings import shown_names
from ottla.sql.errors import SqlError
from ottla.sql.formats.layout import FORMATS
from ottla.sql.functions.aggregates.collecting import LIMIT_SETTINGS
from ottla.sql.metastore.with_clause import DEFAULT_FORMATS, DEFAULT_WRAPPING
from ottla.sql.parser import statement_ast as nodes
from ottla.sql.parser.lexer import known_tokens
from ottla.sql.plan.relation import Relation
from ottla.sql.plan.steps import JOIN_GRACE
from ottla.sql.properties import JOIN_REPARTITION, PROPERTY_DEFAULTS

_HIDDEN_PROPERTIES: Final = {"JOIN": f"{JOIN_GRACE} or {JOIN_REPARTITION}", **LIMIT_SETTINGS}
"""What a server does not show, by the word of a query that it applies to."""


def exported_statements(server: Server, others: Manifest, findings: Findings) -> tuple[Statement, ...]:
    """Return the statements for an empty cluster that gets the topics and the schemas of ``others``."""
    for name in server.unreadable:
        findings.warnings.append(f"the statement of {name} cannot be read, and is left out")
    empty = Rehearsal(Server(functions=server.functions), (), others)
    exported = []
    for live in in_dependency_order(server.statements):
        if is_builtin(live):
            continue
        statement = _portable(live, others, empty)
        exported.append(statement)
        try:
            empty.define(statement, exists=False)
        except SqlError as error:
            findings.warnings.append(f"an empty cluster would refuse the statement of {live.node.name}: {error}")
    findings.warnings += _differences(exported, empty)
    findings.warnings += _hidden_properties(exported, empty)
    return tuple(exported)


def _portable(live: Statement, others: Manifest, empty: Rehearsal) -> Statement:
    """Return a statement that states what would otherwise be decided differently today."""
    node = live.node
    if not isinstance(node, nodes.CreateSource | nodes.CreateAs):
        return live
    node = without_options(node, contradicted_options(node, others.topics.get(str(live.topic))))
    if isinstance(node, nodes.CreateSource) and _needs_columns(live, node, empty):
        node = replace(node, columns=live.columns)
    if live.topic != live.stated_topic:
        node = replace(node, options=node.options | {"KAFKA_TOPIC": live.topic})
    properties = dict(live.properties)
    if properties.get(DEFAULT_FORMATS["key"]) == PROPERTY_DEFAULTS[DEFAULT_FORMATS["key"]]:
        del properties[DEFAULT_FORMATS["key"]]
    return replace(live if node == live.node else live.rewritten(node), properties=properties)


def _needs_columns(live: Statement, node: nodes.CreateSource, empty: Rehearsal) -> bool:
    if "ENVELOPE" in node.options:
        return True  # An empty topic has no records to infer them from.
    with suppress(SqlError):
        inferred = empty.columns_from_schemas(live)
        return inferred is not None and set(inferred) != set(live.columns)
    return True


def _differences(exported: Sequence[Statement], empty: Rehearsal) -> Iterator[str]:
    for statement in exported:
        node = statement.node
        if not isinstance(node, nodes.CreateSource | nodes.CreateAs):
            continue
        if any(option.endswith("_SCHEMA_ID") for option in node.options):
            yield f"{node.name} names a schema by its id, which differs in another registry"
        if isinstance(node, nodes.CreateAs) and statement.query_id is None:
            yield f"the query of {node.name} was terminated, but would run on another cluster"
        present = {column.name for column in statement.columns}
        planned = empty.relation(node.name)
        if planned is not None and (more := [column.name for column in planned.columns if column.name not in present]):
            yield f"on another cluster, {node.name} would also select the newer columns {', '.join(more)}"


def _hidden_properties(exported: Sequence[Statement], empty: Rehearsal) -> Iterator[str]:
    """Yield a warning for each property that may have been SET for a statement."""
    affected: dict[str, list[str]] = {}
    for statement in exported:
        node = statement.node
        words = {token.keyword for token in known_tokens(statement.text)}
        hidden = [name for word, name in _HIDDEN_PROPERTIES.items() if word in words]
        if "WRAP_SINGLE_VALUE" not in words and _may_be_unwrapped(statement, empty.relation(node.name)):
            hidden.append(DEFAULT_WRAPPING)
        for name in hidden:
            affected.setdefault(name, []).append(node.name)
    for name, users in affected.items():
        yield f"the server does not show {name}: if that was SET for {shown_names(users)}, add it to the file"


def _may_be_unwrapped(statement: Statement, planned: Relation | None) -> bool:
    if sum(column.role == "value" for column in statement.columns) != 1:
        return False
    if planned is None:
        return True
    traits = FORMATS[planned.value_format.name]
    return traits.wraps and traits.unwraps and planned.value_format.envelope is None
