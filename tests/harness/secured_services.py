"""Requests of named users to services with HTTPS and authentication."""

from __future__ import annotations

import json
import ssl
from typing import Any, NamedTuple

from ottla.runtime.http_client import Endpoint, HttpClient, basic_auth
from ottla.security.acls.model import CLUSTER_NAME, AclBinding, Operation, PatternType, ResourceType

SCHEMA = {"schema": '{"type": "record", "name": "R", "fields": [{"name": "v", "type": "int"}]}'}


class Reply(NamedTuple):
    status: int
    text: str
    challenge: str | None

    @property
    def json(self) -> Any:
        assert self.status == 200, self
        return json.loads(self.text)


class User:
    """A client with an ``Authorization`` header, a client certificate, or neither."""

    def __init__(self, ca_file: str | None, authorization: str | None = None, store: str | None = None) -> None:
        self.authorization = authorization
        self.context = ssl.create_default_context(cafile=ca_file)
        self.context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if store is not None:
            self.context.load_cert_chain(store)

    @classmethod
    def with_password(cls, ca_file: str | None, name: str, password: str) -> User:
        return cls(ca_file, basic_auth(name, password))

    def ask(self, url: str, path: str, body: Any = None, *, method: str | None = None) -> Reply:
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        headers = {"Content-Type": "application/json"}
        response = self._client(url).request(method or ("GET" if body is None else "POST"), path, data, headers)
        return Reply(response.status, response.body.decode(errors="replace"), response.headers.get("www-authenticate"))

    def first_event(self, url: str, path: str) -> Reply:
        """Return the response to a GET; of server-sent events, which have no end, only the first."""
        with self._client(url).stream("GET", path) as response:
            lines = []
            for line in response.lines():
                lines.append(line.decode(errors="replace"))
                if line.startswith(b"data: "):
                    break
            return Reply(response.status, "\n".join(lines), None)

    def sql(self, url: str, text: str) -> Reply:
        path = "/query" if text.startswith(("SELECT", "PRINT")) else "/ksql"
        return self.ask(url, path, {"ksql": text, "streamsProperties": {"auto.offset.reset": "earliest"}})

    def _client(self, url: str) -> HttpClient:
        endpoint = Endpoint(url, self.authorization)
        return HttpClient(endpoint, connect_seconds=60, read_seconds=120, tls=lambda: self.context)


def on_topics(user: str, prefix: str, *operations: Operation) -> list[AclBinding]:
    return [
        AclBinding(ResourceType.TOPIC, prefix, f"User:{user}", operation, pattern_type=PatternType.PREFIXED)
        for operation in operations
    ]


def team_acls(user: str, team: str) -> list[AclBinding]:
    """Return the ACLs of a member of a team, as docs/connect/teams.md has them."""
    grants = (
        (ResourceType.GROUP, f"connect-{team}.", Operation.ALL),
        (ResourceType.TRANSACTIONAL_ID, f"connect-cluster-{team}.", Operation.WRITE),
        (ResourceType.TOPIC, f"{team}.", Operation.ALL),
    )
    return [
        AclBinding(kind, prefix, f"User:{user}", operation, pattern_type=PatternType.PREFIXED)
        for kind, prefix, operation in grants
    ]


def on_cluster(user: str, operation: Operation) -> AclBinding:
    return AclBinding(ResourceType.CLUSTER, CLUSTER_NAME, f"User:{user}", operation)
