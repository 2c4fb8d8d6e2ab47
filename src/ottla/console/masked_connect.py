"""Connect's REST API with its secrets masked, whichever worker serves it (docs/design/security.md#masking-secrets).

Apache Kafka's workers return passwords in plain text, and would store a placeholder as the password. So the console
masks their responses, and puts the secrets back into a configuration that is saved. What Ottla's workers return is
masked already, so its placeholders pass through, and the worker applies the same rule.
"""

import json
from contextlib import suppress
from typing import Any, Final
from urllib.parse import quote, unquote

import msgspec

from ottla.console.rest_client import RestClient
from ottla.masking.connect_responses import masked_response, password_settings
from ottla.masking.messages import Secrets
from ottla.masking.names import HIDDEN
from ottla.masking.round_trip import PLACEHOLDER_GIVEN, restored
from ottla.masking.settings import masked_settings
from ottla.services.http import HttpError

_UNKNOWN: Final = (400, 404, 405)
"""The statuses for a connector or a plugin that does not exist, and for a route that an old worker lacks."""


class MaskedConnect:
    """Forwards the requests of one user. Its failures are ``HttpError``."""

    def __init__(self, connect: RestClient, *, read_only: bool) -> None:
        self._connect = connect
        self._read_only = read_only
        self._passwords: dict[str, list[str]] = {}
        """By connector class, the names of its settings of type PASSWORD."""

    async def forward(self, method: str, target: str, body: msgspec.Raw | None) -> Any:
        """Send a request, and return the response. ``target`` is its path and query."""
        match method, _segments(target):
            case "PUT" | "PATCH", ["connectors", name, "config"] if (given := _object(body)) is not None:
                return await self._save(method, name, given)
            case "POST", ["connectors"] if (given := _object(body)) is not None:
                config = _texts(given["config"]) if isinstance(given.get("config"), dict) else {}
                _refuse_placeholders(config, {})
                return await self._write(method, target, body, config)
            case _, ["connectors"]:
                listed = await self._connect.json(method, target, body)
                if not isinstance(listed, dict):
                    return listed
                return {name: await self._masked(name, parts) for name, parts in listed.items()}
            case _, ["connectors", _, "offsets"]:
                offsets = await self._connect.json(method, target, body)
                # An offset that can be edited is shown as it is: a page token looks like a secret.
                return _masked_by_name(offsets) if self._read_only else offsets
            case _, ["connectors", name, *_]:
                return await self._masked(name, await self._connect.json(method, target, body))
            case _:
                return await self._connect.json(method, target, body)

    async def _save(self, method: str, name: str, given: dict[str, Any]) -> Any:
        """Replace or patch a configuration, with the stored secrets in place of their placeholders."""
        config = _texts(given)
        needs_stored = method == "PATCH" or any(HIDDEN in value for value in config.values())
        stored = await self._stored(name) if needs_stored else {}
        if method == "PATCH":
            shown = masked_settings(stored, await self._declared(stored))
            config = {key: value for key, value in shown.items() if key not in given} | config
        complete = restored(config, stored)
        _refuse_placeholders(complete, stored)
        secrets = {key: complete[key] for key in given if key in config and HIDDEN in config[key]}
        return await self._write(method, _config_path(name), given | secrets, complete)

    async def _write(self, method: str, target: str, body: Any, config: dict[str, str]) -> Any:
        """Send a configuration. The response repeats it, and a refusal may quote it."""
        declared = await self._declared(config)
        try:
            return masked_response(await self._connect.json(method, target, body), config, declared)
        except HttpError as error:
            raise HttpError(error.status, Secrets(config, declared).mask(error.message)) from None

    async def _masked(self, name: str, response: Any) -> Any:
        """Mask a response about a connector, whose configuration is fetched unless the response has it."""
        match response:
            case {"info": {"config": dict(config)}} | {"config": dict(config)}:
                pass
            case {"connector.class": _, "name": _}:
                config = response
            case _:
                config = await self._stored(name) if _has_field(response, ("trace", "config", "task.class")) else {}
        return masked_response(response, config, await self._declared(config))

    async def _stored(self, name: str) -> dict[str, str]:
        return _texts(await self._get(_config_path(name)) or {})

    async def _declared(self, config: dict[str, Any]) -> list[str]:
        """Return the settings of a configuration's class that have the type PASSWORD."""
        plugin = config.get("connector.class")
        if not plugin:
            return []
        if plugin not in self._passwords:
            listed = await self._get(f"/connector-plugins/{quote(plugin, safe='')}/config")
            if listed is None:
                return []  # Not kept: the plugin may be installed later, and any text can be given as a class.
            self._passwords[plugin] = password_settings(listed)
        return self._passwords[plugin]

    async def _get(self, path: str) -> Any:
        """Return a resource, or None if the worker does not know it."""
        try:
            return await self._connect.json("GET", path)
        except HttpError as error:
            if error.status not in _UNKNOWN:
                raise
            return None


def _segments(target: str) -> list[str]:
    """Return the segments of a path as Jetty and Jersey see them, without matrix parameters."""
    segments = (unquote(segment.partition(";")[0]) for segment in target.partition("?")[0].split("/"))
    return [segment for segment in segments if segment not in ("", ".")]


def _config_path(name: str) -> str:
    return f"/connectors/{quote(name, safe='')}/config"


def _object(body: msgspec.Raw | None) -> dict[str, Any] | None:
    """Return a JSON object. Any other body is for the worker to refuse."""
    with suppress(msgspec.DecodeError):
        return None if body is None else msgspec.json.decode(body, type=dict[str, Any])
    return None


def _texts(config: dict[str, Any]) -> dict[str, str]:
    """Return a configuration as a worker stores it. A null deletes a setting."""
    given = {key: value for key, value in config.items() if value is not None}
    return {key: value if isinstance(value, str) else json.dumps(value) for key, value in given.items()}


def _refuse_placeholders(config: dict[str, str], stored: dict[str, str]) -> None:
    """Raise ``HttpError`` for a placeholder, unless the worker itself has returned it."""
    for key, value in config.items():
        if HIDDEN in value and value != stored.get(key):
            raise HttpError(400, f"{key}: {PLACEHOLDER_GIVEN}")


def _has_field(value: Any, names: tuple[str, ...]) -> bool:
    if isinstance(value, dict):
        return any(name in names or _has_field(item, names) for name, item in value.items())
    return isinstance(value, list) and any(_has_field(item, names) for item in value)


def _masked_by_name(value: Any) -> Any:
    if isinstance(value, list):
        return [_masked_by_name(item) for item in value]
    if not isinstance(value, dict):
        return value
    texts = masked_settings({key: item for key, item in value.items() if isinstance(item, str)})
    return {key: texts[key] if key in texts else _masked_by_name(item) for key, item in value.items()}
