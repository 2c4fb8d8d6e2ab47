"""Each handler's note says which versions of its API are served, and the broker advertises exactly those.

The advertised versions come from the generated table ``wire/api_table``. When the messages are generated from a newer
Apache Kafka, these tests fail until the handler's note says what the new version does.

Covers: broker/handlers/table, broker/handlers/controller_table, the notes of all modules in broker/handlers.
"""

import pkgutil
import re
from collections.abc import Container
from importlib import import_module

import pytest

from harness.differential.authorization import CONTROLLER_PROBES, PROBES
from harness.routes import ALL_BROKER_ROUTES, BROKER_ROUTES, CONTROLLER_ROUTES
from ottla.broker import handlers
from ottla.broker.authorization.guard import load_rule
from ottla.broker.handlers.table import Routes
from ottla.broker.server.dispatch import OPEN
from ottla.wire.apis import API_SPECS, ApiKey

FIRST_LINE = re.compile(r"\w+ \((?P<key>\d+)\), versions? (?P<lowest>\d+)(?:-(?P<highest>\d+))?[:;,]")
MODULES = sorted(module.name for module in pkgutil.iter_modules(handlers.__path__) if not module.name.endswith("table"))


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
    assert {served_by_note(module)[0] for module in MODULES} == {*ALL_BROKER_ROUTES, *CONTROLLER_ROUTES}
    assert all("broker" in API_SPECS[key].listeners for key in ALL_BROKER_ROUTES)
    assert all("controller" in API_SPECS[key].listeners for key in CONTROLLER_ROUTES)


def test_the_clients_listener_serves_the_versions_of_the_table() -> None:
    assert {key: (route.min_version, route.max_version) for key, route in ALL_BROKER_ROUTES.items()} == {
        key: (API_SPECS[key].lowest, API_SPECS[key].latest_stable) for key in ALL_BROKER_ROUTES
    }


@pytest.mark.parametrize("routes", [ALL_BROKER_ROUTES, CONTROLLER_ROUTES], ids=["broker", "controller"])
def test_each_route_declares_its_authorization_rule(routes: Routes) -> None:
    assert [route.api_key.name for route in routes.values() if route.rule is None] == []
    assert all(callable(load_rule(route.rule)) for route in routes.values() if route.rule and route.rule != OPEN)


@pytest.mark.parametrize(
    ("routes", "probes"),
    [(BROKER_ROUTES, PROBES), (CONTROLLER_ROUTES, CONTROLLER_PROBES)],
    ids=["broker", "controller"],
)
def test_the_authorization_of_each_route_is_compared_with_apache_kafka(routes: Routes, probes: Container[int]) -> None:
    missing = [route.api_key.name for key, route in routes.items() if key not in probes]
    assert missing == [], "add a request to tests/harness/differential/authorization.py"
