"""How client quotas are measured, and which user is exempt. The quotas themselves are in the cluster's metadata."""

from collections.abc import Callable
from typing import Self

from msgspec import Struct

from ottla.config.roles import NodeRoles


class QuotaConfig(Struct, frozen=True, kw_only=True):
    samples: int
    sample_ms: int
    mutation_burst_seconds: int

    @classmethod
    def of(cls, read: Callable[[str], int]) -> Self:
        """``read`` returns the value of a broker key."""
        return cls(
            samples=read("quota.window.num"),
            sample_ms=read("quota.window.size.seconds") * 1000,
            mutation_burst_seconds=read("controller.quota.window.num") * read("controller.quota.window.size.seconds"),
        )


def service_user(config: NodeRoles) -> str | None:
    """Return the user of this node's services, to which no default quota applies.

    Return None unless they log in with a password: the name in a token or a certificate is known only at the login.
    See docs/design/security.md#quotas-in-the-services.
    """
    if not config.is_secured:
        return None
    from ottla.config.authentication import service_login_name  # noqa: PLC0415 - only with security

    return service_login_name(config)
