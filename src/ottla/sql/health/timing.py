"""Warns of results that depend on when an operator emits its rows, and therefore differ from a batch computation."""

from typing import Final

from ottla.sql.metastore.delays import Delays
from ottla.sql.metastore.lineage import Lineage, table_lookups
from ottla.sql.plan import steps
from ottla.sql.plan.tasks import has_cycle

EARLY_UNMATCHED: Final = (
    "an outer join without GRACE PERIOD emits a row as unmatched at once, even if its match follows. For only the rows "
    "that have no match, add a GRACE PERIOD after WITHIN"
)
BACKDATED_WINDOWS: Final = (
    "a table of this join is computed from sessions or final windows, whose changes have earlier timestamps than the "
    f"records that cause them, so events can meet the wrong rows. To join its current rows, write "
    f"{steps.CURRENT_CLAUSE} after the table"
)
CYCLIC_TABLE: Final = (
    "a table of this join comes from a join of a table with a subquery of the same table, which takes their changes in "
    "the order of arrival, so events can meet the wrong rows. RECOMPUTE the table that has that join"
)
DELAYED_EXPIRY: Final = (
    "this table has a TTL, and gets rows after newer ones from a join, final windows, OVER or a terminated query, so "
    "an aggregate can expire too early or too late. To end an aggregate after a gap in event time, use a SESSION window"
)
OVERTAKEN_TABLE: Final = (
    f"a table of this join gets its changes after newer events, and with {steps.JOIN_GRACE}=0 the events do not wait "
    "for them, so they can meet outdated rows. Remove that property"
)
DELAYED_CHANGES: Final = (
    "an aggregate that depends on the order of rows gets the changes of a table as they arrive, and some are delayed, "
    "so its order can differ between runs. Sort the list with ARRAY_SORT, or aggregate the stream before that table"
)


def timing_warnings(plan: steps.Plan, lineage: Lineage, delays: Delays) -> list[str]:
    """Return the warnings about a new query."""
    own = list(steps.walk(plan.root))
    tables = [step for join in table_lookups(plan) if not join.current for step in lineage.steps_before(join.right)]
    warnings = []
    if any(map(_is_eager_outer_join, own)):
        warnings.append(EARLY_UNMATCHED)
    if any(_stores_backdated_windows(step, lineage) for step in tables):
        warnings.append(BACKDATED_WINDOWS)
    if any(isinstance(step, steps.Join) and steps.is_table(step) and has_cycle(step) for step in tables):
        warnings.append(CYCLIC_TABLE)
    if any(map(delays.expires_delayed_rows, own)):
        warnings.append(DELAYED_EXPIRY)
    if any(map(delays.overtakes_table, own)):
        warnings.append(OVERTAKEN_TABLE)
    if any(map(delays.takes_rows_as_they_arrive, own)):
        warnings.append(DELAYED_CHANGES)
    return warnings


def _is_eager_outer_join(step: steps.Step) -> bool:
    if not isinstance(step, steps.Join) or step.within is None:
        return False
    return step.kind != "INNER" and step.within.eager


def _stores_backdated_windows(step: steps.Step, lineage: Lineage) -> bool:
    """The tombstone of a merged session has that session's last timestamp, and a final row that of its last record."""
    if not isinstance(step, steps.Materialize) or step.key.window is None:
        return False
    windows = (part.window for part in lineage.steps_before(step) if isinstance(part, steps.Aggregate))
    return step.key.window.kind == "SESSION" or any(window and window.emit_final for window in windows)
