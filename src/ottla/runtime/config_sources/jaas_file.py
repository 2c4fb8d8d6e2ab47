"""The JAAS file that the options of a JVM name, as in ``KAFKA_OPTS=-Djava.security.auth.login.config=FILE``.

As in Java, ``${NAME}`` in a value of the file is the system property that the same options set with ``-DNAME=VALUE``.
"""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final
from urllib.parse import unquote, urlsplit

from ottla.security.sasl.jaas import LoginModule, parse_jaas
from ottla.settings.properties import decode_text

LOGIN_CONFIG: Final = "java.security.auth.login.config"
_PROPERTY: Final = re.compile(
    r"""-D(?P<name>[^\s="']+)=(?:"(?P<double>[^"]*)"|'(?P<single>[^']*)'|(?P<bare>[^\s"']*))"""
)
_EXPANSION: Final = re.compile(r"\$\{([^{}]*)\}")


def system_properties(java_options: str) -> dict[str, str]:
    """Return the ``-DNAME=VALUE`` among the options of a JVM."""
    # With two equals signs, a JAAS file replaces those of the JVM's own configuration.
    options = java_options.replace(f"{LOGIN_CONFIG}==", f"{LOGIN_CONFIG}=")
    return {
        match["name"]: match["double"] or match["single"] or match["bare"] or ""
        for match in _PROPERTY.finditer(options)
    }


def read_jaas_file(properties: Mapping[str, str]) -> dict[str, list[LoginModule]]:
    """Return the entries of each section of the file that the system ``properties`` name. Raises ``ValueError``."""
    location = properties[LOGIN_CONFIG]
    path = Path(unquote(urlsplit(location).path) if location.startswith("file:") else location)
    sections: dict[str, list[LoginModule]] = {}
    try:
        for module in parse_jaas(decode_text(path.read_bytes())):
            sections.setdefault(module.section, []).append(_expanded(module, properties))
    except OSError as error:
        raise ValueError(f"cannot read {path}: {error.strerror}") from None
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from None
    return sections


def _expanded(module: LoginModule, properties: Mapping[str, str]) -> LoginModule:
    known = {"user.home": str(Path.home()), "/": "/", **properties}
    options = {}
    for option, value in module.options.items():
        if any(name not in known for name in _EXPANSION.findall(value)):
            # The name may be a part of a password.
            raise ValueError(f"the option {option} refers to a system property that no -DNAME=VALUE sets")
        options[option] = _EXPANSION.sub(lambda match: known[match[1]], value)
    return module._replace(options=options)
