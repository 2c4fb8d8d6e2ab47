"""The syntax of references to config providers (KIP-297). ``runtime.config_sources.providers`` resolves them."""

import re
from collections.abc import Mapping
from typing import Final

PROVIDERS: Final = "config.providers"
"""The setting that names the providers, and the prefix of their own settings."""
REFERENCE: Final = re.compile(r"\$\{(?P<provider>[\w.-]+):(?:(?P<path>[^}]*?):)?(?P<key>[^}]*?)\}")


def uses_providers(settings: Mapping[str, str]) -> bool:
    """Return True if the settings configure a provider, or refer to one."""
    return any(key.startswith(PROVIDERS) or REFERENCE.search(value) for key, value in settings.items())
