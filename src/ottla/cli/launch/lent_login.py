"""A service without authentication lends its Kafka login to every caller. That must not happen unnoticed."""

from collections.abc import Iterable, Mapping

from ottla.cli.output.printing import say
from ottla.client._internal import CLIENT_SETTINGS, login_of
from ottla.services.security.settings import AUTHENTICATION, BASIC, CERTIFICATE, split_security


def warn_of_lent_login(services: Iterable[str], clients: Mapping[str, str]) -> dict[str, str] | None:
    """Warn if services without authentication have Kafka clients that log in, and then return those settings."""
    if not login_of(clients):
        return None
    say(
        f"warning: without authentication, anyone who reaches these services acts with their Kafka login: "
        f"{', '.join(services)}. To require the cluster's users and ACLs, set {AUTHENTICATION}."
    )
    return {key: value for key, value in clients.items() if key in CLIENT_SETTINGS}


def with_required_login(service: str, config: Mapping[str, str]) -> dict[str, str]:
    """Return the settings of a console or a REST proxy that has the current profile's login, with authentication.

    That is usually the administrator's, which `ottla start --secure` has made current. Raises ``ValueError``.
    """
    if config.get(AUTHENTICATION, "").strip() or not login_of(config):
        return dict(config)
    name = "REST proxy" if service == "rest" else service
    uses_sasl = config["security.protocol"].strip().upper().startswith("SASL")
    if not uses_sasl or not split_security(config)[0].password_mechanisms(config):
        raise ValueError(
            f"the {name} would act with the current profile's login for anyone who opens it: set "
            f"{AUTHENTICATION} to a method such as {CERTIFICATE}, or to none to accept that"
        )
    say(f"the {name} requires a login, because it uses the current profile; {AUTHENTICATION}=none turns that off")
    return {**config, AUTHENTICATION: BASIC}
