"""Each handler's note says which versions of its API are served, and the broker advertises exactly those.

The advertised versions come from the generated table ``wire/api_table``. When the messages are generated from a newer
Apache Kafka, these tests fail until the handler's note says what the new version does.

Covers: broker/handlers/table, broker/handlers/controller_table, the notes of all modules in broker/handlers.
"""

import pkgutil
import re
from importlib import import_module
from typing import Any, cast

import pytest

from ottla.broker import handlers
from ottla.broker.authorization.guard import load_rule
from ottla.broker.handlers.controller_table import ControllerParts, controller_routes
from ottla.broker.handlers.table import Parts, Routes, routes_of
from ottla.broker.kraft.quorum_handlers import quorum_handlers
from ottla.broker.server.dispatch import OPEN
from ottla.wire.apis import API_SPECS, ApiKey

FIRST_LINE = re.compile(r"\w+ \((?P<key>\d+)\), versions? (?P<lowest>\d+)(?:-(?P<highest>\d+))?[:;,]")
# Only the construction of a handler, at its first request, reads the parts.
ROUTES = routes_of(cast(Parts, None))
CONTROLLER_ROUTES = controller_routes(
    ControllerParts(
        config=cast(Any, None),
        cluster_id="",
        driver=cast(Any, None),
        quorum_handlers=quorum_handlers(cast(Any, None), ""),
    )
)
MODULES = sorted(
    {module.name for module in pkgutil.iter_modules(handlers.__path__)} - {"table", "controller_table", "shared_table"}
)


def served_by_note(module: str) -> tuple[int, int, int]:
    """Return API key, lowest and highest version, as the first line of the handler's note has them."""
    note = import_module(f"{handlers.__name__}.{module}").__doc__ or ""
    found = FIRST_LINE.match(note)
    assert found, f'the note of handlers/{module}.py has to begin like "Fetch (1), versions 4-18: ..."'
    lowest = int(found["lowest"])
    return int(found["key"]), lowest, int(found["highest"] or lowest)


@pytest.mark.parametrize("module", MODULES)
def test_the_note_of_a_handler_names_the_versions_that_are_served(module: str) -> None:
    key, lowest, highest = served_by_note(module)
    spec = API_SPECS[key]
    assert (lowest, highest) == (spec.lowest, spec.latest_stable), (
        f"{ApiKey(key).name} is served in versions {spec.lowest}-{spec.latest_stable}, the note of "
        f"handlers/{module}.py says {lowest}-{highest}: check each new version, and write into the note what it does"
    )


def test_each_served_api_has_a_note() -> None:
    assert {served_by_note(module)[0] for module in MODULES} == {*ROUTES, *CONTROLLER_ROUTES}
    assert all("broker" in API_SPECS[key].listeners for key in ROUTES)
    assert all("controller" in API_SPECS[key].listeners for key in CONTROLLER_ROUTES)


def test_the_clients_listener_serves_the_versions_of_the_table() -> None:
    assert {key: (route.min_version, route.max_version) for key, route in ROUTES.items()} == {
        key: (API_SPECS[key].lowest, API_SPECS[key].latest_stable) for key in ROUTES
    }


@pytest.mark.parametrize("routes", [ROUTES, CONTROLLER_ROUTES], ids=["broker", "controller"])
def test_each_route_declares_its_authorization_rule(routes: Routes) -> None:
    assert [route.api_key.name for route in routes.values() if route.rule is None] == []
    assert all(callable(load_rule(route.rule)) for route in routes.values() if route.rule and route.rule != OPEN)
