"""Fetches the report of a service: Ottla's own, or the states that Kafka Connect and ksqlDB tell. Blocking."""

from collections.abc import Callable
from http import HTTPStatus
from typing import Any, Final

import msgspec

from ottla.masking.connect_responses import masked_response
from ottla.monitoring.jobs import JobState, JobStatus, ServiceReport
from ottla.runtime.http_client import HttpClient, Response, TransportError
from ottla.services.health_path import HEALTH_PATH

CONNECT_SECONDS: Final = 3.0
READ_SECONDS: Final = 15.0
"""Longer than a SQL server waits for the other servers."""
ONLY_STATES: Final = "stalls and dropped records, which only Ottla 0.4.0 and later reports"
_STATES: Final[dict[str, JobState]] = {
    "RUNNING": "running",
    "PAUSED": "paused",
    "STOPPED": "paused",
    "FAILED": "failed",
    "ERROR": "failed",
    "UNRESPONSIVE": "failed",
}


class NoReport(Exception):
    """A service has returned no report. The message continues a sentence about the service."""

    def __init__(self, message: str, *, is_denied: bool = False, has_responded: bool = True) -> None:
        super().__init__(message)
        self.is_denied = is_denied
        self.has_responded = has_responded


def fetch_report(
    client: HttpClient, fallback: Callable[[HttpClient], ServiceReport] | None = None, *, local: bool = False
) -> ServiceReport | None:
    """Return the report, or None if `ottla start` has not needed the service yet. Raises ``NoReport``.

    With ``local``, a SQL server reports only on itself.
    """
    response = _request(client, "GET", f"{HEALTH_PATH}?local=true" if local else HEALTH_PATH)
    if response.status == HTTPStatus.NO_CONTENT:
        return None
    if response.status != HTTPStatus.NOT_FOUND or fallback is None:
        return _decode(response, ServiceReport)
    try:
        return fallback(client)
    except LookupError, TypeError, AttributeError:
        raise NoReport("is another kind of server") from None


def registry_fault(client: HttpClient) -> str | None:
    """Return why a schema registry is not ready, or None. Raises ``NoReport``."""
    if _request(client, "GET", HEALTH_PATH).status == HTTPStatus.NO_CONTENT:
        return None
    # Another vendor's registry has no such path, and shows by its refusal that it is running.
    response = _request(client, "GET", "/readyz")
    return response.excerpt if response.status >= HTTPStatus.INTERNAL_SERVER_ERROR else None


def connect_states(client: HttpClient) -> ServiceReport:
    """Return the states of the connectors, through the REST API of Kafka Connect."""
    cluster_id = _decode(_request(client, "GET", "/"), dict[str, Any])["kafka_cluster_id"]
    jobs = []
    listed = _decode(_request(client, "GET", "/connectors?expand=status&expand=info"), dict[str, Any])
    for name, parts in listed.items():
        status = masked_response(parts["status"], parts.get("info", {}).get("config", {}))
        connector, tasks = status["connector"], status["tasks"]
        # In Kafka Connect, a connector can fail apart from its tasks.
        for part in [connector] if connector["state"] == "FAILED" or not tasks else tasks:
            state: JobState = _STATES.get(part["state"], "starting")
            jobs.append(JobStatus(name=name, task=part.get("id"), state=state, failure=part.get("trace")))
    return ServiceReport(cluster_id=cluster_id, group=None, jobs=jobs, omitted=[ONLY_STATES])


def sql_states(client: HttpClient) -> ServiceReport:
    """Return the states of the persistent queries, through the REST API of ksqlDB."""
    cluster_id = _decode(_request(client, "GET", "/info"), dict[str, Any])["KsqlServerInfo"]["kafkaClusterId"]
    shown = _decode(_request(client, "POST", "/ksql", b'{"ksql": "SHOW QUERIES;"}'), list[Any])
    jobs = [
        JobStatus(name=query["id"], state=_STATES.get(state, "starting"), failure=query.get("failure"))
        for query in shown[0]["queries"]
        if query["queryType"] == "PERSISTENT"
        for state, servers in query["statusCount"].items()
        if servers
    ]
    return ServiceReport(cluster_id=cluster_id, group=None, jobs=jobs, omitted=[ONLY_STATES])


def _request(client: HttpClient, method: str, path: str, body: bytes | None = None) -> Response:
    try:
        return client.request(method, path, body, {"Content-Type": "application/json"})
    except TransportError as error:
        # An untrusted certificate says nothing about the health of the server.
        raise NoReport(f"cannot be reached: {error}", is_denied=error.permanent, has_responded=False) from None


def _decode[T](response: Response, kind: type[T]) -> T:
    if not response.ok:
        try:
            reason = str(msgspec.json.decode(response.body)["message"])
        except msgspec.DecodeError, LookupError, TypeError:
            reason = response.status_text
        if response.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
            raise NoReport(f"refuses the request: {reason}", is_denied=True)
        raise NoReport(f"responds with an error: {reason}")
    try:
        return msgspec.json.decode(response.body, type=kind)
    except msgspec.DecodeError, UnicodeDecodeError:
        raise NoReport("is another kind of server") from None
