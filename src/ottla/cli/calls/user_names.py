"""The name of a user as an argument: `ottla acl`, `ottla quota` and `ottla user` accept the same forms."""

from typing import Final

import click

_PREFIX: Final = "user:"


def parse_user(text: str) -> str:
    """Return the name of ``alice`` or ``User:alice``. Raises ``click.UsageError``."""
    name = text[len(_PREFIX) :] if text.lower().startswith(_PREFIX) else text
    if not name:
        raise click.UsageError("the name of the user is empty")
    return name


def parse_principal(text: str) -> str:
    """Return the principal of ``alice`` or ``User:alice``. Raises ``click.UsageError``."""
    return f"User:{parse_user(text)}"
