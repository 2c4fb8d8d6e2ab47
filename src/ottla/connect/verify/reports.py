"""The request and the response of ``POST /connectors/NAME/verify``. The command line imports it at its start."""

from collections.abc import Sequence
from typing import Annotated, Any, Final, Literal

from msgspec import Meta, Struct

LIMIT_MAX: Final = 100_000
TIMEOUT_SECONDS_MAX: Final = 86_400

Kind = Literal["missing", "extra", "different"]
"""As seen in the copy: the topic of a source, the table of a sink."""
Verdict = Literal["equal", "repaired", "different", "unknown"]
Compared = Literal["databases", "source", "sink"]
"""The source database with its copy, a source's tables with its topics, or a sink's topics with its tables."""
_WORST_FIRST: Final[tuple[Verdict, ...]] = ("different", "unknown", "repaired", "equal")


class VerifyRequest(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The body of the request."""

    tables: tuple[str, ...] = ()
    """Empty for all."""
    repair: bool = False
    timeout_seconds: Annotated[int, Meta(ge=1, le=TIMEOUT_SECONDS_MAX)] = 60
    """How long to wait for a connector that is behind."""
    limit: Annotated[int, Meta(ge=0, le=LIMIT_MAX)] = 1000
    """The most differences to list for each table. All are counted and repaired."""


class Difference(Struct, frozen=True, kw_only=True):
    """A key for which the copy differs."""

    key: Any
    kind: Kind
    columns: tuple[str, ...] = ()
    repaired: bool = False


class TableReport(Struct, frozen=True, kw_only=True):
    """The result for one table, or for several that share a topic. The counts are those from before a repair."""

    table: str
    topic: str | None = None
    verdict: Verdict
    reason: str | None = None
    """What could not be compared or repaired, and why."""
    rows: int = 0
    missing: int = 0
    extra: int = 0
    different: int = 0
    differences: tuple[Difference, ...] = ()


class Report(Struct, frozen=True, kw_only=True):
    """The result for a connector."""

    connector: str
    verdict: Verdict
    reason: str | None = None
    """Why no table could be compared."""
    compared: Compared | None = None
    indirect_reason: str | None = None
    """Why a sink's tables were compared with its topics, and not with a source database."""
    tables: tuple[TableReport, ...] = ()


class Progress(Struct, frozen=True):
    """What the verification is doing."""

    step: str
    count: int | None = None
    """The rows or records of this step so far."""


class Line(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A line of the response. The last one has the report."""

    progress: Progress | None = None
    report: Report | None = None


def summary(connector: str, compared: Compared, tables: Sequence[TableReport]) -> Report:
    """Return the report with the worst verdict of some tables."""
    verdict = min((table.verdict for table in tables), key=_WORST_FIRST.index)
    ordered = tuple(sorted(tables, key=lambda table: table.table))
    return Report(connector=connector, verdict=verdict, compared=compared, tables=ordered)
