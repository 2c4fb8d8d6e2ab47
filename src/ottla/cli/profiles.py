"""Profiles of clusters, in ``~/.config/ottla/profiles.toml`` and in the ``.ottla.toml`` of a project.

The file of a project is searched in the working directory and its parents.

```toml
current = "dev"

[profiles.dev]
"bootstrap.servers" = "localhost:9092"
```

A profile contains the settings of a client under Kafka's names. The project's file overrides the user's.
"""

import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

PROJECT_FILE: Final = ".ottla.toml"


class ProfileError(Exception):
    """A profile does not exist, or a file cannot be read. The message names it."""


class Profiles(msgspec.Struct, frozen=True, kw_only=True):
    """The profiles of one file, or of several files together. ``origins`` has the file of each profile."""

    current: str | None = None
    profiles: dict[str, dict[str, str]] = {}
    origins: dict[str, str] = {}

    def named(self, name: str) -> dict[str, str]:
        """Return the settings of a profile. Raises ``ProfileError``."""
        if name not in self.profiles:
            known = ", ".join(sorted(self.profiles)) or "none; create one with `ottla profile create NAME -b HOST:PORT`"
            raise ProfileError(f"no profile {name!r}; known: {known}")
        if self.origins.get(name, "").endswith(PROJECT_FILE):
            refuse_providers(name, self.profiles[name], self.origins[name])
        return self.profiles[name]


def refuse_providers(name: str, settings: Mapping[str, str], file: str) -> None:
    """Raise ``ProfileError`` if a project's profile uses config providers.

    Its file is found without being named, so a cloned repository could send any file or variable to its own server.
    """
    from ottla.settings.references import uses_providers

    if uses_providers(settings):
        raise ProfileError(
            f"{file}: the profile {name} of a project cannot use config providers; "
            "put these settings in a profile of your own, or in a file for --command-config"
        )


def user_file() -> Path:
    """Return the path of the user's profiles."""
    home = os.environ.get("XDG_CONFIG_HOME") or str(Path.home() / ".config")
    return Path(home) / "ottla" / "profiles.toml"


def project_file() -> Path | None:
    """Return the nearest ``.ottla.toml``, from the working directory upwards, or ``None``."""
    here = Path.cwd()
    return next((path for directory in (here, *here.parents) if (path := directory / PROJECT_FILE).is_file()), None)


def load() -> Profiles:
    """Return the profiles of the user and of the project. Raises ``ProfileError``."""
    merged = read(user_file())
    project = project_file()
    if project is None:
        return merged
    nearer = read(project)
    return Profiles(
        current=nearer.current or merged.current,
        profiles=merged.profiles | nearer.profiles,
        origins=merged.origins | nearer.origins,
    )


def read(path: Path) -> Profiles:
    """Read one file; return no profiles if it does not exist. Raises ``ProfileError``."""
    try:
        content = path.read_bytes()
    except FileNotFoundError:
        return Profiles()
    except OSError as error:
        raise ProfileError(f"{path}: {error.strerror or error}") from None
    import tomllib

    from ottla.settings.properties import decode_marked

    try:
        parsed = tomllib.loads(decode_marked(content).replace("\r\n", "\n"))
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
        raise ProfileError(
            f"{path}, line {line}: not valid UTF-8, which TOML requires: save the file as UTF-8"
        ) from None
    except ValueError as error:
        raise ProfileError(f"{path}: {error}") from None
    unknown = parsed.keys() - {"current", "profiles"}
    if unknown:
        raise ProfileError(f"{path}: unknown key {min(unknown)!r}; expected current or profiles")
    tables = parsed.get("profiles", {})
    if not isinstance(tables, dict) or not all(isinstance(table, dict) for table in tables.values()):
        raise ProfileError(f"{path}: profiles must contain one table per profile")
    profiles = {name: _settings(table) for name, table in tables.items()}
    current = parsed.get("current")
    return Profiles(
        current=None if current is None else str(current),
        profiles=profiles,
        origins=dict.fromkeys(profiles, str(path)),
    )


def write(path: Path, profiles: Profiles) -> None:
    """Replace a file. Only its owner may read it, because it can contain passwords."""
    path.parent.mkdir(parents=True, exist_ok=True)
    lines = [] if profiles.current is None else [f"current = {json.dumps(profiles.current)}", ""]
    for name, settings in sorted(profiles.profiles.items()):
        lines.append(f"[profiles.{json.dumps(name)}]")
        lines += [f"{json.dumps(key)} = {json.dumps(value)}" for key, value in settings.items()]
        lines.append("")
    temporary = path.with_name(path.name + ".new")
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(descriptor, "w", encoding="utf-8") as file:
        file.write("\n".join(lines))
    temporary.replace(path)


def _settings(table: dict[str, Any], prefix: str = "") -> dict[str, str]:
    """Return the settings under Kafka's names. Dotted keys and nested tables are equivalent."""
    settings: dict[str, str] = {}
    for key, value in table.items():
        if isinstance(value, dict):
            settings |= _settings(value, f"{prefix}{key}.")
        else:
            text = str(value).lower() if isinstance(value, bool) else str(value)
            settings[prefix + ("bootstrap.servers" if key == "bootstrap" and not prefix else key)] = text
    return settings
