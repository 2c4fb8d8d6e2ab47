"""The syntax of references to config providers (KIP-297). ``runtime.config_sources.providers`` resolves them."""

import re
from collections.abc import Callable, Mapping
from typing import Final

from ottla.masking.names import HIDDEN

PROVIDERS: Final = "config.providers"
"""The setting that names the providers, and the prefix of their own settings."""
_REFERENCE: Final = re.compile(r"\$\{(?P<provider>[\w.-]+):(?:(?P<path>[^}]*?):)?(?P<key>[^}]*?)\}")
_USUAL_KEY: Final = re.compile(r"[\w/.][\w/.:-]*")
_STAND_IN: Final = "providedvalue"


def uses_providers(settings: Mapping[str, str]) -> bool:
    """Return True if the settings configure a provider, or refer to one."""
    return any(key.startswith(PROVIDERS) or references_in(value) for key, value in settings.items())


def references_in(text: str) -> list[re.Match[str]]:
    """Return the references in a value. Each has the groups ``provider``, ``path`` and ``key``."""
    return list(_REFERENCE.finditer(text, 0, _end_of_references(text)))


def replace_references(text: str, value_of: Callable[[re.Match[str]], str]) -> str:
    """Return a value with its references replaced."""
    end = _end_of_references(text)
    return _REFERENCE.sub(value_of, text[:end]) + text[end:]


def with_references_shown(
    settings: Mapping[str, str], mask: Callable[[Mapping[str, str]], Mapping[str, str]]
) -> dict[str, str]:
    """Return settings as ``mask`` shows them. A value whose only secrets are references is shown as it is."""
    # Without a word in its place, ``user=${env:USER} password=x`` would have the user ``password=x``.
    filled = {name: replace_references(value, _stand_in) for name, value in settings.items()}
    masked, masked_filled = mask(settings), mask(filled)
    return {
        name: value if _literal_text(masked_filled[name]) == _literal_text(filled[name]) else masked[name]
        for name, value in settings.items()
    }


def _stand_in(reference: re.Match[str]) -> str:
    """A password may look like a reference, and so does a shell's default, ``${NAME:-password}``."""
    return _STAND_IN if _USUAL_KEY.fullmatch(reference["key"]) else reference[0]


def _literal_text(text: str) -> str:
    return text.replace(_STAND_IN, "").replace(HIDDEN, "")


def _end_of_references(text: str) -> int:
    """After the last closing brace the pattern cannot match, and would take cubic time to find that out."""
    return text.rfind("}") + 1
