"""Caches the plans of `SELECT columns FROM table WHERE key = literal;` by the text before the literal.

Parsing and planning such a lookup takes longer than running it.
"""

import re
from typing import Final

from msgspec.structs import replace

from ottla.sql.parser import ast
from ottla.sql.plan import ir
from ottla.sql.plan.relation import Relation
from ottla.sql.planner.pull_queries import PullPlan

PLANS_MAX: Final = 1000
_LOOKUP: Final = re.compile(r"\s*+((?:(?!--)[^'$;]){1,1000}=\s*+)(?:'([^'$]*+)'|([0-9]{1,18}))\s*+;\s*+", re.ASCII)
"""It excludes line comments, variables and escapes, so the literal is the last token and has its plain value."""
_INTEGER_ENDS: Final = {"int32": 1 << 31, "int64": 1 << 63}


class LookupPlans:
    """``version`` is that of the catalog: a plan holds for no other."""

    def __init__(self) -> None:
        self._plans: dict[tuple[str, int], tuple[str, PullPlan]] = {}

    def add(self, text: str, version: int, select: ast.Select, table: Relation, plan: PullPlan) -> None:
        """Keep the plan of a pull query, if it is such a lookup."""
        match = _LOOKUP.fullmatch(text)
        if match is None or table.window is not None or not plan.selects_columns:
            return
        match select.where, plan.condition, plan.keys:
            case ast.Operation(operator="="), ir.Call(arguments=(ir.Column(), ir.Constant())), ((ir.Constant(),),):
                if len(self._plans) == PLANS_MAX:
                    self._plans.clear()
                self._plans[match[1], version] = table.name, replace(plan, condition=None)

    def find(self, text: str, version: int) -> tuple[str, PullPlan] | None:
        """Return the table and the plan of a lookup that differs from an added one only in its key."""
        if (match := _LOOKUP.fullmatch(text)) is None or (match[1], version) not in self._plans:
            return None
        table, plan = self._plans[match[1], version]
        assert plan.keys is not None
        key_type, key = plan.keys[0][0].type, match[2] if match[3] is None else int(match[3])
        fits = key_type.kind == "string" if isinstance(key, str) else key < _INTEGER_ENDS.get(key_type.kind, 0)
        if not fits:
            return None
        return table, replace(plan, keys=((ir.constant(key_type, key),),))
