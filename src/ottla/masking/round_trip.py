"""A configuration that was shown masked and is written back keeps its secrets, unless they would go elsewhere.

Otherwise the permission to change a connector would be enough to have its password sent to any server.
"""

import re
from collections.abc import Mapping
from typing import Final

from ottla.masking.names import HIDDEN
from ottla.masking.settings import masked_value

PLACEHOLDER_GIVEN: Final = (
    f"{HIDDEN} is the placeholder for a masked value: provide the actual value. "
    "A stored value is kept only if the hosts, ports, URLs and class that it is used with stay the same"
)
"""The error for a setting that still has a placeholder after ``restored``."""
_DESTINATION: Final = re.compile(
    r"(?<![a-z])(?:ur[il]|host(?:name|addr)?|port|endpoint|address(?:es)?|dsn|server(?:name)?|region|proxy)s?$"
    r"|proxy.(?:enabled|type)$|broker.list$|account.name$|connection.?string$|warehouse$|catalog.(?:type|catalog-impl)$"
    r"|^connector\.class$|converter$"
)
"""The names of settings and URL parameters that decide where credentials are sent."""
_CONVERTER: Final = re.compile(r"(?:key|value|header)\.converter")
_PLAIN_URL: Final = re.compile(
    r"(?P<scheme>[a-z:]+://)(?:[\w.~%:-]+@)?(?P<hosts>[\w.,:\[\]-]+)(?:/[\w.~%/${}-]*)?(?:\?(?P<query>[\w.~%/=&+-]*))?",
    re.ASCII,
)
"""A URL in which all parsers find the same hosts."""


def restored(config: Mapping[str, str], stored: Mapping[str, str]) -> dict[str, str]:
    """Return a configuration with the stored value of each setting that it has in masked form.

    If an address has changed, the secrets that could be sent there keep their placeholders, which are invalid.
    """
    masked = [name for name in config if name in stored and _is_masked(name, config[name], stored[name])]
    complete = {**config, **{name: stored[name] for name in masked}}
    changed = [
        name for name in {**stored, **complete} if _is_redirected(name, stored.get(name, ""), complete.get(name, ""))
    ]
    redirected = set(map(_component, changed))
    if any("proxy" in name.lower() for name in changed):
        redirected.add("")  # A converter may send the connector's own login to the worker's registry.
    return complete | {name: config[name] for name in masked if _component(name) in redirected}


def _is_masked(name: str, given: str, stored: str) -> bool:
    return HIDDEN in given and given in (HIDDEN, masked_value(name, stored))


def _component(name: str) -> str:
    """Return the converter that a setting belongs to, or an empty string for the connector itself."""
    converter = _CONVERTER.match(name)
    return converter[0] if converter else ""


def _is_redirected(name: str, before: str, after: str) -> bool:
    if before == after or not (_is_destination(name) or "://" in before or "://" in after):
        return False
    return _origin(before) is None or _origin(before) != _origin(after)


def _is_destination(name: str) -> bool:
    name = re.sub(r"\W+$", "", name)  # Clients ignore padding.
    words = re.sub(r"(?<=[a-z])(?=[A-Z])", ".", name).lower()
    return any(_DESTINATION.search(spelling) for spelling in (words, name.lower()))


def _origin(url: str) -> str | None:
    """Return the scheme, hosts and ports of a URL; None if anything else in it might select the server."""
    parts = _PLAIN_URL.fullmatch(url)
    if parts is None:
        return None
    parameters = [pair.partition("=")[0] for pair in (parts["query"] or "").split("&")]
    if any("%" in name or _is_destination(name) for name in parameters):
        return None
    return parts["scheme"] + parts["hosts"]
