"""The dead-letter settings of a share group (KIP-1191), and their author, whose ACLs apply to the dead letters."""

from typing import Final, NamedTuple, Self

from ottla.model.topic_names import topic_name_problem

NAME_PREFIX: Final = "errors.deadletterqueue.topic.name.prefix"
AUTHOR: Final = "ottla.deadletterqueue.author"
"""A broker with an authorizer sets this key whenever a user sets the topic or its copy option."""

_BEFORE_HOST: Final = " from "


class Author(NamedTuple):
    """The user that made the settings. ACLs may name a host, so the user's address is needed too."""

    principal: str
    host: str

    @classmethod
    def parse(cls, text: str) -> Self | None:
        """Read a value of ``AUTHOR``, such as ``User:ann from 10.0.0.7``. Return None for any other text."""
        principal, _, host = text.rpartition(_BEFORE_HOST)
        return cls(principal, host) if principal else None

    def __str__(self) -> str:
        return f"{self.principal}{_BEFORE_HOST}{self.host}"


def name_problem(name: str, prefix: str) -> str | None:
    """Return the reason why no dead-letter topic can have this name, or None."""
    if name.startswith("__"):
        return "its name begins with __"
    if not name.startswith(prefix):
        return f"its name does not begin with {prefix!r} ({NAME_PREFIX})"
    return topic_name_problem(name)
