"""Random secrets, the values that can hold one, and a search for them that does not depend on their spelling.

A secret consists of markers with awkward characters between them. No escaping changes a marker, so the search finds a
secret in any spelling, and also a part of one.
"""

from __future__ import annotations

import json
import re
from base64 import b64decode
from collections.abc import Callable, Mapping
from contextlib import suppress
from random import Random
from urllib.parse import quote

AWKWARD = (*"'\"` @:/;&%\\#?=,+|$<>{}[]()*", "é", "ß", "密", "😀", "%41", "\\n", "''", "--", "/*")
MARKER = re.compile(r"zq\d{5}x", re.IGNORECASE)
_BASE64 = re.compile(r"[A-Za-z0-9+/]{12,}")


def secret(rng: Random, characters: tuple[str, ...] = AWKWARD) -> str:
    """Return a secret such as `zq01234x'é zq56789x@`."""
    return "".join(marker(rng) + "".join(rng.choices(characters, k=rng.randint(1, 3))) for _ in range(2))


def marker(rng: Random) -> str:
    return f"zq{rng.randrange(100_000):05}x"


def backslashed(text: str, mark: str) -> str:
    """Return a text in quotes, escaped as in JAAS and libpq."""
    return mark + text.replace("\\", "\\\\").replace(mark, f"\\{mark}") + mark


def jaas_entry(password: str) -> str:
    options = f'username="app" password={backslashed(password, chr(34))}'
    return f"org.apache.kafka.common.security.plain.PlainLoginModule required {options};"


HOLDERS: Mapping[str, Callable[[str], str]] = {
    "database.password": lambda text: text,
    "API_KEY": lambda text: text,
    "basic.auth.user.info": lambda text: f"app:{text}",
    "sasl.jaas.config": jaas_entry,
    "login": jaas_entry,
    "headers": lambda text: f"Accept: text/plain|Authorization: Bearer {text}",
    "extra": lambda text: f"Authorization: Bearer {text}",
    "gcs.credentials.json": lambda text: json.dumps({"type": "service_account", "private_key": text}),
    "options": lambda text: json.dumps({"user": "app", "password": text}),
    "encoded.url": lambda text: f"https://app:{quote(text, safe='')}@127.0.0.1:1/path",
    "raw.url": lambda text: f"https://app:{text}@127.0.0.1:1/path",
    "short.url": lambda text: f"app:{text}@127.0.0.1:1",
    "list": lambda text: f"http://127.0.0.1:1,http://app:{text}@127.0.0.1:2",
    "jdbc": lambda text: f"jdbc:postgresql://127.0.0.1:1/shop?user=app&password={quote(text, safe='')}&ssl=true",
    "raw.jdbc": lambda text: f"jdbc:mysql://127.0.0.1:1/shop?password={text.replace('=', '')}&user=app",
    "sqlserver": lambda text: f"jdbc:sqlserver://127.0.0.1:1;password={{{text.replace('}', '}}')}}};user=app",
    "oracle": lambda text: f"jdbc:oracle:thin:app/{text}@127.0.0.1:1/shop",
    "libpq": lambda text: f"host=127.0.0.1 password={backslashed(text, chr(39))} user=app",
    "azure": lambda text: f"AccountName=app;AccountKey={text.replace('=', '')};EndpointSuffix=localhost",
}
"""For the name of a setting, how its value holds a secret. After `&` or `;`, a `=` would start the next parameter."""


def properties_text(settings: Mapping[str, str]) -> str:
    """Return a properties file. JSON's escapes are those of Java's properties."""
    return "".join(f"{name}={json.dumps(value)[1:-1]}\n" for name, value in settings.items())


def leaks(texts: Mapping[str, str]) -> dict[str, str]:
    """Return the surroundings of the first marker in each text that has one, also in Base64."""
    found = {}
    for name, text in texts.items():
        searched = "\n".join([text, *map(_decoded, _BASE64.findall(text))])
        if match := MARKER.search(searched):
            found[name] = searched[max(0, match.start() - 150) : match.end() + 60]
    return found


def _decoded(text: str) -> str:
    with suppress(ValueError):
        return b64decode(text + "==").decode(errors="replace")
    return ""
