"""Resolves RECOMPUTE to new queries for a result and its dependants (docs/design/sql.md#recomputation).

Each statement is resolved as if it were new, in a catalog that has the new results before it in place of the old ones.
All functions raise ``SqlError``.
"""

from collections.abc import Collection, Iterable, Mapping
from graphlib import CycleError, TopologicalSorter
from itertools import count

from msgspec import Struct
from msgspec.structs import replace

from ottla.sql.errors import SqlError
from ottla.sql.metastore.catalog import Catalog
from ottla.sql.metastore.options import late_topic_of, topic_of, with_renamed_topics
from ottla.sql.metastore.resolution import Request, resolve
from ottla.sql.metastore.with_clause import text_option
from ottla.sql.parser import statement_ast as nodes
from ottla.sql.parser.ast import all_sources
from ottla.sql.parser.statements import creating_text, parse
from ottla.sql.plan.commands import Change, Query, Recomputation, Replacement
from ottla.sql.properties import OFFSET_RESET, OUTPUT_PREFIX, STREAMS_PROPERTIES, Properties


class _Writer(Struct, frozen=True, kw_only=True):
    """A statement that writes a stream or table which is recomputed."""

    statement: nodes.CreateAs | nodes.InsertSelect
    text: str
    properties: Properties
    old: Query | None
    is_changed: bool = False


def resolve_recompute(request: Request, catalog: Catalog, number: int) -> Change:
    """Return the change that starts a recomputation. ``number`` makes the ids of its queries unique."""
    statement = request.parsed.statement
    assert isinstance(statement, nodes.Recompute)
    name = statement.name
    relation = catalog.find(name)
    if statement.replacement is None and relation.kind != statement.kind:
        raise SqlError(f"{name} is a {relation.kind.lower()}: use RECOMPUTE {relation.kind}")
    if catalog.definitions[name].query_id is None:
        raise SqlError(f"{name} is not the result of a query, so there is nothing to recompute")
    if relation.read_only:
        recomputation = _of_source_table(statement, catalog, number)
    else:
        writers = {each: _writers_of(each, request, catalog) for each in _with_dependants(name, catalog)}
        recomputation = _planned(writers, request, catalog, number)
    return Change(message=_announcement(recomputation, catalog), recomputation=recomputation)


def switch_to(recomputation_id: str, catalog: Catalog) -> Change | None:
    """Return the change that ends a recomputation; None if it has ended, or while one of its queries is paused."""
    recomputation = catalog.recomputations.get(recomputation_id)
    if recomputation is None or any(query.id in catalog.paused for query in recomputation.queries):
        return None
    # The query of a SOURCE table writes no topic, so the old one has no readers left.
    unread = [each.replaces for each in recomputation.replacements if each.replaces and each.query.sink is None]
    message = f"Switched to the recomputed {', '.join(recomputation.names)}."
    return Change(message=message, switched=recomputation_id, terminated=tuple(unread))


def check_not_recomputing(change: Change, catalog: Catalog) -> None:
    """Check that the switch of a recomputation will neither undo a change nor leave its queries on old results."""
    names = [] if change.dropped is None else [change.dropped]
    if change.definition is not None:
        names.append(change.definition.relation.name)
    for query in change.started:
        names += query.reads if query.sink is None else [*query.reads, query.sink.name]
    check_names_not_recomputing(names, catalog)
    for name in () if change.recomputation is None else change.recomputation.names:
        if any(name in query.reads for other in catalog.recomputations.values() for query in other.queries):
            raise SqlError(f"another recomputation reads {name}: wait until it has switched, or cancel it")


def check_names_not_recomputing(names: Iterable[str], catalog: Catalog) -> None:
    """Check that no recomputation is about to replace one of these streams and tables."""
    for name in names:
        if any(name in recomputation.names for recomputation in catalog.recomputations.values()):
            raise SqlError(
                f"{name} is being recomputed: wait until it has switched, or TERMINATE its new query to cancel that"
            )


def planning_properties(properties: Properties) -> dict[str, str]:
    """Return the properties that a query does not keep in its ``settings``."""
    return {name: value for name, value in properties.items() if name not in STREAMS_PROPERTIES}


def statement_of(text: str, catalog: Catalog) -> nodes.CreateAs | nodes.InsertSelect:
    """Parse the stored text of a query that writes a topic."""
    try:
        statement = parse(text, types=catalog.types)[0].statement
    except SqlError:
        # Only an earlier release has accepted it. This mode is not tried first, because it has no DISTINCT.
        statement = parse(text, types=catalog.types, accepted=True)[0].statement
    assert isinstance(statement, nodes.CreateAs | nodes.InsertSelect)
    return statement


