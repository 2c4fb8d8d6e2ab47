"""Settings as they may be shown."""

import re
from collections.abc import Collection, Mapping
from typing import Final

from ottla.masking.embedded import embedded_secrets, replaced
from ottla.masking.names import HIDDEN, is_secret

_USER_INFO: Final = re.compile(r"(^|,(?=\s*\w+://))(\s*\w+://)?(?:(?!,\s*\w+://).)*@", re.DOTALL)
_NOT_A_PORT: Final = re.compile(r"^((?:\w+://)?+[^/:\[]*:)(?!\w{0,5}(?:/|$)).*", re.DOTALL)


def masked_settings(config: Mapping[str, str], declared: Collection[str] = ()) -> dict[str, str]:
    """Return a configuration without its secrets. ``declared`` are the names of its settings of type PASSWORD."""
    return {name: HIDDEN if value and name in declared else masked_value(name, value) for name, value in config.items()}


def masked_value(name: str, value: str, placeholder: str = HIDDEN) -> str:
    """Return the placeholder for a secret setting, and any other value without the secrets in it.

    ``jdbc:postgresql://db/shop?password=x`` becomes ``jdbc:postgresql://db/shop?password=[hidden]``.
    """
    if value and is_secret(name):
        return placeholder
    return replaced(value, embedded_secrets(name, value), placeholder)


def masked_invalid_url(url: str) -> str:
    """Return what an error may quote of an invalid URL. A list may have been split at a comma in its password."""
    _, at, address = url.rpartition("@")
    return masked_value("url", f"...@{address}" if at else _NOT_A_PORT.sub(r"\1...", url))


def without_user_info(urls: str) -> str:
    """Return comma-separated addresses without ``USER:PASSWORD@``, so that they can still be used as addresses."""
    return _USER_INFO.sub(r"\1\2", urls)
