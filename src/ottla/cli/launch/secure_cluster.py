"""`ottla start --secure`: certificates and an administrator in the data directory, and a client profile for them.

The files are not in a directory of their own, because Apache Kafka refuses a log directory that contains one.
"""

import json
import os
import re
import secrets
from collections.abc import Mapping
from datetime import UTC, datetime
from itertools import count
from pathlib import Path
from stat import S_IMODE
from typing import Final

import click
from msgspec.structs import replace

from ottla.cli import profiles
from ottla.cli.connection import OWN_ADDRESSES_ONLY
from ottla.cli.launch.embedded_services import SERVICES_HOST, SSO_PREFIX
from ottla.cli.launch.node_directories import node_directory
from ottla.cli.launch.start_settings import SECURE, SECURE_LISTENERS, SECURED_MARK
from ottla.cli.output.printing import say
from ottla.cli.service_login import URL_KEYS
from ottla.config.addresses import LOCAL_ADDRESSES
from ottla.config.broker import BrokerConfig
from ottla.config.local_security import PASSWORD_FILE, PLAIN_LOGIN, client_settings, node_settings, token_settings
from ottla.config.sources import Settings
from ottla.runtime.private_files import private_mode, write_private
from ottla.security.local_users import ADMIN

try:
    from ottla.runtime.tls.authority import CA_FILE, ensure_certificates, store_settings
except ImportError as missing:
    raise click.UsageError(f"{SECURE}: {missing}") from None

PROPERTIES_FILE: Final = "admin.properties"
PROFILE: Final = "secure"
_PASSWORD: Final = re.compile(r"[!#-\[\]-~]+")
"""Printable ASCII that needs no quoting in a JAAS entry."""
_DIRECTORY_KEYS: Final = ("log.dirs", "log.dir", "metadata.log.dir")


