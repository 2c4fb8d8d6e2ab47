"""The users and ACLs of a secured broker for tests."""

import secrets
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, cast, get_args

import click

from ottla.cli.calls.acl_arguments import parse_acls
from ottla.config.local_security import SaslProtocol, client_settings, node_settings, refuse_reserved
from ottla.operations.acls import create_acls, delete_acls, list_acls
from ottla.security.acls.model import Permission
from ottla.security.local_users import ADMIN, NODE

if TYPE_CHECKING:
    from ottla.client import Admin
    from ottla.client._internal import ScramMechanism

MECHANISMS: "tuple[ScramMechanism, ...]" = ("SCRAM-SHA-256", "SCRAM-SHA-512")


class BrokerSecurity:
    """The credentials of one ``KafkaBroker``. Raises ``ValueError`` and ``ConfigError`` for invalid arguments."""

    def __init__(self, protocol: SaslProtocol, config: Mapping[str, str]) -> None:
        if protocol not in get_args(SaslProtocol):
            raise ValueError(f"security_protocol must be PLAINTEXT, SASL_PLAINTEXT or SASL_SSL, not {protocol!r}")
        refuse_reserved(config, protocol, f"security_protocol={protocol}")
        self._protocol = protocol
        self._super_users = config.get("super.users", "")
        self._admin_password = secrets.token_hex(16)
        self._ca_file: str | None = None

    def prepare(self, directory: Path) -> dict[str, str]:
        """Write the certificates, if the protocol needs them, and return the broker's settings."""
        settings = {"listeners": f"{self._protocol}://127.0.0.1:0"} | node_settings(
            self._protocol,
            admin_password=self._admin_password,
            node_password=secrets.token_hex(16),
            super_users=self._super_users,
        )
        if self._protocol == "SASL_SSL":
            from ottla.runtime.tls import authority  # noqa: PLC0415 - needs an extra
            from ottla.testing.certificates import write_certificates  # noqa: PLC0415 - as above

            write_certificates(directory)
            self._ca_file = str(directory / authority.CA_FILE)
            settings |= authority.store_settings(directory)
        return settings

    @property
    def admin_settings(self) -> dict[str, str]:
        return client_settings(ADMIN, self._admin_password, self._ca_file)

    async def create_user(self, admin: "Admin", name: str, password: str | None) -> dict[str, str]:
        """Create a SCRAM user, or change its password, and return its client settings."""
        if name in (ADMIN, NODE):
            raise ValueError(f"{name!r} is a super user of this broker; choose another name, or use client_config")
        password = secrets.token_hex(16) if password is None else password
        # A request can change only one credential of a user.
        for mechanism in MECHANISMS:
            if error := (await admin.alter_users({(name, mechanism): password}, iterations=4096))[name]:
                raise error
        return client_settings(name, password, self._ca_file)

    async def add_acls(
        self, admin: "Admin", permission: str, user: str, operations: str, resources: Sequence[str]
    ) -> None:
        """Create the ACLs of `ottla acl allow` or `ottla acl deny`."""
        if not resources:
            raise ValueError("an ACL needs a resource, such as 'topic:orders'")
        try:
            acls = parse_acls(Permission[permission.upper()], user, operations, resources, ())
        except click.UsageError as error:
            raise ValueError(error.message) from None
        await create_acls(admin, acls)

    async def reset(self, admin: "Admin") -> None:
        """Delete all ACLs and SCRAM users."""
        if acls := await list_acls(admin):
            await delete_acls(admin, acls)
        for name, credentials in (await admin.describe_users()).items():
            if isinstance(credentials, Exception):
                raise credentials
            for credential in credentials:
                await admin.alter_users({(name, cast("ScramMechanism", credential.mechanism)): None})
