"""The statements that turn a server's streams, tables and queries into the declared ones, and their order.

A changed query is replaced if it can resume from the state of the running one, and else recomputed. Changes are tried
in the order of their dependencies, and one that fails is tried again after the others. So a new column is added from
the source downwards, and an old one is removed from the last reader upwards.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from ottla.cli.manifest.changes import Action, Change, Findings, Phase
from ottla.cli.manifest.difference import is_sink, sink_topics
from ottla.cli.manifest.model import Manifest, Topic
from ottla.cli.manifest.sql.rehearsal import LatestSchema, Outcome, Rehearsal
from ottla.cli.manifest.sql.server import PROCESSING_LOG, Server, is_builtin, own_properties
from ottla.cli.manifest.sql.statements import (
    Statement,
    in_dependency_order,
    is_same,
    literal,
    names_other_topic,
    quoted,
    without_options,
)
from ottla.masking.statements import masked_statements
from ottla.sql.errors import SqlError
from ottla.sql.metastore.options import topic_options
from ottla.sql.metastore.with_clause import DEFAULT_FORMATS
from ottla.sql.parser import statement_ast as nodes
from ottla.sql.plan.relation import Relation
from ottla.sql.properties import STREAMS_PROPERTIES

_OLD_RESULTS: Final = "keep getting the old results until you move them to the new topics"
_COMPARED: Final = STREAMS_PROPERTIES.union(DEFAULT_FORMATS.values())
"""The properties that a server shows, or whose results it shows."""


class SqlRequest(Struct, frozen=True, kw_only=True):
    text: str
    properties: Mapping[str, str] = {}
    fallback: str | None = None
    """The RECOMPUTE to send if the server refuses ``text`` and advises that, and the user allows losses."""
    waits_for_connector: bool = False
    """The topic, or the schema of its records, may appear only when a source connector has started."""


class SqlPlan(Struct, frozen=True, kw_only=True):
    """``topics`` are those that streams, tables and queries use afterwards."""

    changes: list[Change[SqlRequest]]
    topics: set[str]
    results: list[Relation]
    """What queries write afterwards, as far as that is known."""
    cleanup: list[Change[None]]
    """Removes the results that one recomputation of this plan creates, and a later one replaces."""


def plan_sql(
    declared: Manifest,
    server: Server,
    topics: Collection[str],
    findings: Findings,
    registry: LatestSchema | None = None,
) -> SqlPlan:
    """Return the changes in their order. ``topics`` are those of the cluster."""
    planner = _Planner(declared, server, topics, findings, registry)
    changes = planner.changes()
    findings.warnings += _warnings(declared, server)
    findings.failures += _failures(declared, server)
    findings.warnings += _moved_topics(declared, server, planner.current)
    in_use = {topic for statement in planner.current.values() for topic in statement.topics}
    in_use |= {query.topic for query in server.replaced if ("relation", query.name) in planner.current}
    return SqlPlan(
        changes=changes,
        topics=in_use | planner.old_topics.difference(planner.interim_topics),
        results=planner.rehearsal.results(),
        cleanup=[
            change
            for topic in reversed(planner.interim_topics)
            for change in _cleanup(topic, planner.new_topics[topic])
        ],
    )


class _Planner:
    """``current`` has the statements that the server has after the changes so far."""

    def __init__(
        self,
        declared: Manifest,
        server: Server,
        topics: Collection[str],
        findings: Findings,
        registry: LatestSchema | None,
    ) -> None:
        self._declared = declared
        self._server = server
        self._topics = topics
        self._findings = findings
        self.rehearsal = Rehearsal(server, topics, declared, registry)
        self._has_source_connector = not all(map(is_sink, declared.connectors.values()))
        self.current = {statement.key: statement for statement in server.statements}
        self.old_topics: set[str] = set()
        self.interim_topics: list[str] = []
        self.new_topics: dict[str, tuple[str, ...]] = {}
        """Those that recomputations create, with their subjects."""

    def changes(self) -> list[Change[SqlRequest]]:
        wanted = {statement.key for statement in self._declared.sql}
        unwanted = [each for each in in_dependency_order(self._server.statements) if self._is_unwanted(each)]
        pending = [*reversed(unwanted), *filter(self._differs, in_dependency_order(self._declared.sql))]
        changes: list[Change[SqlRequest]] = []
        while True:
            refused: list[tuple[Statement, SqlError]] = []
            for statement in pending:
                if statement.key in wanted and not self._differs(statement):
                    continue  # The recomputation of its source has moved it to the topic that it names.
                try:
                    changes.append(self._define(statement) if statement.key in wanted else self._remove(statement))
                except SqlError as error:
                    refused.append((statement, error))
            if len(refused) == len(pending):
                break
            pending = [statement for statement, _ in refused]
        names = {statement.node.name for statement in pending if statement.key[0] == "relation"}
        # A statement that reads a refused one would only repeat its problem.
        first = [(each, refusal) for each, refusal in refused if names.isdisjoint(each.needs)] or refused
        for statement, refusal in first:
            place = f"{statement.place}: " if statement.place else ""
            reason = str(refusal).partition(": ")[2] if refusal.at else str(refusal)
            self._findings.problems.append(f"{place}{statement.kind} {statement.node.name}: {reason}")
        self._findings.warnings += filter(None, map(self._unreachable_columns, self._declared.sql))
        return changes

    def _is_unwanted(self, live: Statement) -> bool:
        declared = self._declared
        if is_builtin(live) or any(statement.key == live.key for statement in declared.sql):
            return False
        # Otherwise a changed INSERT would run beside its earlier form.
        targets = {statement.node.name for statement in declared.sql if statement.key[0] == "insert"}
        return declared.is_owner("sql", live.node.name) or (live.key[0] == "insert" and live.node.name in targets)

    def _differs(self, statement: Statement) -> bool:
        live = self.current.get(statement.key)
        if live is None or not is_same(statement, live) or self._new_columns(statement, live):
            return True
        for name in statement.properties.keys() & live.properties.keys() & set(DEFAULT_FORMATS.values()):
            if statement.properties[name].upper() != live.properties[name]:
                return True
        if live.query_id is None or self._query_settings(statement) == self._query_settings(live):
            return False
        if isinstance(statement.node, nodes.InsertSelect):
            self._findings.warnings.append(
                f"{statement.place}: {live.query_id} runs with other properties, and an INSERT cannot be replaced"
            )
            return False
        return True

    def _query_settings(self, statement: Statement) -> dict[str, str]:
        own = own_properties(statement.properties, self._server.defaults)
        return {name: value for name, value in own.items() if name in STREAMS_PROPERTIES}

    def _new_columns(self, statement: Statement, live: Statement) -> list[str]:
        """Return the columns that the declared schema has gained since the server inferred those of a statement."""
        names = self._schema_columns(statement)
        has_all_present = names[: len(live.columns)] == [column.name for column in live.columns]
        return names[len(live.columns) :] if has_all_present and not statement.is_read_only else []

    def _unreachable_columns(self, statement: Statement) -> str | None:
        """Return a warning if the declared schema has fields that a stream or table has not got, and will not get."""
        live = self.current.get(statement.key)
        if live is None or not live.columns or self._new_columns(statement, live):
            return None
        present = [column.name for column in live.columns]
        missing = ", ".join(name for name in self._schema_columns(statement) if name not in present)
        if not missing:
            return None
        problem = f"{statement.kind} {statement.node.name} does not get {missing} from its schema"
        if statement.is_read_only:
            return f"{problem}, because a SOURCE {statement.kind} cannot be changed: drop it, and apply the file again"
        return (
            f"{problem}, because columns can only be added at the end: put new fields last in the schema, or list the "
            f"columns in the statement, beginning with {', '.join(present)}"
        )

    def _schema_columns(self, statement: Statement) -> list[str]:
        """A schema that the file lacks is left out, or any producer could make the cluster differ from the file."""
        try:
            return [column.name for column in self.rehearsal.columns_from_schemas(statement, only_declared=True) or ()]
        except SqlError:
            return []

    def _define(self, statement: Statement) -> Change[SqlRequest]:
        node, live = statement.node, self.current.get(statement.key)
        is_unreadable = statement.key[0] == "relation" and node.name in self._server.unreadable
        exists = live is not None or is_unreadable
        for name in sorted(statement.needs):
            if ("relation", name) not in self.current and name not in (*self._server.unreadable, PROCESSING_LOG):
                raise SqlError(f"unknown stream or table {name!r}: neither the file nor the server has it")
        waits = self._check_topic(statement)
        outcome = self.rehearsal.define(statement, exists=exists)
        if outcome.way == "unchecked" and live and live.query_id and names_other_topic(statement, live):
            outcome = Outcome(way="recompute", reason="its topic changes", old_topics=(str(live.topic),))
        if (
            live is not None
            and live.topic in self.new_topics
            and is_same(_without_topic(statement), _without_topic(live))
        ):
            self._findings.warnings.append(
                f"{statement.kind} {node.name} is computed twice, only to move it to {statement.stated_topic}: with "
                f"KAFKA_TOPIC={literal(live.topic)} it is computed once"
            )
        keeps_topic = live is not None and outcome.way != "recompute"
        self.current[statement.key] = replace(statement, topic=live.topic if live and keeps_topic else None)
        self._move(outcome)
        self._findings.warnings += [f"{statement.kind} {node.name}: {warning}" for warning in outcome.warnings]
        action: Action = "recompute" if outcome.way == "recompute" else "update" if exists else "create"
        request, losses = _request(statement, outcome, exists=exists)
        details = [f"- {_one_line(live.text)}"] if live is not None else []
        details.append(f"+ {_one_line(statement.text)}")
        if live is not None and (columns := self._new_columns(statement, live)):
            details.append(f"new columns from its schema: {', '.join(columns)}")
        if outcome.way == "unchecked":
            details.append("only the server can check this statement, when it is applied")
        if request.fallback is not None:
            details.append(
                "if the query cannot resume from its state, apply stops, or with --allow-losses recomputes it"
            )
        return Change(
            phase=Phase.SQL,
            action=action,
            kind=statement.kind,
            name=node.name,
            request=replace(request, properties=statement.properties, waits_for_connector=waits),
            details=(*details, *filter(None, [outcome.reason])),
            losses=losses,
        )

    def _move(self, outcome: Outcome) -> None:
        """Note the topics of a recomputation, which moves the dependants too."""
        self.old_topics.update(outcome.old_topics)
        self.interim_topics += [topic for topic in outcome.old_topics if topic in self.new_topics]
        for name, topic in outcome.new_topics.items():
            if (moved := self.current.get(("relation", name))) is not None:
                self.current[moved.key] = replace(moved, topic=topic)
            if topic not in self._declared.topics:
                self.new_topics[topic] = outcome.new_subjects[topic]

    def _check_topic(self, statement: Statement) -> bool:
        """Raise ``SqlError`` if the server would refuse the topic. Return True if a connector may be needed first."""
        node, name = statement.node, str(statement.stated_topic)
        if not isinstance(node, nodes.CreateSource | nodes.CreateAs):
            return False
        if options := contradicted_options(node, self._declared.topics.get(name)):
            raise SqlError(f"the file declares topic {name} in another way: omit {', '.join(options)}")
        if isinstance(node, nodes.CreateAs):
            return False
        is_written = any(name in other.topics for other in self.current.values())
        is_missing = not (is_written or name in self._topics or name in self._declared.topics)
        if is_missing and "PARTITIONS" not in node.options and not self._has_source_connector:
            raise SqlError(f"topic {name!r} does not exist: declare it under topics")
        return self._has_source_connector and (is_missing or self.rehearsal.has_unknown_columns(statement))

    def _remove(self, statement: Statement) -> Change[SqlRequest]:
        name = statement.node.name
        users = sorted({other.node.name for other in self.current.values() if name in other.needs})
        if statement.key[0] == "relation" and users:
            raise SqlError(f"the file owns it and does not declare it, but it is used by {', '.join(users)}")
        self.rehearsal.remove(statement)
        del self.current[statement.key]
        text = f"DROP {statement.kind.upper()} {quoted(name)};"
        losses = ["Its definition is deleted."]
        if statement.key[0] == "insert":
            text = f"TERMINATE {quoted(str(statement.query_id))};"
            losses = ["Its rows stay. A changed INSERT reads its sources from the beginning, and may repeat them."]
        if statement.query_id is not None:
            losses.append(f"The query {statement.query_id} is terminated, and its state and offsets are deleted.")
        return Change(
            phase=Phase.SQL,
            action="delete",
            kind=statement.kind,
            name=name,
            request=SqlRequest(text=text),
            details=(f"- {_one_line(statement.text)}",),
            losses=tuple(losses),
        )


def _request(statement: Statement, outcome: Outcome, *, exists: bool) -> tuple[SqlRequest, tuple[str, ...]]:
    """Return what to send for a declared statement, and its losses."""
    node = statement.node
    if isinstance(node, nodes.CreateType) and exists:
        return SqlRequest(text=f"DROP TYPE {quoted(node.name)}; {statement.text}"), ()
    if not exists:
        return SqlRequest(text=statement.text), ()
    if outcome.way == "recompute":
        topics = ", ".join(outcome.old_topics)
        loss = f"The results are computed again from the sources. Consumers and sinks of {topics} {_OLD_RESULTS}."
        return SqlRequest(text=statement.with_verb("RECOMPUTE")), (loss,)
    text = statement.with_verb("CREATE OR REPLACE")
    if outcome.way == "unchecked" and isinstance(node, nodes.CreateAs):
        return SqlRequest(text=text, fallback=statement.with_verb("RECOMPUTE")), ()
    return SqlRequest(text=text), ()


def _without_topic(statement: Statement) -> Statement:
    assert isinstance(statement.node, nodes.CreateSource | nodes.CreateAs)
    return replace(statement, node=without_options(statement.node, ["KAFKA_TOPIC"]))


def _cleanup(topic: str, subjects: Collection[str]) -> Iterator[Change[None]]:
    """RECOMPUTE takes one new statement, so a dependant that changes too is computed twice."""
    details = ("it has only the results between two recomputations of this plan",)
    leftovers = [(Phase.OLD_QUERIES, "query of topic", topic), (Phase.OLD_TOPICS, "topic", topic)]
    leftovers += [(Phase.OLD_SCHEMAS, "subject", subject) for subject in subjects]
    for phase, kind, name in leftovers:
        yield Change(phase=phase, action="delete", kind=kind, name=name, request=None, details=details)


def contradicted_options(node: nodes.CreateSource | nodes.CreateAs, topic: Topic | None) -> list[str]:
    """Return the options for which a server refuses a statement whose topic exists already."""
    if topic is None:
        return []
    stated = topic_options(node.options)
    policy = ",".join(sorted(part.strip() for part in topic.config.get("cleanup.policy", "delete").split(",")))
    contradicts = {
        "PARTITIONS": topic.partitions is not None and stated.partitions not in (None, topic.partitions),
        "REPLICAS": topic.replicas is not None and (stated.replicas or 0) > topic.replicas,
        "RETENTION_MS": stated.retention_ms is not None
        and str(stated.retention_ms) != topic.config.get("retention.ms"),
        "CLEANUP_POLICY": stated.cleanup_policy not in (None, policy),
    }
    return [name for name, is_contradicted in contradicts.items() if is_contradicted]


def _warnings(declared: Manifest, server: Server) -> Iterator[str]:
    """Yield what matches the file, but does not do what the file suggests."""
    live = {statement.key for statement in server.statements}
    for statement in declared.sql:
        node, stated = statement.node, statement.stated_topic
        uncompared = own_properties(statement.properties, server.defaults).keys() - _COMPARED
        for name in sorted(uncompared) if statement.key in live else ():
            yield f"the server does not show {name}, so a new value holds only for new and changed statements"
        if not isinstance(node, nodes.CreateAs):
            continue
        topic = declared.topics.get(str(stated))
        if node.kind == "TABLE" and topic is not None and "compact" not in topic.config.get("cleanup.policy", ""):
            yield f"topic {stated} holds the table {node.name}, but is not compacted: declare cleanup.policy=compact"
    for query in server.replaced:
        if any(statement.node.name == query.name for statement in declared.sql):
            yield f"{query.id} still writes the old results to {query.topic}: when nothing reads them, TERMINATE it"


def _failures(declared: Manifest, server: Server) -> Iterator[str]:
    wanted = {statement.key for statement in declared.sql}
    for live in server.statements:
        node = live.node
        if live.key not in wanted:
            continue
        if live.query_id in server.failed:
            yield f"the query of {node.name} has failed: run EXPLAIN {live.query_id} to see why"
        elif live.query_id is None and isinstance(node, nodes.CreateAs):
            yield f"the query of {node.name} was terminated: to start it again, run RECOMPUTE {node.kind} {node.name}"


def _moved_topics(declared: Manifest, server: Server, after: Mapping[tuple[str, str], Statement]) -> Iterator[str]:
    """Yield where the file does not follow the recomputations, the earlier ones and those of this plan."""
    before = {statement.key: statement.topic for statement in server.statements}
    for statement in declared.sql:
        if not isinstance(statement.node, nodes.CreateAs) or statement.key not in after:
            continue
        result, name, stated = after[statement.key], statement.node.name, statement.stated_topic
        if names_other_topic(statement, result):
            continue  # Its change is refused.
        topic = result.topic or stated
        verb = "has moved" if before.get(statement.key) == topic else "moves"
        if topic != stated:
            yield (
                f"a recomputation {verb} {name} to topic {topic}, but on a new cluster its statement writes {stated}: "
                f"give it KAFKA_TOPIC={literal(topic)}"
            )
        left = {stated, before.get(statement.key), *(query.topic for query in server.replaced if query.name == name)}
        for connector, config in declared.connectors.items():
            for read in sink_topics(config):
                if read in left and read != topic:
                    yield f"connector {connector} reads {read}, but a recomputation {verb} {name} to {topic}"


def _one_line(text: str) -> str:
    return " ".join(masked_statements(text).split())
