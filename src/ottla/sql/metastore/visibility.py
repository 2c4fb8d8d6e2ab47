"""A user's view of the catalog (docs/design/security.md#visibility-in-sql).

Statements are resolved against the view, so no message, hint or listing can name what is not in it.
"""

from collections.abc import Set as AbstractSet

from msgspec.structs import replace

from ottla.sql.metastore.catalog import Catalog, Hidden


def view_of(catalog: Catalog, described: AbstractSet[str], user: str | None) -> Catalog:
    """Return a copy with what a principal has created, and with what is only over the ``described`` topics."""
    view = Catalog()
    view.creators = {name: creator for name, creator in catalog.creators.items() if creator == user}
    view.query_creators = {name: creator for name, creator in catalog.query_creators.items() if creator == user}
    for name, definition in catalog.definitions.items():
        if name in view.creators and definition.relation.topic not in described:
            view.definitions[name] = catalog.as_created[name]
        elif name in view.creators or catalog.statement_topics[name] <= described:
            view.definitions[name] = definition
        elif definition.relation.topic in described:
            # The statement of a query's result names the query's sources and their columns.
            view.definitions[name] = replace(definition, text="")
    hidden_queries = {}
    for query_id, query in catalog.queries.items():
        if query_id in view.query_creators or query.topics <= described:
            view.queries[query_id] = query
        else:
            hidden_queries[query_id] = query
    view.paused = catalog.paused & view.queries.keys()
    view.revoked = {query_id: reason for query_id, reason in catalog.revoked.items() if query_id in view.queries}
    view.properties = {query_id: known for query_id, known in catalog.properties.items() if query_id in view.queries}
    view.recomputations = dict(catalog.recomputations)
    view.replaced = catalog.replaced & view.queries.keys()
    view.replaced_topics = {topic: name for topic, name in catalog.replaced_topics.items() if topic in described}
    view.combined_topics = catalog.combined_topics & described
    view.past_results = dict(catalog.past_results)
    view.types = dict(catalog.types)
    view.hidden = Hidden(
        names=frozenset(catalog.definitions.keys() - view.definitions.keys()),
        queries=hidden_queries,
        topics=frozenset(catalog.topics() - described),
    )
    return view
