"""A contract for `.importlinter`: no module imports itself through others.

Imports inside functions and under `TYPE_CHECKING` count too. They hide a cycle from the interpreter, but not from the
reader. import-linter's own `acyclic_siblings` compares whole packages, which the layer contracts do here.
"""

from __future__ import annotations

from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from typing import Any

from grimp import ImportGraph
from importlinter import Contract, ContractCheck, fields, output
from importlinter.application import contract_utils


class NoCycles(Contract):
    """Each import in `ignored_imports` must exist, so the list shrinks with the cycles."""

    ignored_imports: Any = fields.SetField(subfield=fields.ImportExpressionField(), required=False)

    def check(self, graph: ImportGraph, verbose: bool, **kwargs: Any) -> ContractCheck:
        contract_utils.remove_ignored_imports(graph, self.ignored_imports, contract_utils.AlertLevel.ERROR)
        cycle = find_cycle(graph)
        return ContractCheck(kept=not cycle, metadata={"cycle": cycle})

    def render_broken_contract(self, check: ContractCheck) -> None:
        output.print_error("These imports form a cycle. Move what the modules share into a module below them.")
        for importer, imported in pairwise(check.metadata["cycle"]):
            output.print_error(f"- {importer} -> {imported}", bold=False)


def find_cycle(graph: ImportGraph) -> list[str]:
    """Return the modules of one cycle, each importing the next, with the first one repeated at the end; or none."""
    importers = {module: sorted(graph.find_modules_that_directly_import(module)) for module in sorted(graph.modules)}
    try:
        TopologicalSorter(importers).prepare()
    except CycleError as error:
        return list(error.args[1])
    return []
