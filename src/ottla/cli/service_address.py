"""The address of an HTTP service that a command talks to, and the errors of a request that gets no response."""

import click
from msgspec import Struct

from ottla.cli.errors.messages import UNREACHABLE
from ottla.cli.errors.tls import fix_of_tls
from ottla.cli.options import Failure
from ottla.runtime.http_client import Endpoint, TransportError, parse_endpoint


class ServiceUnreachable(Failure):
    """Nothing listens at the address."""

    exit_code = UNREACHABLE


class ServiceAddress(Struct, frozen=True, kw_only=True):
    """How messages refer to a service: its name with an article, the option for its URL, and how to start it."""

    name: str
    option: str
    start_commands: str

    def parse(self, url: str) -> Endpoint:
        """Parse the value of the option, which may hold a user name and a password. Raises ``BadParameter``."""
        try:
            return parse_endpoint(url)
        except ValueError as error:
            raise click.BadParameter(str(error), param_hint=self.option) from None

    def failure(self, url: str, error: TransportError) -> Failure:
        """Return the error that the command reports."""
        if (fix := fix_of_tls(str(error))) is not None:
            return Failure(f"no TLS connection to {self.name} at {url}: {error}", fix)
        if error.sent:
            return Failure(f"{url} did not respond like {self.name}: {error}")
        return ServiceUnreachable(
            f"cannot reach {self.name} at {url}: {error}",
            f"start one with {self.start_commands}, or pass {self.option} URL.",
        )
