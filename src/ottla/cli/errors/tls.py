"""Advice for failed TLS handshakes, which reach a command only as OpenSSL's text."""

from typing import Final

_FIXES: Final = {
    ("certificate has expired", "certificate is not yet valid"): (
        "renew the server's certificate, or correct this machine's clock."
    ),
    ("hostname mismatch", "ip address mismatch"): (
        "use a host that the server's certificate names, or get a certificate for this one."
    ),
    ("certificate verify failed",): "set ssl.truststore.location to the certificate of the server's authority.",
    ("alert certificate required",): "the server needs a client certificate: set ssl.keystore.location.",
    ("alert certificate expired",): "renew the client certificate in ssl.keystore.location.",
    ("alert unknown ca", "alert bad certificate", "alert certificate unknown", "alert unsupported certificate"): (
        "set ssl.keystore.location to a client certificate of an authority that the server trusts."
    ),
}


def fix_of_tls(reason: str) -> str | None:
    """Return the advice if ``reason`` is about a certificate."""
    return next((fix for signs, fix in _FIXES.items() if any(sign in reason.lower() for sign in signs)), None)
