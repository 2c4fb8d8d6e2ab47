"""The client of a schema registry: registers schemas and finds them by id, each once.

Blocking, because serialisers are: the first value of each schema waits for the registry, all others find it in memory.
"""

import base64
import json
import threading
from collections.abc import Mapping, Sequence
from http.client import HTTPException
from typing import Any, Final
from urllib.error import HTTPError, URLError
from urllib.parse import quote, unquote, urlsplit, urlunsplit
from urllib.request import Request, urlopen
from uuid import UUID

from msgspec import Struct
from msgspec.structs import asdict

TIMEOUT_SECONDS: Final = 10.0
MEDIA_TYPE: Final = "application/vnd.schemaregistry.v1+json"
NOT_FOUND: Final = 404
SERVER_ERROR: Final = 500
SCHEMA_NOT_FOUND: Final = 40403


class RegistryClientError(Exception):
    """The registry rejected a request, or is unavailable.

    ``status`` is the HTTP status, 0 without a response; ``code`` is the registry's ``error_code``. An error that is
    neither ``retriable`` nor ``fatal`` means that the schema id of a record does not exist.
    """

    def __init__(self, message: str, status: int = 0, code: int = 0, *, fatal: bool = False) -> None:
        super().__init__(message)
        self.status = status
        self.code = code
        self._fatal = fatal

    @property
    def missing(self) -> bool:
        """True if the registry itself says that the subject, version or schema does not exist. A plain 404 may come
        from a gateway or a wrong path."""
        return self.code // 100 == NOT_FOUND

    @property
    def retriable(self) -> bool:
        """True if the same request may succeed later."""
        transient = self.status in (0, NOT_FOUND, 408, 429) or self.status >= SERVER_ERROR
        return transient and not self.missing and not self._fatal

    @property
    def fatal(self) -> bool:
        """True if no retry helps and no record is at fault: wrong credentials, or an incompatible schema."""
        return self._fatal or not (self.retriable or self.code == SCHEMA_NOT_FOUND)


class Reference(Struct, frozen=True):
    """A schema that another one refers to by ``name``: what Avro, ``$ref`` or ``import`` call it."""

    name: str
    subject: str
    version: int


class RegisteredSchema(Struct, frozen=True):
    """A schema as the registry has it."""

    id: int
    type: str
    text: str
    references: Mapping[str, str] = {}
    """The texts of the schemas that it refers to, by name; those that are used first come first."""
    guid: str | None = None
    """The same in every registry. Registries before version 8 have none."""


class RegisteredVersion(Struct, frozen=True):
    """What a subject calls a schema."""

    id: int
    version: int


class _Address(Struct, frozen=True):
    """Where a registry is, and what every request to it says."""

    url: str
    headers: Mapping[str, str]


