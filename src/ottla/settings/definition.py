"""The settings of one component, like Kafka's ``ConfigDef``. Parsing, validation, docs and forms all derive from it::

    SETTINGS = Definition(
        FILE := Setting("file", Type.STRING, "The file to read.", required=True),
        BATCH_SIZE := Setting("batch.size", Type.INT, "The most lines in a batch.", default=2000, minimum=1),
    )
    SETTINGS.parse({"file": "in.txt", "batch.size": "10"})[BATCH_SIZE]  # 10, an int for type checkers

A rule that involves several settings is not part of a definition: its component checks the parsed values.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final, overload

from ottla.settings.errors import InvalidSettingsError, SettingError
from ottla.settings.setting import Setting, Support

MISSING: Final = "this setting is missing"


class Values:
    """A parsed configuration. ``values[setting]`` is the parsed value of a setting, or its default.

    A setting's name works as a key too, without a static type. Settings of the same name are the same key.
    The value of a family, such as `producer.*`, maps the given names without the prefix to their values.
    """

    def __init__(self, defaults: dict[str, Any]) -> None:
        self._values = defaults
        self.keys: dict[str, str] = {}
        """For each setting that is set to a valid value, the name or alias under which it was given."""
        self.others: dict[str, Any] = {}
        """The settings of other components, unparsed."""
        self.errors: list[SettingError] = []
        """At most one for each key."""
        self.warnings: list[str] = []
        """About values that are accepted but not used."""

    @overload
    def __getitem__[T](self, name: Setting[T]) -> T: ...
    @overload
    def __getitem__(self, name: str) -> Any: ...
    def __getitem__(self, name: Setting | str) -> Any:
        return self._values[name if isinstance(name, str) else name.name]

    def __contains__(self, name: Setting | str) -> bool:
        """Return True if the setting was given, rather than defaulted."""
        return str(name) in self.keys

    def error(self, name: Setting | str, reason: str) -> SettingError:
        """Return an error for a setting, under the name that the user gave it."""
        return SettingError(self.keys.get(str(name), str(name)), reason)

    def raise_errors(self) -> None:
        """Raise ``InvalidSettingsError`` if there are errors."""
        if self.errors:
            raise InvalidSettingsError(self.errors)

    def read(self, setting: Setting, key: str, value: Any) -> None:
        """Parse one given value, and record it, its error or its warning."""
        try:
            parsed = setting.parse(value)
        except ValueError as error:
            if setting.lenient:
                self.warnings.append(f"{key}: {error}; using the default")
            else:
                self.errors.append(SettingError(key, str(error)))
            return
        if setting.support is Support.IGNORED:
            self.warnings.append(f"{key} has no effect: {setting.documentation}")
        if setting.prefix is None:
            self._values[setting.name], self.keys[setting.name] = parsed, key
        else:
            self._values[setting.name][key.removeprefix(setting.prefix)] = parsed


class Definition:
    """Settings in the order of their documentation. Extend one with ``Definition(*COMMON, Setting(...))``."""

    def __init__(self, *settings: Setting) -> None:
        self._settings = settings
        self._by_key: dict[str, Setting] = {}
        for setting in settings:
            for key in (setting.name, *setting.aliases):
                if key in self._by_key:
                    raise ValueError(f"the setting {key} is defined twice")
                self._by_key[key] = setting
        families = [setting for setting in settings if setting.prefix is not None]
        self._families = sorted(families, key=lambda family: len(family.name), reverse=True)

    def __iter__(self) -> Iterator[Setting]:
        return iter(self._settings)

    def find(self, key: str) -> Setting | None:
        """Return the setting with this name or alias, else the family with the longest matching prefix."""
        families = (family for family in self._families if key.startswith(family.name[:-1]))
        return self._by_key.get(key) or next(families, None)

    def parse(self, config: Mapping[str, Any], others: Collection[str] = ()) -> Values:
        """Parse a configuration. Raises ``InvalidSettingsError`` with all its errors.

        ``others`` are the names of other components that share the configuration. Any further name is an error.
        """
        values = self.validate(config, others)
        values.raise_errors()
        return values

    def select(self, config: Mapping[str, Any]) -> Values:
        """Like ``parse``, but leave every unknown name to other components."""
        return self.parse(config, others=config.keys())

    def validate(self, config: Mapping[str, Any], others: Collection[str] = ()) -> Values:
        """Like ``parse``, but return the errors in the result. An invalid setting has its default."""
        values = Values({setting.name: setting.default if setting.prefix is None else {} for setting in self})
        for key, value in config.items():
            setting = self.find(key)
            if setting is None:
                if key in others:
                    values.others[key] = value
                else:
                    values.errors.append(SettingError(key, self._unknown(key, others)))
            elif setting.is_set(value):
                winner = key if setting.prefix is not None else _given_key(setting, config)
                if winner == key:
                    values.read(setting, key, value)
                elif config[winner or key] != value:
                    values.warnings.append(f"{key} has no effect: {winner} overrides it")
        missing = [setting for setting in self if setting.required and _given_key(setting, config) is None]
        values.errors += [SettingError(setting.name, MISSING) for setting in missing]
        return values

    def _unknown(self, key: str, others: Collection[str]) -> str:
        from difflib import get_close_matches  # noqa: PLC0415 - only for errors

        known = [name for name, setting in self._by_key.items() if setting.prefix is None]
        # A request can have thousands of long keys, and the comparison is quadratic.
        nearest = get_close_matches(key[:100], [*known, *others], n=1, cutoff=0.8)
        return "unknown setting" + (f"; did you mean {nearest[0]}?" if nearest else ": remove it")


def _given_key(setting: Setting, config: Mapping[str, Any]) -> str | None:
    return next((key for key in (setting.name, *setting.aliases) if setting.is_set(config.get(key))), None)
