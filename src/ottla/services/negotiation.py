"""Content negotiation with the ``Accept`` header (RFC 9110, section 12.5.1)."""

from collections.abc import Sequence
from contextlib import suppress


def preferred(accept: str, offered: Sequence[str], *, in_order_of_header: bool = False) -> str | None:
    """Return the media type with the highest weight, of several the first; None if the header allows none.

    With ``in_order_of_header``, the types that the header names come first, in its order.
    """
    weights = dict(_weighted(entry) for entry in accept.lower().split(",") if entry.strip()) or {"*/*": 1.0}
    if in_order_of_header:
        offered = [*(name for name in weights if name in offered), *offered]

    def weight(media_type: str) -> float:
        ranges = (media_type, f"{media_type.partition('/')[0]}/*", "*/*", "*")
        return next((weights[name] for name in ranges if name in weights), 0.0)

    best = max(offered, key=weight)
    return best if weight(best) > 0 else None


def _weighted(entry: str) -> tuple[str, float]:
    media_range, *parameters = (part.strip() for part in entry.split(";"))
    for parameter in parameters:
        if parameter.startswith("q="):
            with suppress(ValueError):
                return media_range, float(parameter[2:])
    return media_range, 1.0
