"""The settings of the authorizer."""

from collections.abc import Callable
from typing import Final, Self

from msgspec import Struct

from ottla.config.key import ConfigError
from ottla.config.roles import NodeRoles

STANDARD_AUTHORIZER: Final = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
OF_THE_AUTHORIZER: Final = frozenset(("allow.everyone.if.no.acl.found", "super.users"))


class AuthorizationConfig(Struct, frozen=True, kw_only=True):
    super_users: tuple[str, ...]
    allow_if_no_acl: bool

    @classmethod
    def parse(cls, class_name: str, super_users: str, *, allow_if_no_acl: bool) -> Self | None:
        """Return None if no authorizer is configured. Raises ``ConfigError``."""
        if not class_name:
            return None
        if class_name != STANDARD_AUTHORIZER:
            raise ConfigError(
                "authorizer.class.name",
                f"authorizer.class.name={class_name} is not supported. The only authorizer is {STANDARD_AUTHORIZER}",
            )
        from ottla.security.acls.super_users import parse_super_users  # noqa: PLC0415 - only with an authorizer

        try:
            return cls(super_users=parse_super_users(super_users), allow_if_no_acl=allow_if_no_acl)
        except ValueError as error:
            raise ConfigError("super.users", f"super.users: {error}") from error


def check_node_is_super_user(
    config: NodeRoles, authorization: AuthorizationConfig | None, certified_principal: Callable[[], str] | None = None
) -> None:
    """Refuse a voter that the other voters would not let vote: the ACLs are in the log, which needs a leader first.

    ``certified_principal`` returns the user of the node's certificate, if it logs in with that.
    """
    has_peers = config.has_other_voters or len(config.quorum.bootstrap_servers) > 1
    if authorization is None or not has_peers or not config.controller_listeners:
        return
    principal = _principal_at_controllers(config) if certified_principal is None else certified_principal()
    if principal is not None and principal not in authorization.super_users:
        raise ConfigError(
            "super.users",
            f"this node connects to controllers as {principal}, which is not in super.users. The controllers could "
            "not elect a leader, because they admit only super users until they have loaded the ACLs",
        )


def _principal_at_controllers(config: NodeRoles) -> str | None:
    """Return None if the principal is in a certificate or a token, which the configuration does not contain."""
    name = config.controller_listener_names[0]
    if config.security_protocols[name] == "PLAINTEXT":
        return "User:ANONYMOUS"
    from ottla.config.authentication import read_authentication  # noqa: PLC0415 - only with TLS or SASL

    login = read_authentication(config).logins.get(name)
    return None if login is None or login.token_url is not None else f"User:{login.name}"
