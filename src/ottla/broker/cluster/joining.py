"""The part of the start that all nodes of a cluster share, whatever their roles."""

from collections.abc import Callable
from functools import partial

from ottla.broker.cluster.balancer_switch import BalancerSwitch
from ottla.broker.cluster.crash_detector import detecting_crashes
from ottla.broker.cluster.departure import refuse_if_departed
from ottla.broker.handlers.controller_table import ControllerParts, controller_routes
from ottla.broker.kraft.bootstrap import make_voters_changeable
from ottla.broker.kraft.quorum_handlers import quorum_handlers
from ottla.broker.kraft.raft_driver import RaftDriver
from ottla.broker.server.authorization import Authorization
from ottla.broker.server.listeners import Listeners
from ottla.config.broker import BrokerConfig
from ottla.runtime.clock import Clock
from ottla.runtime.supervisor import Supervisor
from ottla.storage.log_store import LogStore


async def join_quorum(
    *,
    config: BrokerConfig,
    cluster_id: str,
    driver: RaftDriver,
    listeners: Listeners,
    authorization: Authorization,
    clock: Clock,
    supervisor: Supervisor,
    broker: tuple[LogStore, Callable[[], int]] | None = None,
) -> None:
    """Serve the other voters, and wait until this node has the metadata of the cluster.

    ``broker`` has the logs of a node with that role, and the function that returns its broker epoch.
    """
    parts = ControllerParts(
        config=config, cluster_id=cluster_id, driver=driver, quorum_handlers=quorum_handlers(driver, cluster_id)
    )
    observed = partial(
        detecting_crashes, config=config, driver=driver, listeners=listeners, clock=clock, supervisor=supervisor
    )
    routes = controller_routes(parts, lambda plain: authorization.protect(observed(plain)))
    listeners.open_controllers(routes, clock)
    await driver.wait_caught_up()
    refuse_if_departed(driver)
    authorization.set_loaded()
    await make_voters_changeable(config, driver)
    switch = BalancerSwitch(
        config=config, driver=driver, listeners=listeners, clock=clock, supervisor=supervisor, broker=broker
    )
    driver.loader.add_listener(switch.on_image)
