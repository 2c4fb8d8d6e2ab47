"""The connector statements, as requests to the REST API of Kafka Connect: Ottla's or Apache Kafka's.

Connect stores the connectors, so nothing is written to the command topic. All methods raise ``SqlError``, and
``HttpError`` for a permission that the user lacks.
"""

import asyncio
from contextlib import suppress
from typing import Any, Final
from urllib.parse import quote

import msgspec
from msgspec import Struct

from ottla.masking.connect_responses import masked_response, password_settings
from ottla.masking.messages import Secrets
from ottla.runtime.http_client import Endpoint, HttpClient, Response, TransportError
from ottla.services.http_errors import HttpError
from ottla.services.security.callers import Caller
from ottla.services.security.peers import TEAMS_HEADER, Peers
from ottla.sql.errors import SqlError
from ottla.sql.parser.statement_ast import CreateConnector, DropConnector
from ottla.sql.rest.entities import Entity, warning
from ottla.sql.server_settings import CONNECT_URL

CONNECT_SECONDS: Final = 5.0
READ_SECONDS: Final = 50.0
"""Less than `ottla sql` waits, so that it shows the cause."""
_HEADERS: Final = {"Content-Type": "application/json", "Accept": "application/json"}


class _State(Struct):
    state: str


class _Status(Struct):
    connector: _State
    tasks: list[_State] = []
    type: str = "unknown"


class _Info(Struct):
    config: dict[str, Any] = {}


class _Expanded(Struct):
    status: _Status
    info: _Info


class _Plugin(Struct):
    class_name: str = msgspec.field(name="class")
    type: str | None = None
    version: str | None = None


class _Topics(Struct):
    topics: list[str]


class _Error(Struct):
    message: str


class Connectors:
    """The connectors of the Connect cluster at ``endpoint``."""

    def __init__(self, endpoint: Endpoint | None, peers: Peers, authorization: str | None) -> None:
        """``authorization`` is used unless the endpoint has credentials."""
        self._http: HttpClient | None = None
        if endpoint is not None:
            endpoint = Endpoint(endpoint.url, endpoint.authorization or authorization)
            self._http = HttpClient(
                endpoint, connect_seconds=CONNECT_SECONDS, read_seconds=READ_SECONDS, tls=peers.context
            )

    async def has_teams(self) -> bool:
        """Return True if Connect checks the permissions of this client's user itself, and lets teams in."""
        try:
            return TEAMS_HEADER.lower() in (await self._request("GET", "/")).headers
        except SqlError:
            return False

    async def create(self, statement: CreateConnector) -> Entity:
        name, kind = statement.name, statement.kind.lower()
        config = {key: _setting_text(key, value) for key, value in statement.options.items()}
        if statement.if_not_exists and (await self._request("GET", _path(name))).ok:
            return warning(f"connector {name} exists already")
        passwords = await self._passwords(config)
        try:
            created = await self._read(Entity, "POST", "/connectors", {"name": name, "config": config})
        except SqlError as error:
            raise SqlError(Secrets(config, passwords).mask(str(error))) from None
        info = masked_response(created, config, passwords)
        actual = info.get("type")
        is_other = actual in ("source", "sink") and actual != kind
        warnings = [{"message": f"{name} is a {actual} connector, not a {kind} connector"}] if is_other else []
        return {"@type": "connector_info", "info": info, "warnings": warnings}

    async def drop(self, statement: DropConnector) -> Entity:
        response = await self._request("DELETE", _path(statement.name))
        if response.status == 404 and statement.if_exists:
            return warning(f"connector {statement.name} does not exist")
        _check(response)
        return {"@type": "drop_connector", "connectorName": statement.name}

    async def show(self, kind: str) -> Entity:
        """Return the connectors of a kind (source or sink), or all for an empty one."""
        found = await self._read(dict[str, _Expanded], "GET", "/connectors?expand=status&expand=info")
        connectors = [
            {"name": name, "type": parts.status.type, "className": _class_of(parts.info), "state": _state(parts.status)}
            for name, parts in sorted(found.items())
            if kind in ("", parts.status.type)
        ]
        return {"@type": "connector_list", "connectors": connectors}

    async def plugins(self) -> Entity:
        plugins = [
            {"className": plugin.class_name, "type": plugin.type, "version": plugin.version}
            for plugin in await self._read(list[_Plugin], "GET", "/connector-plugins")
        ]
        return {"@type": "connector_plugins_list", "connectorsPlugins": plugins}

    async def describe(self, name: str) -> Entity:
        """Return a connector's status and the topics that it has used."""
        info = await self._read(_Info, "GET", _path(name))
        status = await self._read(Entity, "GET", f"{_path(name)}/status")
        status = masked_response(status, info.config, await self._passwords(info.config))
        description = {"@type": "connector_description", "connectorClass": _class_of(info), "status": status}
        try:
            used = await self._read(dict[str, _Topics], "GET", f"{_path(name)}/topics")
        except SqlError as error:  # Topic tracking can be disabled.
            return description | {"topics": [], "warnings": [{"message": f"the topics are not known: {error}"}]}
        return description | {"topics": sorted(topic for listed in used.values() for topic in listed.topics)}

    async def _passwords(self, config: dict[str, Any]) -> list[str]:
        """Return the settings of a configuration's class that have the type PASSWORD."""
        with suppress(SqlError):  # The worker may not know the class, and Kafka Connect before 3.2 lacks the route.
            path = f"/connector-plugins/{quote(str(config.get('connector.class')), safe='')}/config"
            return password_settings(await self._read(list[Entity], "GET", path))
        return []

    async def _read[T](self, shape: type[T], method: str, path: str, body: Any = None) -> T:
        response = await self._request(method, path, body)
        _check(response)
        try:
            return msgspec.json.decode(response.body, type=shape)
        except msgspec.DecodeError as error:
            raise SqlError(f"the server at {CONNECT_URL} did not respond like Kafka Connect: {error}") from None

    async def _request(self, method: str, path: str, body: Any = None) -> Response:
        if self._http is None:
            raise SqlError(
                f"connector statements need Kafka Connect: set {CONNECT_URL}=http://HOST:PORT for the server"
            )
        data = None if body is None else msgspec.json.encode(body)
        try:
            return await asyncio.to_thread(self._http.request, method, path, data, _HEADERS)
        except TransportError as error:
            raise SqlError(f"Kafka Connect at {self._http.url} did not respond: {error}") from None


