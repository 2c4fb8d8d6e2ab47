"""What a Connect worker and a verification in a worker process say to each other."""

from typing import Any, Final

from msgspec import Struct

from ottla.connect.tasks.messages import Recapture, TaskSpecification
from ottla.connect.verify.reports import VerifyRequest

ENTRY_POINT: Final = "ottla.connect.verify.job:run_verification"


class VerifySpecification(Struct, frozen=True):
    """A connector, and what to do with it."""

    task: TaskSpecification
    request: VerifyRequest
    source: TaskSpecification | None = None
    """The change-capture source whose topics a sink reads, if there is exactly one."""
    indirect_reason: str | None = None
    """Why a sink has no ``source``."""


class StateRequest(Struct, frozen=True, tag=True):
    """Asks for the ``ConnectorState``."""

    of_source: bool = False


class ConnectorState(Struct, frozen=True, kw_only=True):
    """Whether a connector is at work, and how far a source is."""

    halted: str | None = None
    """Why it will not catch up."""
    has_failed: bool = False
    """It is halted by an error, not by its user."""
    waiting: str | None = None
    """What the status of its tasks says."""
    is_running: bool = False
    offsets: list[dict[str, Any]] = []
    """The committed offsets of a source, as the REST API has them."""


class Output(Struct, frozen=True, tag=True):
    """A line of the response, in JSON."""

    line: bytes


VerifyMessage = StateRequest | Recapture | Output
