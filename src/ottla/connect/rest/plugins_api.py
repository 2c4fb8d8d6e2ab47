"""The part of Connect's REST API that lists plugins, validates configurations and checks the systems that they name."""

from typing import Any, Final

from starlette.requests import Request
from starlette.responses import Response

from ottla.connect.config.connector_config import ConnectorPlugin, definition_of, problems
from ottla.connect.config.converter_settings import with_registry_url
from ottla.connect.config.worker_settings import WorkerSettings
from ottla.connect.connectors import CONNECTORS
from ottla.connect.converters import CONVERTERS
from ottla.connect.plugins import Plugin, Plugins
from ottla.connect.rest.access import Access
from ottla.connect.rest.config_infos import config_infos, key_infos
from ottla.connect.rest.herder import Herder
from ottla.connect.runtime.config_store import texts
from ottla.connect.runtime.preflight import preflight
from ottla.connect.tasks.messages import PreflightReport
from ottla.connect.transforms import PREDICATES, TRANSFORMS
from ottla.masking.round_trip import restored
from ottla.runtime.logging import get_logger
from ottla.services.http import HttpError, json_response, path_value, read_json
from ottla.services.pool.errors import JobUnavailableError, RemoteError
from ottla.services.security.routes import caller_of

log = get_logger(__name__)

OTHER_PLUGINS: Final[dict[str, Plugins[Any]]] = {
    "converter": CONVERTERS,
    "transformation": TRANSFORMS,
    "predicate": PREDICATES,
}
"""By their type in the API."""


class PluginsApi:
    """The routes below ``/connector-plugins``."""

    def __init__(self, connect: Herder, access: Access) -> None:
        self._connect = connect
        self._access = access

    async def every(self, request: Request) -> Response:
        listed = []
        for plugin in CONNECTORS:
            try:
                listed.append(_described(plugin, plugin.load().kind))
            except ValueError as error:
                log.warning("a connector plugin is not usable", reason=error)
        if request.query_params.get("connectorsOnly", "true").lower() == "false":
            listed += [_described(plugin, kind) for kind, plugins in OTHER_PLUGINS.items() for plugin in plugins]
        return json_response(listed)

    async def settings(self, request: Request) -> Response:
        name = path_value(request, "plugin")
        if (connector := CONNECTORS.find(name)) is not None:
            return json_response(key_infos(definition_of(connector)))
        for plugins in OTHER_PLUGINS.values():
            if (plugin := plugins.find(name)) is not None:
                return json_response(key_infos(plugin.load().settings))
        raise HttpError(404, f"Unknown plugin {name}.")

    async def validate(self, request: Request) -> Response:
        plugin, config = await _read_config(request)
        settings = await self._settings_for(request, config.get("name", ""))
        completed = with_registry_url(self._with_secrets(config), settings.registry_url)
        errors = problems({"name": ""} | completed, settings.restrictions)
        return json_response(config_infos(plugin, config, errors, settings.restrictions.team))

    async def check(self, request: Request) -> Response:
        """Check the other system of a connector. Kafka Connect does not have this route."""
        connect = self._connect
        plugin, config = await _read_config(request)
        settings = await self._settings_for(request, config.get("name", plugin.simple_name))
        config = {"name": plugin.simple_name} | with_registry_url(self._with_secrets(config), settings.registry_url)
        connect.configs.validate(config)
        if not hasattr(plugin.load(), "preflight"):
            return json_response(PreflightReport(checked=False))
        try:
            report = await preflight(connect.pool, settings, config, connect.offsets.every(config["name"]))
        except (RemoteError, JobUnavailableError) as error:
            raise HttpError(503, f"the check could not be run: {error}") from None
        return json_response(report)

    async def _settings_for(self, request: Request, name: str) -> WorkerSettings:
        """Return the settings with which a connector would run. Raises ``HttpError`` unless the caller manages it."""
        await self._access.require_manager(caller_of(request), name)
        return self._connect.settings.of_team(self._connect.configs.team_of(name))

    def _with_secrets(self, config: dict[str, str]) -> dict[str, str]:
        return restored(config, self._connect.configs.connectors.get(config.get("name", ""), {}))


async def _read_config(request: Request) -> tuple[ConnectorPlugin, dict[str, str]]:
    """Return the plugin in the URL and the configuration in the body. Raises ``HttpError``."""
    name = path_value(request, "plugin")
    if CONNECTORS.find(name) is None:
        raise HttpError(404, f"Unknown plugin {name}.")
    try:
        config = texts(await read_json(request))
    except ValueError as error:
        raise HttpError(400, str(error)) from None
    # A simple name in the URL may stand for several classes.
    plugin = CONNECTORS.find(config.setdefault("connector.class", name))
    if plugin is None or (plugin is not CONNECTORS.find(name) and plugin.simple_name != name):
        raise HttpError(400, f"connector.class does not match {name} in the URL")
    return plugin, config


def _described(plugin: Plugin[Any], kind: str) -> dict[str, str]:
    return {"class": plugin.class_name, "type": kind, "version": plugin.version}
