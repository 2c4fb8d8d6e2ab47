"""The syntax of references to config providers (KIP-297). ``runtime.config_sources.providers`` resolves them."""

import re
from collections.abc import Callable, Mapping
from typing import Final

PROVIDERS: Final = "config.providers"
"""The setting that names the providers, and the prefix of their own settings."""
_REFERENCE: Final = re.compile(r"\$\{(?P<provider>[\w.-]+):(?:(?P<path>[^}]*?):)?(?P<key>[^}]*?)\}")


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
    rest = {name: replace_references(value, lambda _: "") for name, value in settings.items()}
    masked, masked_rest = mask(settings), mask(rest)
    return {name: value if masked_rest[name] == rest[name] else masked[name] for name, value in settings.items()}


def _end_of_references(text: str) -> int:
    """After the last closing brace the pattern cannot match, and would take cubic time to find that out."""
    return text.rfind("}") + 1
