"""Passwords in configurations of connectors: never shown, and kept when a configuration that was shown comes back."""

import re
from collections.abc import Iterable, Mapping
from typing import Final

from ottla.services.secrets import HIDDEN, hidden, secrets_of

__all__ = ["HIDDEN", "hidden", "restored", "without_secrets"]

_LENGTH_MIN: Final = 3
"""Shorter secrets are not looked for in texts: they would be found in every word."""
_PUBLIC_NAME: Final = r"\b(?:(?:io\.debezium|io\.confluent|org\.apache)(?:\.[A-Za-z]+)+|jdbc:[a-z]+(?=:))"
"""Class names and the schemes of JDBC URLs. Masking a word in one of them would show what the password is."""


def restored(config: Mapping[str, str], stored: Mapping[str, str]) -> dict[str, str]:
    """Return a configuration with the stored secrets wherever it has what is shown of them."""
    shown = hidden(stored)
    masked = {key for key, value in config.items() if key in stored and value in (HIDDEN, shown[key])}
    return {key: stored[key] if key in masked else value for key, value in config.items()}


def without_secrets(text: str, config: Mapping[str, str], others: Iterable[str] = ()) -> str:
    """Return a text, an error message for example, without the secrets of a configuration, and without ``others``."""
    for secret in sorted({*secrets_of(config), *others}, key=len, reverse=True):
        if len(secret) >= _LENGTH_MIN and secret in text:
            text = _without_word(text, secret, config) if secret.isalpha() else text.replace(secret, HIDDEN)
    return text


def _without_word(text: str, word: str, config: Mapping[str, str]) -> str:
    """Mask a secret such as `postgres`, except within the name of a class or a setting, where it is a coincidence."""
    settings = [re.escape(key) for key in config if "." in key and word in key]
    names = [match.span() for match in re.finditer("|".join([_PUBLIC_NAME, *settings]), text)]

    def mask(match: re.Match[str]) -> str:
        is_in_a_name = any(start <= match.start() and match.end() <= end for start, end in names)
        return word if is_in_a_name else HIDDEN

    return re.sub(re.escape(word), mask, text)
