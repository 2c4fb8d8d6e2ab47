"""The REST API of a Connect worker, Ottla's or Apache Kafka's."""

import re
from collections.abc import Iterator, Mapping
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import quote

import msgspec

from ottla.cli.options import Failure
from ottla.cli.output.printing import say
from ottla.cli.output.rows import ConnectorRow, ConnectorTaskRow
from ottla.cli.service_address import ServiceAddress
from ottla.cli.service_login import service_login
from ottla.connect.copies.reports import TableProgress
from ottla.connect.verify.reports import Line, Report, VerifyRequest
from ottla.runtime.http_client import TransportError

CONNECT_SECONDS: Final = 10.0
READ_SECONDS: Final = 90.0
_WORKER: Final = ServiceAddress(
    name="a Connect worker", option="--url", start_commands="`ottla start` or `ottla connect start`"
)
_WARNING: Final = re.compile(r'299 - ("(?:[^"\\]|\\.)*")')


class ConnectClient:
    """One worker. ``url`` may hold a user name and a password."""

    def __init__(self, url: str, config: Mapping[str, str] | None = None) -> None:
        """``config`` has the settings of a Kafka client, whose credentials the worker may need."""
        endpoint = _WORKER.parse(url)
        login = service_login(endpoint.url, config or {})
        self._http = login.client(endpoint, connect_seconds=CONNECT_SECONDS, read_seconds=READ_SECONDS)

    def connectors(self) -> list[ConnectorRow]:
        expanded = self._request("GET", "/connectors?expand=status&expand=info")
        return [_row(parts["status"], parts["info"]["config"]) for _, parts in sorted(expanded.items())]

    def connector(self, name: str) -> ConnectorRow:
        return _row(self.call("GET", name, "/status"), self.call("GET", name, "/config"))

    def configs(self) -> dict[str, dict[str, Any]]:
        """Return the configuration of each connector."""
        expanded = self._request("GET", "/connectors?expand=info")
        return {name: parts["info"]["config"] for name, parts in sorted(expanded.items())}

    def plugin_settings(self, plugin: str) -> list[dict[str, Any]]:
        """Return the definitions of a plugin's settings."""
        return list(self._request("GET", f"/connector-plugins/{quote(plugin, safe='')}/config"))

    def validate(self, config: Mapping[str, str]) -> list[dict[str, Any]]:
        """Return the ``name``, the ``value`` as the worker shows it, and the ``errors`` of each setting."""
        plugin = quote(config["connector.class"], safe="")
        report = self._request("PUT", f"/connector-plugins/{plugin}/config/validate", config)
        return [setting["value"] for setting in report["configs"] if setting["value"]]

    def create(self, name: str, config: dict[str, str], initial_state: str | None) -> None:
        state = {"initial_state": initial_state} if initial_state else {}
        self._request("POST", "/connectors", {"name": name, "config": config, **state})

    def check(self, config: dict[str, str]) -> dict[str, Any]:
        """Return the worker's report on the other system of a connector. Raises ``Failure``."""
        plugin = quote(config.get("connector.class", ""), safe="")
        # Kafka Connect has only the first route. An error of the second is then known not to be about the plugin.
        self._request("GET", f"/connector-plugins/{plugin}/config")
        unsupported = Failure("this worker cannot check a connector: --check needs an Ottla worker")
        report: dict[str, Any] = self._request(
            "PUT", f"/connector-plugins/{plugin}/config/check", config, not_found=unsupported
        )
        return report

    def tables(self, sink: str) -> list[TableProgress]:
        """Return the progress of the tables that a sink copies. Raises ``Failure``."""
        return msgspec.convert(self.call("GET", sink, "/tables"), list[TableProgress])

    def sink_of(self, name: str) -> str:
        """Return the sink of the copy with a name, or else that name, which may be a connector's."""
        try:
            known = self._request("GET", "/connectors")
        except Failure:
            return name  # A user may manage a connector without seeing the list. Any other cause shows again.
        return f"{name}-sink" if name not in known and f"{name}-sink" in known else name

    def verify(self, name: str, request: VerifyRequest) -> Iterator[Line]:
        """Yield the lines of a verification as they arrive. A refusal becomes its report. Raises ``Failure``."""
        path = f"/connectors/{quote(name, safe='')}/verify"
        headers = {"Content-Type": "application/json"}
        try:
            with self._http.stream("POST", path, msgspec.json.encode(request), headers) as response:
                if response.status == HTTPStatus.OK:
                    yield from (msgspec.json.decode(line, type=Line) for line in response.lines())
                    return
                refusal = response.read()
        except TransportError as error:
            raise _WORKER.failure(self._http.url, error) from None
        try:
            reason = str(msgspec.json.decode(refusal.body)["message"])
        except msgspec.DecodeError, KeyError, TypeError:
            reason = f"{self._http.url} answers {refusal.status_text}"
        if refusal.status == HTTPStatus.NOT_FOUND and not reason.startswith("Connector "):
            reason += ": verify needs an Ottla worker"
        yield Line(report=Report(connector=name, verdict="unknown", reason=reason))

    def call(self, method: str, name: str, path: str = "", body: object = None) -> Any:
        """Send a request about one connector and return its JSON. Raises ``Failure``."""
        return self._request(method, f"/connectors/{quote(name, safe='')}{path}", body)

    def _request(self, method: str, path: str, body: object = None, *, not_found: Failure | None = None) -> Any:
        data = None if body is None else msgspec.json.encode(body)
        try:
            response = self._http.request(method, path, data, {"Content-Type": "application/json"})
        except TransportError as error:
            raise _WORKER.failure(self._http.url, error) from None
        if response.status == HTTPStatus.NOT_FOUND and not_found is not None:
            raise not_found
        for warning in _WARNING.findall(response.headers.get("warning", "")):
            say(f"warning: {msgspec.json.decode(warning)}")
        try:
            answer = msgspec.json.decode(response.body or b"null")
            if not response.ok:
                raise Failure(str(answer["message"]))
        except msgspec.DecodeError, KeyError, TypeError:
            raise Failure(f"{self._http.url} is not a Connect worker: it answers {response.status_text}") from None
        return answer


def _row(status: dict[str, Any], config: dict[str, str]) -> ConnectorRow:
    tasks = [
        ConnectorTaskRow(task=task["id"], state=task["state"], worker=task["worker_id"], trace=task.get("trace"))
        for task in status["tasks"]
    ]
    return ConnectorRow(
        connector=status["name"],
        type=status.get("type", "unknown"),
        connector_class=config.get("connector.class", ""),
        state=status["connector"]["state"],
        tasks=tasks,
    )
