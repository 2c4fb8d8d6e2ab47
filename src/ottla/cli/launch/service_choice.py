"""Whether `ottla start` runs services beside the broker. A start without services imports none of their modules."""

from typing import TYPE_CHECKING, Final, NamedTuple

import click

from ottla.cli.launch.start_settings import DEFAULT_PORT
from ottla.cli.output.printing import say

if TYPE_CHECKING:
    from ottla.cli.launch.embedded_services import ServicesPlan
    from ottla.config.broker import BrokerConfig

SERVICE_SETTINGS: Final = ("ottla.services.", "ottla.connect.", "ottla.rest.", "ksql.", "connect.")
OFF_ON_OTHER_PORTS: Final = f"services are off on ports other than {DEFAULT_PORT} unless --services is given"
OFF_FOR_DESCRIBED_NODES: Final = "services are off if variables describe the node, unless OTTLA_SERVICES is set"
"""Such a compose file may have its own Connect or ksqlDB, whose work the services here would run a second time."""


class ServiceChoice(NamedTuple):
    """``names`` is the value of ``--services``, None if it is not given."""

    names: str | None
    is_in_container: bool = False
    is_node_described: bool = False

    def has_usual_ports(self, config: "BrokerConfig") -> bool:
        """Return True if the services take their usual ports. In a container no other broker competes for them."""
        port = config.broker_listeners[0].port
        return port == DEFAULT_PORT or (self.is_in_container and port != 0)

    def explain_off(self, config: "BrokerConfig") -> str | None:
        """Return why no service runs although ``--services`` does not say so, or None."""
        if self.names is not None:
            return None
        if self.is_node_described:
            return OFF_FOR_DESCRIBED_NODES
        return None if self.has_usual_ports(config) else OFF_ON_OTHER_PORTS

    def plan(self, config: "BrokerConfig") -> "ServicesPlan | None":
        """Return the services to serve beside the broker, None if there are none."""
        reason = self.explain_off(config)
        if reason is not None:
            _warn_without_services(config, reason)
            return None
        from ottla.cli.launch.embedded_services import chosen_services, plan_services
        from ottla.services.security.settings import NoServiceUser

        try:
            ports = chosen_services(self.names, usual_port=self.has_usual_ports(config))
        except ValueError as error:
            raise click.BadParameter(str(error), param_hint="--services") from None
        try:
            return plan_services(ports, config) if ports else None
        except NoServiceUser as error:
            if self.names is not None:
                raise click.UsageError(f"--services: {error}") from None
            say(f"note: the services are off: {error}")
            return None
        except ValueError as error:
            raise click.UsageError(str(error)) from None

    def say_if_off(self, config: "BrokerConfig") -> None:
        reason = self.explain_off(config)
        if reason is not None:
            example = "OTTLA_SERVICES=all" if self.is_node_described else "--services all"
            say(f"note: {reason}, for example `{example}`")


def _warn_without_services(config: "BrokerConfig", reason: str) -> None:
    from ottla.runtime.logging import get_logger

    for name in config.properties:
        if name.startswith(SERVICE_SETTINGS):
            get_logger(__name__).warning("setting without effect", key=name, reason=reason)