def _of_source_table(statement: nodes.Recompute, catalog: Catalog, number: int) -> Recomputation:
    """Read the topic into new stores. The topic stays, so the queries that read it are not affected."""
    if statement.replacement is not None:
        raise SqlError(f"{statement.name} is a SOURCE table, which cannot be changed: omit AS SELECT")
    old = catalog.query_of(statement.name)
    if old is None:
        raise SqlError(f"{statement.name} has no query: drop it, and create it again")
    query = replace(
        old,
        id=f"{old.id.rpartition('_')[0]}_{number}",
        application=f"{old.application.rpartition('_')[0]}_{number}",
    )
    definition = replace(catalog.definitions[statement.name], query_id=query.id)
    replacement = Replacement(query=query, definition=definition, replaces=old.id, keeps_author=True)
    return Recomputation(replacements=(replacement,))


def _with_dependants(name: str, catalog: Catalog) -> list[str]:
    """Return a stream or table, and all into which its rows flow."""
    names = [name]
    for source in names:
        for query in catalog.read_by(source):
            # A replaced query, and a new one before its switch, writes a topic that is not that of its result.
            if query.sink is None or query not in catalog.written_by(query.sink.name):
                continue
            if query.sink.name not in names:
                if catalog.query_of(query.sink.name) is None:
                    raise SqlError(
                        f"{query.id} inserts rows of {source} into {query.sink.name}, which cannot be recomputed "
                        f"because it is not the result of a running query: TERMINATE {query.id} first. A stream that "
                        "is created AS SELECT ... UNION ALL is recomputed with its sources"
                    )
                names.append(query.sink.name)
    return names


def _writers_of(name: str, request: Request, catalog: Catalog) -> list[_Writer]:
    """Return the statement that defines a stream or table, and then those that insert into it."""
    statement = request.parsed.statement
    assert isinstance(statement, nodes.Recompute)
    own = catalog.query_of(name)
    text = catalog.definitions[name].text
    if not text or (own is not None and own.id in catalog.hidden.queries):
        raise SqlError(f"not authorized: to recompute {name} needs Describe on all topics of its query")
    if name == statement.name and statement.replacement is not None:
        text = creating_text(request.parsed.text)
        first = _Writer(
            statement=statement.replacement, text=text, properties=request.properties, old=own, is_changed=True
        )
    else:
        first = _unchanged(name, text, own, request, catalog)
    inserts = [query for query in catalog.written_by(name) if query is not own]
    for query in inserts if own is None or name == statement.name else (own, *inserts):
        if query.id in catalog.paused:
            raise SqlError(f"{query.id} is paused, and would have to be recomputed too: RESUME or TERMINATE it first")
    return [first, *(_unchanged(name, query.text, query, request, catalog) for query in inserts)]


def _unchanged(name: str, text: str, old: Query | None, request: Request, catalog: Catalog) -> _Writer:
    properties = request.properties
    if old is not None:
        properties = catalog.properties.get(old.id, planning_properties(properties)) | old.settings
    try:
        return _Writer(statement=statement_of(text, catalog), text=text, properties=properties, old=old)
    except SqlError as error:
        raise SqlError(f"the statement of {name} is no longer valid: {error}") from None


def _planned(writers: Mapping[str, list[_Writer]], request: Request, catalog: Catalog, number: int) -> Recomputation:
    future = _without(writers, catalog)
    topics = _NewTopics(request, catalog)
    replacements: list[Replacement] = []
    for name in _in_order(writers):
        for writer in writers[name]:
            try:
                change = _resolved(writer, topics, catalog, future, number)
            except SqlError as error:
                if writer.is_changed or writer.old is None:
                    raise
                raise SqlError(
                    f"{writer.old.id}, which writes {name}, cannot be planned again: {error}. Nothing was changed. "
                    "Keep what it needs, or change or TERMINATE it first"
                ) from None
            replacement = _replacement(change, writer, len(replacements), request, catalog)
            future.apply(Change(message="", definition=replacement.definition, query=replacement.query))
            future.past_results.pop(future.find(name).topic, None)
            replacements.append(replacement)
    created = tuple(sorted(set(topics.chosen.values()) - request.existing_topics))
    return Recomputation(replacements=tuple(replacements), created_topics=created)


def _without(names: Collection[str], catalog: Catalog) -> Catalog:
    future = Catalog()
    future.definitions = {name: known for name, known in catalog.definitions.items() if name not in names}
    future.queries = dict(catalog.queries)
    future.combined_topics = set(catalog.combined_topics)
    future.past_results = dict(catalog.past_results)
    future.hidden = catalog.hidden
    return future


