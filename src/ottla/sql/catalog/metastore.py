"""The machine behind SQL: which streams, tables and queries there are. Its log is the command topic.

A command is kept as its text, as ksqlDB keeps it, and understood again when the log is read. ``apply`` is the only
mutator; what has to run follows from the state.
"""

from typing import Any, Final

import msgspec
from msgspec import Struct

from ottla.model.machine import Decision
from ottla.services.topic_machine import TopicRecord
from ottla.sql.catalog.sources import Relation, make_relation
from ottla.sql.errors import SqlError, quoting
from ottla.sql.plan.planner import plan
from ottla.sql.plan.projection import check_width
from ottla.sql.plan.scan import Context
from ottla.sql.syntax.ast import CreateAs, CreateSource, Drop, Parsed, Select, Terminate
from ottla.sql.syntax.parser import parse
from ottla.streams.topology import Topology

VERSION: Final = 18
"""ksqlDB's version of a command."""
COMMANDS_KEPT: Final = 10_000
"""Commands whose outcome can be asked for."""
Command = CreateSource | CreateAs | Drop | Terminate


class Query(Struct, frozen=True, kw_only=True):
    """A query that goes on until it is terminated."""

    id: str
    sink: Relation
    text: str
    statement: CreateAs

    @property
    def reads(self) -> tuple[str, ...]:
        return reads(self.statement.query)


class Accepted(Struct, frozen=True):
    """The answer to a command: its id in ksqlDB's form, and what was done. Without an id nothing had to be done."""

    command_id: str
    message: str