class RegistryClient:
    """Asks one registry. ``url`` may hold a name and a password, and several addresses with commas between them: if the
    registry does not answer at one, the client goes on with the next."""

    def __init__(self, url: str) -> None:
        urls = [one.strip() for one in url.split(",") if one.strip()]
        self._addresses = [_address(one) for one in urls or [""]]
        """The one that answered last comes first."""
        self._lock = threading.Lock()
        self._schemas: dict[int | UUID, RegisteredSchema] = {}
        self._versions: dict[tuple[Any, ...], RegisteredVersion] = {}
        self._ids: dict[tuple[Any, ...], int] = {}

    def register(
        self, subject: str, text: str, kind: str = "AVRO", *, references: Sequence[Reference] = (), normal: bool = False
    ) -> int:
        """Return the id of a schema under a subject, registering it if it is new. Raises ``RegistryClientError``.

        With ``normal`` the order of keys does not make another schema.
        """
        key = (subject, kind, text, tuple(references), normal)
        with self._lock:
            if key not in self._ids:
                path = f"/subjects/{quote(subject, safe='')}/versions{'?normalize=true' if normal else ''}"
                self._ids[key] = self.ask("POST", path, _body(text, kind, references))["id"]
            return self._ids[key]

    def find(
        self, subject: str, text: str, kind: str = "AVRO", *, references: Sequence[Reference] = (), normal: bool = False
    ) -> RegisteredVersion:
        """Return what a subject calls a schema that is registered. Raises ``RegistryClientError``."""
        key = (subject, kind, text, tuple(references), normal)
        with self._lock:
            if key not in self._versions:
                path = f"/subjects/{quote(subject, safe='')}{'?normalize=true' if normal else ''}"
                answer = self.ask("POST", path, _body(text, kind, references))
                self._versions[key] = RegisteredVersion(answer["id"], answer["version"])
            return self._versions[key]

    def schema(self, number: int | UUID) -> RegisteredSchema:
        """Return the schema with an id or a GUID. Raises ``RegistryClientError``."""
        found = self._schemas.get(number)
        if found is not None:
            return found
        with self._lock:
            if number not in self._schemas:
                path = f"/schemas/ids/{number}" if isinstance(number, int) else f"/schemas/guids/{number}"
                answer = self.ask("GET", path)
                self._schemas[number] = self._registered(answer, number if isinstance(number, int) else 0)
            return self._schemas[number]

    def latest(self, subject: str) -> RegisteredSchema:
        """Return the newest schema of a subject, as it is now. Raises ``RegistryClientError``."""
        with self._lock:
            answer = self.ask("GET", f"/subjects/{quote(subject, safe='')}/versions/latest")
            return self._registered(answer, answer["id"])

    def _registered(self, answer: Mapping[str, Any], number: int) -> RegisteredSchema:
        kind = answer.get("schemaType", "AVRO")
        return RegisteredSchema(number, kind, answer["schema"], self._referenced(answer), answer.get("guid"))

    def _referenced(self, answer: Mapping[str, Any]) -> Mapping[str, str]:
        texts: dict[str, str] = {}
        for one in answer.get("references") or ():
            found = self.ask(
                "GET", f"/subjects/{quote(one['subject'], safe='')}/versions/{one['version']}?deleted=true"
            )
            for name, text in {**self._referenced(found), one["name"]: found["schema"]}.items():
                texts.setdefault(name, text)
        return texts

    def ask(self, method: str, path: str, body: Any = None) -> Any:
        """Send one request of the registry's API. Return the answer. Raises ``RegistryClientError``."""
        data = None if body is None else json.dumps(body).encode()
        failures = []
        for address in tuple(self._addresses):
            try:
                return self._ask_at(address, method, path, data)
            except RegistryClientError as error:
                if 0 < error.status < SERVER_ERROR or len(self._addresses) == 1:
                    raise
                failures.append(error)
                self._addresses.append(self._addresses.pop(0))
        last = failures[-1]
        raise RegistryClientError("; ".join(map(str, failures)), last.status, last.code)

    def _ask_at(self, address: _Address, method: str, path: str, data: bytes | None) -> Any:
        request = Request(address.url + path, data, dict(address.headers), method=method)  # noqa: S310 - checked before
        try:
            with urlopen(request, timeout=TIMEOUT_SECONDS) as response:  # noqa: S310
                return json.load(response)
        except HTTPError as error:
            text = error.read().decode("utf-8", "replace")
            try:
                told = json.loads(text)
                message, code = told["message"], told.get("error_code", error.code)
            except (ValueError, KeyError, TypeError):
                message, code = text[:200] or error.reason, error.code
            raise RegistryClientError(f"{method} {path}: {message}", error.code, code) from None
        except (URLError, HTTPException, OSError, ValueError) as error:
            reason = getattr(error, "reason", error)
            raise RegistryClientError(f"the schema registry {address.url} cannot be asked: {reason}") from error


def _body(text: str, kind: str, references: Sequence[Reference]) -> dict[str, Any]:
    body: dict[str, Any] = {"schema": text, "schemaType": kind}
    return body | ({"references": list(map(asdict, references))} if references else {})


def _address(url: str) -> _Address:
    parts = urlsplit(url if "://" in url else f"http://{url}")
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise ValueError(f"{url!r} is no address of a schema registry: http://HOST:PORT")
    headers = {"Accept": MEDIA_TYPE, "Content-Type": MEDIA_TYPE}
    if parts.username:
        credentials = f"{unquote(parts.username)}:{unquote(parts.password or '')}".encode()
        headers["Authorization"] = f"Basic {base64.b64encode(credentials).decode()}"
    return _Address(
        urlunsplit((parts.scheme, parts.netloc.rpartition("@")[2], parts.path.rstrip("/"), "", "")), headers
    )
