"""Restricts an ``ssl`` context to the suites of ``ssl.cipher.suites``. It never offers a suite that is not listed."""

import re
import ssl
import sys

from ottla.security.tls.settings import TLS_1_3, is_for_tls_1_3
from ottla.settings.errors import SettingError


def restrict_cipher_suites(context: ssl.SSLContext, suites: tuple[str, ...]) -> None:
    """Apply suites under Java's names, and disable a version of TLS that has none. Raises ``SettingError``."""
    if not suites:
        return
    newer = [suite for suite in suites if is_for_tls_1_3(suite)]
    older = [suite for suite in suites if not is_for_tls_1_3(suite)]
    if older:
        _restrict_tls_1_2(context, older)
    else:
        context.minimum_version = ssl.TLSVersion.TLSv1_3
    if not newer:
        context.maximum_version = ssl.TLSVersion.TLSv1_2
    elif context.maximum_version != ssl.TLSVersion.TLSv1_2:
        _restrict_tls_1_3(context, newer)


def _restrict_tls_1_2(context: ssl.SSLContext, suites: list[str]) -> None:
    known = {cipher["name"] for cipher in context.get_ciphers()}
    for suite in suites:
        if _openssl_name(suite) not in known:
            raise _refusal(f"{suite} is unknown or too weak")
    context.set_ciphers(":".join(map(_openssl_name, suites)))


def _restrict_tls_1_3(context: ssl.SSLContext, suites: list[str]) -> None:
    if sys.version_info >= (3, 15):
        try:
            context.set_ciphersuites(":".join(suites))
        except ssl.SSLError:
            raise _refusal(f"{suites[0]} is unknown or too weak") from None
    # Earlier versions of Python offer the suites of OpenSSL's configuration file.
    offered = [cipher["name"] for cipher in context.get_ciphers() if cipher["protocol"] == TLS_1_3]
    if unlisted := [suite for suite in offered if suite not in suites]:
        raise _refusal(
            f"disabling single suites of {TLS_1_3} needs Python 3.15 or later. "
            f"With this version, add {','.join(unlisted)} to the list, or list only suites of TLSv1.2"
        )
    for suite in suites:
        if suite not in offered:
            raise _refusal(f"{suite} is unknown, or disabled in OpenSSL's configuration")


def _openssl_name(suite: str) -> str:
    """Translate a name such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 to ECDHE-RSA-AES128-GCM-SHA256."""
    name = re.sub(r"^TLS_|WITH_|CBC_|(?<=AES)_|(?<=POLY1305)_SHA256", "", suite)
    return name.replace("_", "-")


def _refusal(reason: str) -> SettingError:
    return SettingError("ssl.cipher.suites", reason)