class Metastore:
    """All streams, tables and queries."""

    def __init__(self) -> None:
        self.relations: dict[str, Relation] = {}
        self.queries: dict[str, Query] = {}
        self.done: dict[str, str] = {}
        """What the newest command with each id did."""
        self.offset = -1
        """The place of the newest command in the log."""

    def find(self, name: str) -> Relation:
        """Return a stream or table. Raises ``SqlError`` if there is none."""
        relation = self.relations.get(name)
        if relation is None:
            known = f"; available: {', '.join(sorted(self.relations))}" if self.relations else ""
            raise SqlError(f"unknown stream or table {name!r}{known}{quoting(name, self.relations)}")
        return relation

    def written_by(self, name: str) -> list[Query]:
        """Return the queries that write a stream or table."""
        return [query for query in self.queries.values() if query.sink.name == name]

    def read_by(self, name: str) -> list[Query]:
        """Return the queries that read a stream or table."""
        return [query for query in self.queries.values() if name in query.reads]

    def decide(self, command: Parsed) -> Decision[TopicRecord, Accepted]:
        """Check a command against what there is. Raises ``SqlError``."""
        statement = command.statement
        assert isinstance(statement, Command)
        if isinstance(statement, CreateSource | CreateAs) and statement.name in self.relations:
            if statement.if_not_exists:
                return Decision(response=Accepted("", f"{statement.name} exists already"))
            raise SqlError(f"{statement.name} exists already")
        if isinstance(statement, Drop) and statement.name not in self.relations and statement.if_exists:
            return Decision(response=Accepted("", f"{statement.name} does not exist"))
        self.trial(command)
        command_id = _command_id(statement)
        value = {"statement": command.text, "streamsProperties": {}, "originalProperties": {}, "version": VERSION}
        record = TopicRecord(msgspec.json.encode(command_id), msgspec.json.encode(value))
        return Decision(records=(record,), response=Accepted(command_id, _done(statement)))

    def trial(self, command: Parsed) -> "Metastore":
        """Return what there would be after a command: the steps that reading it back takes, on a copy."""
        trial = Metastore()
        trial.relations, trial.queries = dict(self.relations), dict(self.queries)
        trial._run(command, self.offset + 1, accepted=False)
        return trial

    def apply(self, record: TopicRecord, offset: int) -> None:
        """Carry out a command of the log. Raises ``ValueError`` for one that is not understood."""
        self.offset = max(self.offset, offset)
        if record.value is None:
            return
        try:
            value: dict[str, Any] = msgspec.json.decode(record.value, type=dict)
            statements = parse(value["statement"], accepted=True)
        except (msgspec.DecodeError, KeyError, TypeError, AttributeError) as error:
            raise ValueError(f"no command: {error}") from error
        for statement in statements:
            self._run(statement, offset, accepted=True)

    def _run(self, command: Parsed, offset: int, *, accepted: bool) -> None:
        """``accepted``: the command is in the log, so the limits for new statements do not apply."""
        statement = command.statement
        match statement:
            case CreateSource():
                self.relations[statement.name] = make_relation(
                    statement.kind, statement.name, statement.columns, statement.options, command.text
                )
            case CreateAs():
                self._create_query(statement, command.text, offset, accepted=accepted)
            case Drop():
                self._drop(statement)
            case Terminate(query=query_id):
                if query_id == "ALL":
                    self.queries.clear()
                else:
                    del self.queries[self._query_id(query_id)]
            case _:
                raise SqlError(f"{type(statement).__name__} cannot be written to the command topic")
        command_id = _command_id(statement)
        self.done.pop(command_id, None)
        self.done[command_id] = _done(statement)
        if len(self.done) > COMMANDS_KEPT:
            del self.done[next(iter(self.done))]

    def _create_query(self, create: CreateAs, text: str, offset: int, *, accepted: bool) -> None:
        query = create.query
        planned = plan(query, Context(find=self.find, topology=Topology("plan")))
        if not accepted:
            check_width(planned.columns)
        if planned.is_table != (create.kind == "TABLE"):
            right = "TABLE" if planned.is_table else "STREAM"
            raise SqlError(f"this query produces a {right.lower()}: use CREATE {right} ... AS")
        if planned.key and not planned.has_key:
            raise SqlError(f"{create.name} must include the key column: select {' or '.join(sorted(planned.key))}")
        if query.limit is not None:
            raise SqlError("LIMIT is only supported in push and pull queries, not in persistent queries")
        source = self.find(query.source.name)
        columns = tuple(sorted(planned.columns, key=lambda column: not column.is_key))
        options = dict(create.options)
        if not options.keys() & {"FORMAT", "VALUE_FORMAT"}:
            single = sum(not column.is_key for column in columns) == 1
            options["VALUE_FORMAT"] = source.value_format if single or source.value_format != "KAFKA" else "JSON"
        if options.get("VALUE_FORMAT") == "DELIMITED" == source.value_format:
            options.setdefault("VALUE_DELIMITER", source.delimiter)
        relation = make_relation(create.kind, create.name, columns, options, text)
        if relation.topic in {self.find(name).topic for name in reads(query)}:
            raise SqlError(f"the query cannot read from and write to the same topic {relation.topic!r}")
        query_id = f"C{create.kind[0]}AS_{create.name}_{offset}"
        self.relations[create.name] = msgspec.structs.replace(relation, query_id=query_id)
        self.queries[query_id] = Query(id=query_id, sink=relation, text=text, statement=create)

    def _query_id(self, name: str) -> str:
        """Return the id of a query. Its number makes it unique, so it may be written in any case."""
        found = next((one for one in self.queries if one.upper() == name.upper()), None)
        if found is None:
            known = f"; available: {', '.join(self.queries)}" if self.queries else ""
            raise SqlError(f"unknown query {name!r}{known}")
        return found

    def _drop(self, drop: Drop) -> None:
        relation = self.find(drop.name)
        if relation.kind != drop.kind:
            raise SqlError(f"{drop.name} is a {relation.kind.lower()}: use DROP {relation.kind}")
        others = [query.id for query in self.written_by(drop.name) if query.id != relation.query_id]
        readers = [query.id for query in self.read_by(drop.name)] + others
        if readers:
            raise SqlError(f"{drop.name} is used by {', '.join(readers)}: TERMINATE the query first")
        sharing = [one.name for one in self.relations.values() if one.topic == relation.topic and one is not relation]
        if drop.delete_topic and sharing:
            raise SqlError(f"topic {relation.topic!r} is also used by {', '.join(sharing)}: drop without DELETE TOPIC")
        del self.relations[drop.name]
        if relation.query_id is not None:
            self.queries.pop(relation.query_id, None)


def reads(query: Select) -> tuple[str, ...]:
    """Return the streams and tables that a query reads."""
    return (query.source.name,) if query.join is None else (query.source.name, query.join.source.name)


def _command_id(statement: Command) -> str:
    if isinstance(statement, Terminate):
        return f"terminate/{statement.query}/execute"
    return f"{statement.kind.lower()}/{statement.name}/{'drop' if isinstance(statement, Drop) else 'create'}"


def _done(statement: Command) -> str:
    match statement:
        case CreateSource():
            return f"{statement.kind.capitalize()} created"
        case CreateAs():
            return f"Created query for {statement.kind.lower()} {statement.name}"
        case Drop():
            return f"Source `{statement.name}` was dropped."
        case Terminate():
            return "Query terminated."
