"""What `ottla schema` asks a registry, and the answers as rows."""

import json
import re
from collections.abc import Mapping, Sequence
from pathlib import PurePath
from typing import Any, Final
from urllib.parse import quote

import click

from ottla.cli.options import Failure
from ottla.cli.output.rows import SchemaCheck, SchemaDescription, SchemaReference, SchemaRow, SchemaSetting
from ottla.formats.json_text import without_comments
from ottla.formats.registry_client import RegisteredSchema, RegistryClient, RegistryClientError
from ottla.formats.schema_files import decode_schema

PAGE: Final = 1000
"""As many schemas as Confluent's registry returns at once."""
AVRO_NAMED: Final = frozenset(("record", "enum", "fixed"))
REFERENCE: Final = re.compile(r"(?P<name>[^=]+)=(?P<subject>.+?)(?::(?P<version>\d+))?")
FIXES: Final[Mapping[int, str]] = {
    40401: "`ottla schema list` lists the subjects; --deleted includes soft-deleted ones.",
    40402: "`ottla schema list --all` shows the versions.",
    40403: "`ottla schema list --all` shows the ids.",
    42205: "`ottla schema mode` shows the current mode.",
    42206: "first delete the schemas that reference this one.",
}
NOT_SET: Final = (40401, 40408, 40409)
"""The error codes for a subject without a configuration or a mode of its own."""
CREDENTIALS_FIX: Final = "set basic.auth.user.info=USER:PASSWORD or bearer.auth.token in the profile, or with -X."


class RegistryFailure(Failure):
    """The registry refused."""


class NoRegistry(Failure):
    """No registry answers at the address."""

    exit_code = 3