def _in_order(writers: Mapping[str, list[_Writer]]) -> list[str]:
    """Return the names, each after those that it reads."""
    sources: dict[str, list[str]] = {name: [] for name in writers}
    for name, own in writers.items():
        for writer in own:
            read = (source.name for source in all_sources(writer.statement.query) if source.topic is None)
            sources[name] += [source for source in read if source in writers]
    try:
        return list(TopologicalSorter(sources).static_order())
    except CycleError as error:
        raise SqlError(f"a result that depends on itself cannot be recomputed: {' -> '.join(error.args[1])}") from None


class _NewTopics:
    """Chooses the topics of one recomputation. None has records, and no other query or stream uses it."""

    def __init__(self, request: Request, catalog: Catalog) -> None:
        self.chosen: dict[str, str] = {}
        self._taken = catalog.topics() | catalog.hidden.topics | (request.existing_topics - request.empty_topics)

    def choose(self, stated: str, user: str) -> str:
        """Return the stated name if it is free, or else its next version. Equal users of a name get the same."""
        key = f"{user}/{stated}"
        if key not in self.chosen:
            versions = (stated if version == 1 else f"{stated}_v{version}" for version in count(1))
            self.chosen[key] = next(name for name in versions if name not in self._taken)
            self._taken.add(self.chosen[key])
        return self.chosen[key]


def _resolved(writer: _Writer, topics: _NewTopics, catalog: Catalog, future: Catalog, number: int) -> Change:
    """Resolve a statement, with new topics for all that it writes. It reads its sources from the beginning."""
    statement = writer.statement
    renamed: dict[str, str] = {}
    stated = None
    if isinstance(statement, nodes.CreateAs):
        stated = _stated_topic(statement, writer, catalog)
        renamed[stated] = topics.choose(stated, f"result {statement.name}")
    if (late_topic := late_topic_of(statement)) is not None:
        renamed.setdefault(late_topic, topics.choose(late_topic, "late rows"))
    options = with_renamed_topics(statement.options, stated, renamed)
    if isinstance(statement, nodes.InsertSelect):
        options.pop("QUERY_ID", None)  # The old query still has it.
    properties = {name: value for name, value in writer.properties.items() if name != OFFSET_RESET}
    change = resolve(
        Request(nodes.Parsed(replace(statement, options=options), writer.text), properties), future, number
    )
    if change.definition is None:
        return change
    return replace(change, definition=replace(change.definition, renamed_topics=renamed))


def _stated_topic(statement: nodes.CreateAs, writer: _Writer, catalog: Catalog) -> str:
    if writer.is_changed:
        return topic_of(statement, writer.properties.get(OUTPUT_PREFIX, ""))
    definition = catalog.definitions[statement.name]
    topic = definition.relation.topic
    return next((stated for stated, actual in definition.renamed_topics.items() if actual == topic), topic)


def _replacement(change: Change, writer: _Writer, position: int, request: Request, catalog: Catalog) -> Replacement:
    query = change.query
    old = writer.old
    assert query is not None
    if query.kind == "INSERTQUERY":
        stem = text_option(writer.statement.options, "QUERY_ID") or query.kind
        query = replace(query, id=f"{stem.upper()}_{query.id.rpartition('_')[2]}_{position}")
        if catalog.any_query(query.id) is not None:
            raise SqlError(f"query {query.id} exists already")
    if position:
        # The queries share their number. No other application id ends in a dot and digits.
        query = replace(query, application=f"{query.application}.{position}")
    # Other users must not direct a query that runs with someone else's permissions, or counts for their share.
    may_keep_author = not request.restricted and not writer.is_changed
    return Replacement(
        query=query,
        definition=change.definition,
        replaces=None if old is None else old.id,
        keeps_author=may_keep_author and old is not None and old.id not in catalog.revoked,
        properties=planning_properties(writer.properties),
    )


def _announcement(recomputation: Recomputation, catalog: Catalog) -> str:
    """Say what happens, and what the consumers of the old topics get."""
    summary = (
        f"Recomputing {', '.join(recomputation.names)}. SQL reads the old results until the new ones have caught up. "
        f"To cancel, TERMINATE {recomputation.id}."
    )
    lines = [summary]
    for replacement in recomputation.replacements:
        sink = replacement.query.sink
        if sink is None or replacement.definition is None:
            continue
        old_topic = catalog.find(sink.name).topic
        fate = "gets no more results"
        if replacement.replaces is not None:
            fate = f"keeps getting the old results until you TERMINATE {replacement.replaces}"
        lines.append(f"{sink.name} moves to topic {sink.topic!r}. Its old topic {old_topic!r} {fate}.")
    if len(lines) > 1:
        lines.append("Move consumers and sink connectors to the new topics, which have all rows from the beginning.")
    return "\n".join(lines)
