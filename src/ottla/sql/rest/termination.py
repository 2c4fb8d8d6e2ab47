"""`/ksql/terminate`: removes all queries, streams, tables and types of the cluster.

It writes ordinary commands, which the other servers follow. The servers keep running, with an empty catalog.
"""

import msgspec
from msgspec import Struct
from starlette.requests import Request
from starlette.responses import Response

from ottla.client import KafkaError
from ottla.re2 import InvalidRegex, compile_regex
from ottla.runtime.slicing import time_sliced
from ottla.services.http import HttpError, json_response, read_json
from ottla.sql.errors import SqlError
from ottla.sql.execution import provisioning
from ottla.sql.execution.engine import Engine
from ottla.sql.metastore.catalog import Catalog
from ottla.sql.metastore.machine import Accepted
from ottla.sql.parser.statements import parse
from ottla.sql.plan.commands import Change
from ottla.sql.plan.relation import Relation
from ottla.sql.rest.entities import command_status, quoted
from ottla.sql.rest.protocol import BAD_REQUEST, StatementError
from ottla.sql.rest.result_encoding import STREAMED
from ottla.sql.rest.transient import TransientQueries


class TerminateRequest(Struct, kw_only=True, forbid_unknown_fields=True):
    """``patterns`` are names or regular expressions. They apply only to the results of CREATE ... AS SELECT."""

    patterns: list[str] | None = msgspec.field(name="deleteTopicList", default=None)


async def terminate_cluster(engine: Engine, transient: TransientQueries, request: Request) -> Response:
    body: TerminateRequest = await read_json(request, TerminateRequest)
    catalog, text = engine.catalog, "TERMINATE CLUSTER;"
    try:
        await engine.catch_up(engine.metastore.offset + 1)
        sinks = await _matching_sinks(catalog, body.patterns or [])
        await engine.execute(parse("TERMINATE ALL;")[0], {})
        transient.clear()
        # Topics go first: if one cannot be deleted, a repeated request still finds it in the catalog.
        for sink in sinks:
            await provisioning.delete_topic(sink, engine.cluster)
        dropped = [(catalog.find(name).kind, name) for name in catalog.definitions]
        for kind, name in [*dropped, *(("TYPE", name) for name in catalog.types)]:
            await engine.execute(parse(f"DROP {kind} IF EXISTS {quoted(name)};")[0], {})
    except (SqlError, KafkaError) as error:
        raise StatementError(str(error), text) from None
    accepted = Accepted("terminate/CLUSTER/execute", Change(message="Cluster terminated."))
    entity = command_status(accepted, engine.metastore) | {"statementText": text, "warnings": []}
    return json_response([entity], media_type=STREAMED)


async def _matching_sinks(catalog: Catalog, patterns: list[str]) -> list[Relation]:
    sinks = [
        known.relation for known in catalog.definitions.values() if known.query_id and not known.relation.read_only
    ]
    matching: dict[str, Relation] = {}
    async for pattern in time_sliced(patterns):
        try:
            matches = compile_regex(pattern)
        except InvalidRegex as error:
            raise HttpError(
                400, f"invalid pattern {pattern[:100]!r} in deleteTopicList: {error}", BAD_REQUEST
            ) from None
        matching |= {sink.name: sink async for sink in time_sliced(sinks) if matches(sink.topic)}
    return list(matching.values())
