"""The SQL of a manifest on a SQL server, through ksqlDB's API."""

import time
from collections.abc import Callable, Collection
from typing import Final

from ottla.cli.manifest.changes import Change, Findings
from ottla.cli.manifest.model import Manifest
from ottla.cli.manifest.sql.difference import SqlPlan, SqlRequest, plan_sql
from ottla.cli.manifest.sql.export import exported_statements
from ottla.cli.manifest.sql.rehearsal import LatestSchema, needs_recomputation, recomputation_reason
from ottla.cli.manifest.sql.server import LOOKUPS, Server, server_of
from ottla.cli.manifest.sql.statements import Statement, quoted
from ottla.cli.options import Failure
from ottla.cli.sql.client import SqlClient, StatementError
from ottla.sql.scripts.requests import Entity

RETRY_SECONDS: Final = 0.25


class Queries:
    """Plans and makes the changes of one manifest. Methods raise ``Failure``."""

    def __init__(self, client: SqlClient, declared: Manifest) -> None:
        self._client = client
        self._declared = declared

    def export(self, others: Manifest, findings: Findings) -> tuple[Statement, ...]:
        return exported_statements(self._read(), others, findings)

    def plan(self, topics: Collection[str], findings: Findings, registry: LatestSchema | None) -> SqlPlan:
        return plan_sql(self._declared, self._read(), topics, findings, registry)

    def make(
        self, change: Change[SqlRequest], wait_seconds: float, tell: Callable[[str], None], *, allow_losses: bool
    ) -> None:
        """Run a statement. Wait for an earlier recomputation to switch, or for a connector to create its topic."""
        request = change.request
        retries = round(wait_seconds / RETRY_SECONDS)
        for attempt in range(retries + 1):
            # The plan has tried the statement on the results of all recomputations, which a server has only later.
            may_succeed_later = request.waits_for_connector or self._is_recomputing()
            try:
                entities = self._run(request, allow_losses=allow_losses)
                break
            except StatementError as error:
                if attempt == retries or not may_succeed_later:
                    raise
                if attempt == 0:
                    tell(f"waiting up to {wait_seconds:g} s to {change}: {error.message}")
            time.sleep(RETRY_SECONDS)
        for entity in entities:
            if (message := entity.get("commandStatus", {}).get("message", "")).startswith("Recomputing"):
                tell(message)
            for warning in entity.get("warnings", ()):
                tell(f"warning: {change.kind} {change.name}: {warning['message']}")

    def terminate_writer(self, topic: str, wait_seconds: float, tell: Callable[[str], None]) -> None:
        """Terminate the query that writes a topic, when a recomputation has replaced it."""
        for attempt in range(round(wait_seconds / RETRY_SECONDS) + 1):
            writers = [query for query in self._listed() if topic in query.get("sinkKafkaTopics", ())]
            if not writers:
                return  # It has ended with the replaced query whose topic it read.
            for query in writers:
                if query.get("recomputation") == "REPLACED":
                    self._client.run(f"TERMINATE {quoted(query['id'])};", {}, {})
                    return
            if attempt == 0:
                tell(f"waiting up to {wait_seconds:g} s for the recomputation that replaces {topic}")
            time.sleep(RETRY_SECONDS)
        raise Failure(
            f"no recomputation has replaced the query of topic {topic} yet",
            "when it has switched, `ottla plan` names that query. TERMINATE it, and delete the topic.",
        )

    def _run(self, request: SqlRequest, *, allow_losses: bool) -> list[Entity]:
        try:
            return self._client.run(request.text, request.properties, {})
        except StatementError as error:
            if request.fallback is None or not needs_recomputation(error.message):
                raise
            if not allow_losses:
                raise Failure(
                    recomputation_reason(error.message),
                    "to recompute the results into new topics, run `ottla apply` with --allow-losses.",
                ) from None
        return self._client.run(request.fallback, request.properties, {})

    def _is_recomputing(self) -> bool:
        return any(query.get("recomputation") == "CATCHING_UP" for query in self._listed())

    def _listed(self) -> list[Entity]:
        [listing] = self._client.run("SHOW QUERIES;", {}, {})
        return list(listing["queries"])

    def _read(self) -> Server:
        return server_of(self._client.run(LOOKUPS, {}, {}))