async def connectors_for(caller: Caller, endpoint: Endpoint | None, peers: Peers) -> Connectors:
    """Return the client for a user. Raises ``HttpError`` 403.

    Connect may have no authentication, or see the server's credentials. So only an administrator gets a client with
    those. Another user gets one only if Connect has teams, and always with that user's own credentials.
    """
    if endpoint is not None and caller.authorization is not None and not await caller.is_administrator():
        own = Connectors(Endpoint(endpoint.url), peers, caller.authorization)
        if await own.has_teams():
            return own
    await caller.require_administrator()
    return Connectors(endpoint, peers, caller.authorization)


def _check(response: Response) -> None:
    if not response.ok:
        reason = response.status_text
        with suppress(msgspec.DecodeError):
            reason = msgspec.json.decode(response.body, type=_Error).message
        if response.status == 403 and reason.startswith("not authorized"):
            raise HttpError(403, reason)
        raise SqlError(f"Kafka Connect: {reason}")


def _path(name: str) -> str:
    return f"/connectors/{quote(name, safe='')}"


def _setting_text(key: str, value: object) -> str:
    if value is None:
        raise SqlError(f"{key} cannot be NULL: omit it")
    return str(value).lower() if isinstance(value, bool) else str(value)


def _class_of(info: _Info) -> Any:
    return info.config.get("connector.class")


def _state(status: _Status) -> str:
    """Return the state with a count of the tasks. It is WARNING if the connector runs and none of its tasks does."""
    state, running = status.connector.state, sum(task.state == "RUNNING" for task in status.tasks)
    if state != "RUNNING":
        return state
    return f"{'WARNING' if status.tasks and not running else state} ({running}/{len(status.tasks)} tasks RUNNING)"
