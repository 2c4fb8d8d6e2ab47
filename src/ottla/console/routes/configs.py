"""The configuration of topics, brokers and groups: describe it, preview a change, and make it."""

from typing import Any, Final

from msgspec import structs
from starlette.requests import Request

from ottla.console.backends import Backends
from ottla.console.routes.endpoint import Endpoint, Input, body
from ottla.console.routes.responses import ShownSetting
from ottla.console.routes.topics import existing_topic
from ottla.operations.changes.losses import LossPreview, preview_losses
from ottla.operations.changes.units import readable, without_units
from ottla.operations.configs import alter_config, describe_config
from ottla.services.http import HttpError, path_value


class ConfigChanges(Input, frozen=True, kw_only=True):
    """New values; null restores the default. Durations and sizes may have a unit."""

    config: dict[str, str | None]


async def describe(request: Request, backends: Backends) -> list[ShownSetting]:
    kind, name = await _resource(request, backends)
    entries = await describe_config(backends.admin, kind, name)
    return [ShownSetting(**structs.asdict(entry), readable=readable(entry.name, entry.value)) for entry in entries]


async def preview(request: Request, backends: Backends) -> LossPreview:
    changes = without_units((await body(request, ConfigChanges)).config)
    kind, name = await _resource(request, backends)
    return await preview_losses(backends.admin, kind, name, changes)


async def alter(request: Request, backends: Backends) -> Any:
    changes = without_units((await body(request, ConfigChanges)).config)
    kind, name = await _resource(request, backends)
    await alter_config(backends.admin, kind, name, changes)
    return ConfigChanges(config=changes)


async def _resource(request: Request, backends: Backends) -> tuple[str, str]:
    """Return the kind and the name of the topic, group or broker that the path names."""
    if "topic" in request.path_params:
        return "topic", (await existing_topic(request, backends.admin)).name
    if "group" in request.path_params:
        # A group can have settings before it exists.
        return "group", path_value(request, "group")
    name = path_value(request, "broker")
    if all(str(broker.node_id) != name for broker in (await backends.admin.describe_cluster()).brokers):
        raise HttpError(404, f"broker {name} does not exist or is not running")
    return "broker", name


ENDPOINTS: Final = (
    Endpoint("GET", "/api/v1/topics/{topic}/config", describe),
    Endpoint("PATCH", "/api/v1/topics/{topic}/config", alter),
    Endpoint("POST", "/api/v1/topics/{topic}/config/preview", preview),
    Endpoint("GET", "/api/v1/brokers/{broker}/config", describe),
    Endpoint("PATCH", "/api/v1/brokers/{broker}/config", alter),
    Endpoint("POST", "/api/v1/brokers/{broker}/config/preview", preview),
    Endpoint("GET", "/api/v1/groups/{group}/config", describe),
    Endpoint("PATCH", "/api/v1/groups/{group}/config", alter),
    Endpoint("POST", "/api/v1/groups/{group}/config/preview", preview),
)
