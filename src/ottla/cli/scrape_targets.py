"""The targets of `ottla generate prometheus-config`, with the TLS settings and the login of each.

Options apply to all targets. The client's settings apply only to the cluster's own services (``service_login``).
A password is never returned, only the name of a file that holds it.
"""

import os
from collections.abc import Mapping
from pathlib import Path

import click
from msgspec import Struct

from ottla.cli.output.printing import say
from ottla.cli.service_login import ServiceLogin, service_login
from ottla.config.local_security import PASSWORD_FILE
from ottla.monitoring.prometheus import ScrapeAccess
from ottla.security.local_users import ADMIN


class AccessOptions(Struct, frozen=True, kw_only=True):
    """The options of the command."""

    ca_file: str | None
    user: str | None
    password_file: str | None


def group_by_access(
    targets: Mapping[str, str | None], options: AccessOptions, config: Mapping[str, str]
) -> dict[ScrapeAccess, list[str]]:
    """Return the addresses by their access. ``targets`` has the scheme of each address, if one was given."""
    if options.user is not None and options.password_file is None:
        raise click.UsageError("--user needs --password-file")
    groups: dict[ScrapeAccess, list[str]] = {}
    for address, scheme in targets.items():
        groups.setdefault(_access(address, scheme, options, config), []).append(address)
    if options.ca_file is not None and all(access.scheme == "http" for access in groups):
        raise click.UsageError("--ca-file has no effect, because every target begins with http://")
    if options.password_file is not None and all(access.user is None for access in groups):
        raise click.UsageError("--password-file needs --user, or a profile with the user of these targets")
    for path in (options.ca_file, options.password_file):
        if path is not None and not os.path.exists(path):
            say(f"warning: {path} does not exist on this machine")
    if options.password_file is None and any(access.user == ADMIN for access in groups):
        say(f"note: Prometheus logs in as the super user {ADMIN}; --user and --password-file choose another user")
    return groups


def _access(address: str, scheme: str | None, options: AccessOptions, config: Mapping[str, str]) -> ScrapeAccess:
    login = service_login(f"https://{address}", config)
    scheme = scheme or ("https" if options.ca_file or login.tls else "http")
    if scheme == "http":
        # Where the services use TLS, this is the metrics listener of a node, which does not know the cluster's users.
        login = ServiceLogin() if login.tls else service_login(f"http://{address}", config)
    ca_file = None if scheme == "http" else options.ca_file or _ca_file(login)
    user, password_file = options.user, options.password_file
    if user is None and login.sasl is not None:
        user = getattr(login.sasl, "username", None)
        password_file = password_file or _password_file(login)
        if user is None or password_file is None:
            raise click.UsageError(f"{address} needs a login: pass --user, and --password-file with its password")
    return ScrapeAccess(
        scheme=scheme,
        ca_file=ca_file and os.path.abspath(ca_file),
        user=user,
        password_file=os.path.abspath(password_file) if user and password_file else None,
    )


def _ca_file(login: ServiceLogin) -> str | None:
    """Return the client's file of CA certificates; None if it trusts those of the system."""
    if login.tls is None or not (login.tls.ca_file or login.tls.ca_data):
        return None
    if b"-----BEGIN CERTIFICATE-----" not in _content(login.tls.ca_file):
        raise click.UsageError("Prometheus cannot read the client's trust store: pass --ca-file with a PEM file")
    return login.tls.ca_file


def _password_file(login: ServiceLogin) -> str | None:
    """Return the file that `ottla start --secure` writes beside its CA certificate, if it has the client's password."""
    password = getattr(login.sasl, "password", None)
    if password is None or login.tls is None or login.tls.ca_file is None:
        return None
    path = str(Path(login.tls.ca_file).with_name(PASSWORD_FILE))
    return path if _content(path).strip() == password.encode() else None


def _content(path: str | None) -> bytes:
    try:
        return Path(path).read_bytes() if path else b""
    except OSError:
        return b""