class Registry:
    """One registry."""

    def __init__(self, client: RegistryClient) -> None:
        self._client = client

    def subjects(self) -> list[str]:
        """Return the names of all subjects."""
        return list(self._ask("GET", "/subjects"))

    def contexts(self) -> list[str]:
        """Return the contexts other than the default one, as their settings are addressed: ``:.name:``."""
        try:
            return [f":{name}:" for name in self._client.ask("GET", "/contexts") if name != "."]
        except RegistryClientError as error:
            if error.status != 404:  # Not every registry has contexts.
                raise failure_of(error) from None
            return []

    def schemas(self, *, latest_only: bool, deleted: bool) -> list[SchemaRow]:
        """Return the schemas of all subjects, in the order of their names."""
        return list(map(_row, self.documents(latest_only=latest_only, deleted=deleted)))

    def documents(self, *, latest_only: bool, deleted: bool) -> list[dict[str, Any]]:
        """Return the same schemas as the registry describes them, with their texts."""
        found: dict[tuple[str, int], dict[str, Any]] = {}
        while True:
            chosen = f"latestOnly={_flag(latest_only)}&deleted={_flag(deleted)}&offset={len(found)}&limit={PAGE}"
            page = self._ask("GET", f"/schemas?{chosen}")
            known = len(found)
            found |= {(schema["subject"], schema["version"]): schema for schema in page}
            if len(page) < PAGE or len(found) == known:
                return [found[key] for key in sorted(found)]

    def versions(self, subject: str, version: str | None, *, deleted: bool) -> list[SchemaRow]:
        """Return all versions of a subject, or one."""
        path = f"/subjects/{_part(subject)}/versions"
        numbers = [version] if version is not None else self._ask("GET", f"{path}?deleted={_flag(deleted)}")
        return [_row(self._ask("GET", f"{path}/{_part(str(stored))}?deleted={_flag(deleted)}")) for stored in numbers]

    def version(self, subject: str, version: str) -> SchemaDescription:
        """Return a schema by its version; a deleted one, too, unless it is the latest."""
        deleted = _flag(version.isdecimal())
        return _described(self._ask("GET", f"/subjects/{_part(subject)}/versions/{_part(version)}?deleted={deleted}"))

    def latest(self, subject: str) -> RegisteredSchema:
        """Return the newest schema of a subject, with the texts of its references."""
        try:
            return self._client.latest(subject)
        except RegistryClientError as error:
            raise failure_of(error) from None

    def by_id(self, number: int) -> SchemaDescription:
        """Return a schema by its id."""
        return _described({**self._ask("GET", f"/schemas/ids/{number}"), "id": number})

    def register(self, subject: str, body: Mapping[str, Any], *, normalize: bool) -> SchemaRow:
        """Register a schema. Return where it is."""
        path = f"/subjects/{_part(subject)}"
        answer = self._ask("POST", f"{path}/versions?normalize={_flag(normalize)}", body)
        if "version" not in answer:
            # Registries before 7.9 return the id only.
            answer = self._ask("POST", f"{path}?normalize={_flag(normalize)}", body)
        return _row({"subject": subject, **answer})

    def find(self, subject: str, body: Mapping[str, Any]) -> int | None:
        """Return the version that has a schema, or else one that has the same normal form."""
        for normalize in (False, True):
            try:
                return int(
                    self._client.ask("POST", f"/subjects/{_part(subject)}?normalize={_flag(normalize)}", body)[
                        "version"
                    ]
                )
            except RegistryClientError as error:
                if not error.missing:
                    raise failure_of(error) from None
        return None

    def check(self, subject: str, body: Mapping[str, Any], version: str | None, *, normalize: bool) -> SchemaCheck:
        """Compare a schema with one version, or with all that registering compares it with."""
        path = f"/compatibility/subjects/{_part(subject)}/versions" + ("" if version is None else f"/{_part(version)}")
        answer = self._ask("POST", f"{path}?verbose=true&normalize={_flag(normalize)}", body)
        return SchemaCheck(compatible=answer["is_compatible"], messages=answer.get("messages") or [])

    def delete(self, subject: str, rows: Sequence[SchemaRow] | None, *, permanent: bool) -> None:
        """Delete a subject, or some of its versions. A hard delete needs a soft delete first."""
        path = f"/subjects/{_part(subject)}"
        if rows is not None:
            for row in rows:
                if not row.deleted:
                    self._ask("DELETE", f"{path}/versions/{row.version}")
                if permanent:
                    self._ask("DELETE", f"{path}/versions/{row.version}?permanent=true")
            return
        if not permanent or subject in self.subjects():
            self._ask("DELETE", path)
        if permanent:
            self._ask("DELETE", f"{path}?permanent=true")

    def setting(self, name: str, subject: str | None) -> SchemaSetting:
        """Return the compatibility level (``config``) or the ``mode``, of a subject or of all."""
        key, path = ("compatibilityLevel" if name == "config" else "mode"), _scope(name, subject)
        try:
            return SchemaSetting(subject=subject, value=self._client.ask("GET", path)[key], inherited=False)
        except (RegistryClientError, KeyError) as error:
            if subject is None or getattr(error, "code", 0) not in (0, *NOT_SET):
                raise failure_of(error) from None
        found = self._ask("GET", f"{path}?defaultToGlobal=true")
        return SchemaSetting(subject=subject, value=found[key], inherited=True)

    def own_settings(self, subject: str | None) -> dict[str, Any]:
        """Return the configuration and the ``mode`` of a subject, a context or the registry, without inherited ones."""
        settings: dict[str, Any] = {}
        for name in ("config", "mode"):
            try:
                settings |= self._client.ask("GET", _scope(name, subject))
            except RegistryClientError as error:
                if subject is None or error.code not in NOT_SET:
                    raise failure_of(error) from None
        if "compatibilityLevel" in settings:
            settings["compatibility"] = settings.pop("compatibilityLevel")
        return settings

    def put_setting(self, name: str, subject: str | None, value: str) -> None:
        """Set what ``setting`` returns."""
        self._ask("PUT", _scope(name, subject), {"compatibility" if name == "config" else "mode": value})

    def delete_setting(self, name: str, subject: str | None) -> None:
        """Remove what ``put_setting`` has set. The rest of a configuration stays, such as default rules."""
        path = _scope(name, subject)
        if name == "config" and self._ask("GET", path).keys() - {"compatibilityLevel"}:
            self._ask("PUT", path, {"compatibility": None})
        else:
            self._ask("DELETE", path)

    def _ask(self, method: str, path: str, body: Any = None) -> Any:
        try:
            return self._client.ask(method, path, body)
        except RegistryClientError as error:
            raise failure_of(error) from None