class SecureCluster:
    """The credentials of one start. Methods are blocking, and raise ``click.UsageError`` for a damaged file."""

    def __init__(self, settings: Settings, *, ephemeral: bool) -> None:
        """Read the administrator's password, or choose one. Nothing is written before ``prepare``."""
        directories = {key: value for key, value in settings.values.items() if key in _DIRECTORY_KEYS}
        self._directory = Path(os.path.abspath(BrokerConfig.parse(directories, settings.origins).log_dirs[0]))
        self._ephemeral = ephemeral
        self._password = _read_password(self._directory / PASSWORD_FILE) or secrets.token_hex(16)
        self._ca_file = str(self._directory / CA_FILE)
        self._profile: str | None = None
        # The nodes' password is never stored: they all get it from this process.
        self.settings = store_settings(self._directory) | node_settings(
            "SASL_SSL",
            admin_password=self._password,
            node_password=secrets.token_hex(16),
            super_users=settings.values.get("super.users", ""),
        )
        if any(key.startswith(SSO_PREFIX) for key in settings.values):
            self.settings |= _provider_settings(settings.values)

    @property
    def assignments(self) -> tuple[str, ...]:
        """The settings for the node processes of ``--brokers``."""
        return tuple(f"{key}={value}" for key, value in (SECURE_LISTENERS | self.settings).items())

    @property
    def login(self) -> dict[str, str]:
        """The client settings of the administrator."""
        return client_settings(ADMIN, self._password, self._ca_file)

    def prepare(self, config: BrokerConfig, brokers: int) -> None:
        """Mark the data directories of all nodes as secured, and write the credentials."""
        others = (node_directory(self._directory, number) for number in range(2, brokers + 1))
        for directory in (*map(Path, {*config.log_dirs, config.metadata_log_dir}), *others):
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            mode = S_IMODE(directory.stat().st_mode)
            if mode != private_mode(mode):
                say(f"warning: other local users can read the data in {directory}: run `chmod 700` on it")
            write_private(directory / SECURED_MARK, b"")
        hosts = [listener.host for listener in (*config.listeners, *config.advertised_listeners)]
        hosts.append(config.properties.get(SERVICES_HOST, "").strip("[] "))
        try:
            ensure_certificates(
                self._directory, (host for host in hosts if host not in LOCAL_ADDRESSES), datetime.now(UTC)
            )
        except ValueError as error:
            raise click.UsageError(str(error)) from None
        write_private(self._directory / PASSWORD_FILE, f"{self._password}\n".encode())
        write_private(self._directory / PROPERTIES_FILE, self._java_properties().encode())

    def save_profile(self, bootstrap: str, service_urls: Mapping[str, str]) -> None:
        """Write the administrator's profile, and make it current unless another one is."""
        path, is_first = profiles.user_file(), self._profile is None
        try:
            known = profiles.read(path)
            name = self._profile_name(known)
            urls = {key: service_urls[service] for service, key in URL_KEYS.items() if service in service_urls}
            profile = {"bootstrap.servers": bootstrap, **urls, **self.login, OWN_ADDRESSES_ONLY: "true"}
            profiles.write(
                path, replace(known, current=known.current or name, profiles=known.profiles | {name: profile})
            )
            self._profile = name
            is_current = profiles.load().current == name
        except (profiles.ProfileError, OSError) as error:
            say(f"warning: no profile: {error}; use --command-config {self._directory / PROPERTIES_FILE}")
            return
        if is_first:
            usage = "which is current while the cluster runs" if is_current else f"with --profile {name}"
            say(f"secure: commands log in as {ADMIN} through the profile {name}, {usage}")
            say(f"secure: {CA_FILE}, {PASSWORD_FILE} and {PROPERTIES_FILE} are in {self._directory}")

    def release_profile(self) -> None:
        """Leave no current profile that would fail with the next cluster at this address."""
        if self._profile is None:
            return
        path = profiles.user_file()
        try:
            known = profiles.read(path)
            if self._ephemeral:
                known.profiles.pop(self._profile, None)
            profiles.write(path, replace(known, current=None if known.current == self._profile else known.current))
        except (profiles.ProfileError, OSError) as error:
            say(f"warning: the profile {self._profile} was not released: {error}")

    def _profile_name(self, known: profiles.Profiles) -> str:
        """Return the name of this directory's profile, or else one that is free."""
        numbered = (PROFILE if number == 1 else f"{PROFILE}-{number}" for number in count(1))
        return next(
            name
            for name in numbered
            if name not in known.profiles or known.profiles[name].get("ssl.ca.location") == self._ca_file
        )

    def _java_properties(self) -> str:
        return (
            "security.protocol=SASL_SSL\n"
            "sasl.mechanism=PLAIN\n"
            f'sasl.jaas.config={PLAIN_LOGIN} username="{ADMIN}" password="{self._password}";\n'
            "ssl.truststore.type=PEM\n"
            f"ssl.truststore.location={json.dumps(self._ca_file)[1:-1]}\n"  # JSON's escapes are valid in properties.
        )


def _provider_settings(given: Mapping[str, str]) -> dict[str, str]:
    """Return the settings with which brokers accept the tokens of the console's identity provider."""
    from ottla.console.sso.discovery import ProviderError, discover
    from ottla.console.sso.settings import sso_settings

    try:
        if (sso := sso_settings(given)) is None:
            return {}
        jwks_url = given.get("sasl.oauthbearer.jwks.endpoint.url") or discover(sso.issuer).jwks_uri
    except (ValueError, ProviderError) as error:
        raise click.UsageError(str(error)) from None
    return token_settings(given, issuer=sso.issuer, jwks_url=jwks_url)


def _read_password(path: Path) -> str | None:
    try:
        password = path.read_text(encoding="utf-8", errors="replace").strip()
    except FileNotFoundError:
        return None
    if not _PASSWORD.fullmatch(password):
        raise click.UsageError(
            f"{path} must hold a password of printable ASCII without spaces, double quotes and backslashes; delete the "
            "file to get a new one"
        )
    return password
