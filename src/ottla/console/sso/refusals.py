"""Names the cause of a failed login, and the setting that corrects it. These functions decide nothing."""

from collections.abc import Mapping
from typing import Any, Final

from ottla.console.sso.settings import CLIENT_ID, CLIENT_SECRET, PARAMETERS, SCOPE
from ottla.security.identity import AuthenticationFailed
from ottla.security.sasl.bearer import ClaimRules, read_token
from ottla.security.sasl.exchange import quoted
from ottla.settings.values import parse_list

_DESCRIPTION_CHARACTERS_MAX: Final = 300
_ADVICE: Final = {
    "invalid_client": f"check {CLIENT_ID} and {CLIENT_SECRET}",
    "unauthorized_client": f"check {CLIENT_SECRET}, and that the client may use the authorization code flow",
    "invalid_scope": f"check {SCOPE}",
    "invalid_target": f"check {PARAMETERS}",
}
_FOR_KAFKA: Final = (
    f"Let the provider issue JSON Web Tokens with the brokers' audience, which {SCOPE} or {PARAMETERS} can request"
)


def provider_refusal(error: str, description: str) -> str:
    """Return the message for an error response (RFC 6749, sections 4.1.2.1 and 5.2)."""
    said = " ".join(f"{error} ({description})".removesuffix(" ()").split())[:_DESCRIPTION_CHARACTERS_MAX]
    advice = f": {_ADVICE[error]}" if error in _ADVICE else ""
    return f"the identity provider answers {said}{advice}"


def clock_fault(claims: Mapping[str, Any], now_ms: int, skew_ms: int) -> str | None:
    """Return a message if a token that was issued just now is from the future, or has expired already."""
    issued, expires = claims.get("iat"), claims.get("exp")
    if not isinstance(issued, int) or not isinstance(expires, int):
        return None
    if issued * 1000 - skew_ms <= now_ms < expires * 1000 + skew_ms:
        return None
    seconds = abs(issued - now_ms // 1000)
    return f"the clocks of the console and the identity provider differ by about {seconds} s: synchronize them"


def kafka_refusal(token: str, broker: Mapping[str, str], now_ms: int) -> str:
    """Return why Kafka refuses a new access token. A broker tells a client no reason, so its rules are applied here.

    ``broker`` has the settings of a broker; it is empty if the console may not read them.
    """
    refused = "Kafka does not accept the access token"
    try:
        claims = read_token(token)[1]
    except AuthenticationFailed:
        return f"{refused}, which is opaque. {_FOR_KAFKA}"
    rules = ClaimRules(
        issuer=_setting(broker, "sasl.oauthbearer.expected.issuer") or None,
        audiences=tuple(parse_list(_setting(broker, "sasl.oauthbearer.expected.audience"))),
        subject_claim=_setting(broker, "sasl.oauthbearer.sub.claim.name") or "sub",
        reserved_users=tuple(parse_list(_setting(broker, "ottla.sasl.oauthbearer.reserved.users"))),
    )
    try:
        rules.identity_of(claims, now_ms)
    except AuthenticationFailed as error:
        cause = error.cause.removeprefix("the token is not valid: ")
        return f"{refused}: {cause}. Compare the provider's settings with the brokers' sasl.oauthbearer.*"
    issuer, audience = quoted(str(claims.get("iss"))), quoted(str(claims.get("aud")))
    return (
        f"{refused}, with the issuer {issuer} and the audience {audience}. The broker's log has the reason; check its "
        f"clock and its settings sasl.oauthbearer.*"
    )


def _setting(broker: Mapping[str, str], key: str) -> str:
    """Return a value, with or without a listener's prefix. It is empty if the listeners have different ones."""
    of_listeners = {value for name, value in broker.items() if name.endswith(f".{key}")}
    values = of_listeners or {broker.get(key, "")}
    return values.pop() if len(values) == 1 else ""
