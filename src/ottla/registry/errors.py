"""The registry's errors, with the HTTP status and the error code of Confluent Schema Registry.

Clients match on the text, too. So each message begins with the phrase that Confluent's server sends for the same
error, and our explanation follows it.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from ottla.services.http import HttpError

INVALID_SCHEMA: Final = 42201
INVALID_RULE_SET: Final = 42210
UNKNOWN_LEADER: Final = 50004
REFERRERS_MAX: Final = 5
"""So many are named in one message."""


class RegistryError(HttpError):
    """HTTP status, Confluent's ``error_code`` and a message."""

    def __init__(self, status: int, code: int, message: str) -> None:
        super().__init__(status, message, code)


# 404


def subject_not_found(subject: str, explanation: str = "") -> RegistryError:
    return RegistryError(404, 40401, f"Subject '{subject}' not found. {explanation}".rstrip())


def version_not_found(subject: str, version: str) -> RegistryError:
    return RegistryError(404, 40402, f"Version {version} not found. Subject '{subject}' has no such version.")


def schema_not_found(explanation: str) -> RegistryError:
    return RegistryError(404, 40403, f"Schema not found: {explanation}")


def id_not_found(schema_id: int | str) -> RegistryError:
    """Return the error for an unknown schema id or GUID."""
    return RegistryError(404, 40403, f"Schema {schema_id} not found")


def already_soft_deleted(subject: str, version: int | None = None) -> RegistryError:
    message = f"{_target(subject, version)} was soft deleted. Set permanent=true to delete it permanently."
    return RegistryError(404, 40404 if version is None else 40406, message)


def not_soft_deleted(subject: str, version: int | None = None) -> RegistryError:
    message = (
        f"{_target(subject, version)} was not deleted first before being permanently deleted. "
        "Delete it without permanent=true, then repeat this request."
    )
    return RegistryError(404, 40405 if version is None else 40407, message)


def no_subject_config(subject: str | None) -> RegistryError:
    return RegistryError(404, 40408, _not_configured(subject, "compatibility"))


def no_subject_mode(subject: str | None) -> RegistryError:
    return RegistryError(404, 40409, _not_configured(subject, "mode"))


def association_not_found(resource: str) -> RegistryError:
    return RegistryError(404, 40410, f"Association for '{resource}' not found. Associations are not supported.")


# 409


def incompatible_schema(subject: str, reasons: Sequence[str]) -> RegistryError:
    phrase = f'Schema being registered is incompatible with an earlier schema for subject "{subject}"'
    return RegistryError(409, 409, f"{phrase}, details: {'; '.join(reasons)}")


# 422


def invalid_schema(explanation: str) -> RegistryError:
    return RegistryError(422, INVALID_SCHEMA, f"Invalid schema: {explanation}")


def version_out_of_sequence(subject: str, next_version: int) -> RegistryError:
    message = f"Version is not one more than previous version: the next version of '{subject}' is {next_version}"
    return RegistryError(422, INVALID_SCHEMA, message)


def invalid_version(version: str) -> RegistryError:
    message = (
        f"The specified version '{version}' is not a valid version id. "
        'Allowed values are between [1, 2^31-1] and the string "latest"'
    )
    return RegistryError(422, 42202, message)


def invalid_compatibility(setting: str, value: str, choices: Sequence[str]) -> RegistryError:
    """Return the error for an unknown compatibility ``level`` or ``policy``."""
    return RegistryError(422, 42203, _invalid_choice(f"compatibility {setting}", value, choices))


def invalid_mode(value: str, choices: Sequence[str]) -> RegistryError:
    return RegistryError(422, 42204, _invalid_choice("mode", value, choices))


def not_permitted(message: str) -> RegistryError:
    """Return the error that Confluent's server uses for many causes; the caller supplies the phrase of its cause."""
    return RegistryError(422, 42205, message)


class Referrer(NamedTuple):
    """A version that refers to another."""

    subject: str
    version: int
    deleted: bool

    def __str__(self) -> str:
        return f"{self.subject!r} version {self.version}{' (soft deleted)' if self.deleted else ''}"


class ReferenceExists(RegistryError):
    """A version cannot be deleted. ``referrers`` is empty if the user may not see any of them."""

    def __init__(self, subject: str, referrers: Sequence[Referrer]) -> None:
        named = ", ".join(map(str, referrers[:REFERRERS_MAX])) or "another subject"
        message = f"One or more references exist to the schema: '{subject}' is referenced by {named}"
        super().__init__(422, 42206, message)
        self.subject = subject
        self.referrers = list(referrers)


def invalid_subject(subject: str) -> RegistryError:
    message = (
        f"The specified subject {subject!r} is not a valid subject name. "
        "It must not be empty, name only a context, or contain control characters."
    )
    return RegistryError(422, 42208, message)


def schema_too_large(explanation: str) -> RegistryError:
    return RegistryError(422, 42209, f"Register operation failed because schema is too large: {explanation}")


def invalid_rule_set(explanation: str) -> RegistryError:
    return RegistryError(422, INVALID_RULE_SET, f"Invalid rule set: {explanation}")


def context_not_empty(context: str) -> RegistryError:
    message = f"The specified context '{context}' is not empty. Delete its subjects permanently first."
    return RegistryError(422, 42211, message)


def invalid_config(explanation: str) -> RegistryError:
    return RegistryError(422, 422, f"Invalid configuration: {explanation}")


# 500


def timed_out(explanation: str) -> RegistryError:
    return RegistryError(500, 50002, f"Operation timed out: {explanation}")


def forwarding_failed(explanation: str) -> RegistryError:
    return RegistryError(500, 50003, f"Error while forwarding the request to the leader: {explanation}")


def unknown_leader(explanation: str) -> RegistryError:
    return RegistryError(500, UNKNOWN_LEADER, f"Leader not known. {explanation}")


def _target(subject: str, version: int | None) -> str:
    return f"Subject '{subject}'" if version is None else f"Subject '{subject}' Version {version}"


def _not_configured(subject: str | None, setting: str) -> str:
    return (
        f"Subject '{subject}' does not have subject-level {setting} configured. "
        "Set defaultToGlobal=true to get the inherited value."
    )


def _invalid_choice(setting: str, value: str, choices: Sequence[str]) -> str:
    return f"Invalid {setting}. Valid values are {', '.join(choices)}; got {value!r}"
