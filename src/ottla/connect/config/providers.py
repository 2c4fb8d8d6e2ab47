"""The config providers of a worker, which resolve the references in its own settings and in those of connectors.

Only the worker's own settings enable a provider, and its allowlist limits what a connector can read through it. The
config topic and the REST API hold the reference, never the value.
"""

from collections.abc import Mapping

from ottla.connect.api.connector_settings import CONVERTER_PREFIXES
from ottla.connect.api.errors import ConfigError
from ottla.connect.config.allowed_directories import AllowedDirectories
from ottla.connect.config.converter_settings import CONVERTER_REGISTRY
from ottla.runtime.config_sources import providers
from ottla.settings.references import PROVIDERS


class ConfigProviders(providers.ConfigProviders):
    """The providers for connectors. Unless they have ``allowed.paths``, they read in the connectors' directories."""

    def __init__(self, settings: Mapping[str, str], directories: AllowedDirectories) -> None:
        """``settings`` are the worker's that start with ``config.providers``. Raises ``ConfigError``."""
        super().__init__(settings, directories.directories)
        for key in providers.stray_keys(settings):
            raise ConfigError(key, f"expected NAME.class or NAME.param.SETTING for a name in {PROVIDERS}")
        self.warnings = [
            f"{key} is not set: connectors can read anything through {name}"
            for name, key in self.unset_allowlists.items()
        ]

    def _explain_missing(self, name: str) -> str:
        return f"the worker has no config provider {name!r}: add it to the worker's {PROVIDERS}"


def resolve_worker_settings(config: Mapping[str, str]) -> dict[str, str]:
    """Return a worker's settings with their references replaced. Raises ``ConfigError``.

    Those of converters stay: they become a part of each connector's configuration, and are resolved with it.
    """
    own = {key: value for key, value in config.items() if not key.startswith((*CONVERTER_PREFIXES, CONVERTER_REGISTRY))}
    return {**config, **providers.ConfigProviders(config).resolved(own)}
