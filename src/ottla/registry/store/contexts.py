"""Contexts: name spaces for subjects and ids.

The subject `:.ctx:orders` is `orders` in the context `.ctx`, and `:.ctx:` stands for the whole context. Names without
a context belong to the default one, which is called `.`.
"""

from typing import Final

DEFAULT: Final = "."
WILDCARD: Final = ":*:"
"""A prefix that finds subjects in all contexts."""
GLOBAL: Final = ":.__GLOBAL:"
"""Configurations and modes of this context hold where a context has none of its own."""


def split(subject: str) -> tuple[str, str]:
    """Return the context of a subject and its name there."""
    if subject.startswith(":.") and (end := subject.find(":", 1)) > 0:
        return subject[1:end], subject[end + 1 :]
    return DEFAULT, subject


def qualified(context: str, name: str) -> str:
    """Return a name that means the same subject in every context."""
    return name if name.startswith(":") else f":{context}:{name}"


def plain(subject: str) -> str:
    """Return a subject as it is stored: without the name of the default context."""
    return subject.removeprefix(f":{DEFAULT}:")


def inside(context: str, name: str) -> str:
    """Return the subject that a schema of ``context`` means by a name, as it is stored."""
    return plain(qualified(context, name))


def is_context(subject: str) -> bool:
    """Return True if a name stands for a whole context, not for a subject."""
    return subject.startswith(":.") and split(subject)[1] == ""


def scope(subject: str | None) -> str | None:
    """Return the owner of the settings that hold for a subject without its own: its context, None for the default."""
    context = DEFAULT if subject is None else split(subject)[0]
    return None if context == DEFAULT else f":{context}:"


def covers(owner: str | None, subject: str) -> bool:
    """Return True if ``owner`` covers ``subject``: it is that subject, the subject's context, or None (global)."""
    return owner is None or owner == subject or (is_context(owner) and split(owner)[0] == split(subject)[0])
