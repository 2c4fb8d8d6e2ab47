"""Pull queries by key that the server answers itself, from the state that a worker process has leased to it."""

from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import astuple

from ottla.sql.codegen.overflow import OVERFLOW, FailOnOverflow, NumberOverflow
from ottla.sql.execution.leases import leased
from ottla.sql.execution.pull_query import selected_rows
from ottla.sql.execution.table_reader import TableReader
from ottla.sql.functions.catalog import functions_named, is_built_in
from ottla.sql.operators.environment import Environment, ignore
from ottla.sql.operators.topology import build
from ottla.sql.plan import ir
from ottla.sql.plan.steps import Plan
from ottla.sql.planner.pull_queries import PullPlan
from ottla.streams.errors import StoreUnavailableError
from ottla.streams.queries.local_store import LocalPartitions
from ottla.streams.queries.router import Router
from ottla.streams.topology import Topology

_FAIL_ON_OVERFLOW: Final = FailOnOverflow(ignore)


class KeyLookups:
    """The lookups in the table of one persistent query."""

    def __init__(self, plan: Plan) -> None:
        self.lease: str | None = None
        """The path of the worker's lease, once it is known."""
        self._plan = plan

    def accepts(self, plan: PullPlan) -> bool:
        """Return True for a lookup by key that cannot hang the server: it calls no function, and the table no UDF."""
        expressions = (*plan.expressions, *filter(None, [plan.condition]))
        return plan.keys is not None and not any(_functions_in(expressions)) and self._table is not None

    async def rows(self, plan: PullPlan) -> list[Sequence[Any]] | None:
        """Return the rows of an accepted query, or None if the worker has to be asked. Raises ``SqlError``."""
        if self.lease is None or (table := self._table) is None:
            return None
        try:
            with leased(self.lease) as local:
                self._partitions.local = local
                return await selected_rows(plan, table, _FAIL_ON_OVERFLOW)
        except StoreUnavailableError, NumberOverflow:  # Only the worker can report an overflow.
            return None

    @cached_property
    def _table(self) -> TableReader | None:
        if not all(map(is_built_in, _functions_in(self._plan))):
            return None
        topology = Topology("lookups")
        materialization = build(self._plan, topology, Environment(on_warning=_fail_on_overflow)).materialization
        assert materialization is not None
        self._partitions = LocalPartitions(topology)
        table = TableReader(Router(topology, self._partitions), materialization)
        return None if table.has_window_in_key else table


def _fail_on_overflow(subject: str, message: str) -> None:
    if subject == OVERFLOW:
        raise NumberOverflow(message)


def _functions_in(root: object) -> Iterator[str]:
    """Yield the names of the functions, but not of the operators, that a plan or its expressions call."""
    pending = [root]
    for part in pending:
        if isinstance(part, ir.Call | ir.AggregateCall | ir.TableCall) and functions_named(part.function):
            yield part.function
        if isinstance(part, Struct) and not isinstance(part, ir.Column | ir.Constant):
            pending += astuple(part)
        elif isinstance(part, tuple | list):
            pending += part