def schema_body(name: str, data: bytes, kind: str | None, references: Sequence[str]) -> dict[str, Any]:
    """Return the schema in a file as the registry is sent it. Raises ``click.ClickException``."""
    try:
        text = decode_schema(data, name)
    except ValueError as error:
        raise Failure(str(error)) from None
    body: dict[str, Any] = {"schema": text, "schemaType": (kind or type_of(name, text)).upper()}
    if references:
        body["references"] = [_reference(reference) for reference in references]
    return body


def type_of(name: str, text: str) -> str:
    """Return the type of a schema, by the name of its file and by its content."""
    suffix = PurePath(name).suffix.lower()
    if suffix in (".avsc", ".proto"):
        return "AVRO" if suffix == ".avsc" else "PROTOBUF"
    try:
        schema = json.loads(without_comments(text))
    except ValueError:
        return "PROTOBUF" if re.search(r"^\s*(syntax|message|package|import|enum)\b", text, re.MULTILINE) else "AVRO"
    if isinstance(schema, dict):
        named = schema.get("type")
        is_named = isinstance(named, str) and named.lower() in AVRO_NAMED
        # A record whose type is missing would be a JSON Schema that accepts everything.
        has_fields = named != "object" and isinstance(schema.get("fields"), list)
        return "AVRO" if is_named or has_fields else "JSON"
    return "JSON" if isinstance(schema, bool) else "AVRO"


def readable(schema: str) -> str:
    """Return a schema with indentation, if it is JSON, and with a line end."""
    try:
        return json.dumps(json.loads(schema), indent=2, ensure_ascii=False) + "\n"
    except ValueError:
        return schema.rstrip("\n") + "\n"


def _reference(text: str) -> dict[str, Any]:
    found = REFERENCE.fullmatch(text)
    if found is None:
        raise click.UsageError(f"--reference {text!r} is not of the form NAME=SUBJECT[:VERSION]")
    return {"name": found["name"], "subject": found["subject"], "version": int(found["version"] or -1)}


def _scope(name: str, subject: str | None) -> str:
    return f"/{name}" if subject is None else f"/{name}/{_part(subject)}"


def _part(text: str) -> str:
    return quote(text, safe="")


def _flag(value: object) -> str:
    return "true" if value else "false"


def _row(answer: Mapping[str, Any]) -> SchemaRow:
    return SchemaRow(
        subject=answer["subject"],
        version=answer["version"],
        id=answer["id"],
        type=answer.get("schemaType") or "AVRO",
        deleted=bool(answer.get("deleted")),
    )


def _described(answer: Mapping[str, Any]) -> SchemaDescription:
    references = answer.get("references") or ()
    return SchemaDescription(
        subject=answer.get("subject"),
        version=answer.get("version"),
        id=answer["id"],
        type=answer.get("schemaType") or "AVRO",
        references=[
            SchemaReference(**{key: reference[key] for key in ("name", "subject", "version")})
            for reference in references
        ],
        schema=answer["schema"],
        deleted=bool(answer.get("deleted")),
    )


def failure_of(error: Exception) -> Failure:
    """Return how a command ends when the registry refuses, or does not answer."""
    if not isinstance(error, RegistryClientError):
        return RegistryFailure(f"the registry's response lacks {error}")
    if error.status:
        fix = CREDENTIALS_FIX if error.status == 401 else FIXES.get(error.code)
        return RegistryFailure(str(error).partition(": ")[2] or str(error), fix)
    if error.fatal:
        return RegistryFailure(str(error))
    return NoRegistry(str(error), "start one with `ottla registry start`, or pass --registry URL.")
