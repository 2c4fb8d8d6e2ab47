"""Reads JSON without recursion. The tree of a sum of 300 terms is nested too deeply for the module ``json``."""

import json
import re
from typing import Any, Final

_TOKEN: Final = re.compile(r'"(?:[^"\\]|\\.)*+"|[\[\]{}]|[^\s\[\]{},:"]+')


def loads(text: str) -> Any:
    """Return the value of valid JSON."""
    try:
        return json.loads(text)
    except RecursionError:
        pass
    # The items of each open container. Those of an object alternate between keys and values.
    containers: list[list[Any]] = [[]]
    for token in _TOKEN.findall(text):
        if token in ("[", "{"):
            containers.append([])
        elif token in ("]", "}"):
            items = containers.pop()
            containers[-1].append(items if token == "]" else dict(zip(items[::2], items[1::2], strict=True)))  # noqa: S105
        else:
            containers[-1].append(json.loads(token))
    return containers[0][0]
