"""The rules that keep tests from failing by chance, read from the syntax tree of every module in `tests`.

No assertion has an upper bound on elapsed time, and all randomness has a seed. A line that has to break a rule says
why in a comment that begins with `# tidy:`. `tools/tidy.py` runs these checks. The rule against default ports is
enforced while the tests run, by `tests/harness/default_ports.py`.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from itertools import pairwise

Found = Iterator[tuple[int, str]]

CLOCKS = frozenset({"time", "monotonic", "perf_counter", "process_time", "thread_time"})
ENTROPY = frozenset({"SystemRandom", "urandom", "uuid1", "uuid4", "token_bytes", "token_hex", "token_urlsafe"})
GENERATORS = frozenset({"Random", "default_rng"})
# Every clock in this suite is simulated.
SIMULATED = "simulation/"
UPPER_BOUND = (
    "an upper bound on elapsed time fails on a busy machine: "
    "assert an order of events, or use harness.clocks.Stopwatch or harness.work.lines_at_most"
)
_EXCUSE = re.compile(r"# tidy: \S")
# Most modules match neither pattern, and need not be parsed.
_MAY_READ_CLOCK = re.compile(rf"\b(?:{'|'.join(sorted(CLOCKS))})(?:_ns)?\(\)")
_MAY_DRAW = re.compile("|".join([*sorted(ENTROPY | GENERATORS), "import random", "from random", "import secrets"]))


def check_module(path: str, text: str) -> list[tuple[int, str]]:
    """Return the line and the description of each breach in one module; `path` is relative to `tests`."""
    may_read_clock = _MAY_READ_CLOCK.search(text) and not path.startswith(SIMULATED)
    may_draw = _MAY_DRAW.search(text)
    if not may_read_clock and not may_draw:
        return []
    tree = ast.parse(text)
    found: set[tuple[int, str]] = set()
    if may_read_clock:
        found.update(_upper_bounds(tree))
    if may_draw:
        found.update(_unseeded(tree))
    lines = text.split("\n")
    return sorted((line, message) for line, message in found if not _EXCUSE.search(lines[line - 1]))


def _upper_bounds(tree: ast.Module) -> Found:
    functions = [node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)]
    timers = {function.name for function in functions if _Times(function, set()).returns_duration()}
    for function in functions:
        times = _Times(function, timers)
        for node in ast.walk(function):
            if isinstance(node, ast.Assert) and any(map(times.is_duration, _bounded_above(node.test))):
                yield node.lineno, UPPER_BOUND


def _bounded_above(condition: ast.expr) -> Iterator[ast.expr]:
    """Yield the expressions that must be small enough for the condition to hold."""
    for node in ast.walk(condition):
        if isinstance(node, ast.Compare):
            for operator, (left, right) in zip(node.ops, pairwise([node.left, *node.comparators]), strict=True):
                if isinstance(operator, ast.Lt | ast.LtE) or _called(right) == "approx":
                    yield left
                elif isinstance(operator, ast.Gt | ast.GtE):
                    yield right


class _Times:
    """The variables of a function that hold readings of a clock, and those that hold durations."""

    def __init__(self, function: ast.AST, timers: set[str]) -> None:
        self._function = function
        self._timers = timers
        self._readings: set[str] = set()
        self._durations: set[str] = set()
        for name, value in _assignments(function):
            if self._is_reading(value):
                self._readings.add(name)
            elif self.is_duration(value):
                self._durations.add(name)

    def returns_duration(self) -> bool:
        results = (node.value for node in ast.walk(self._function) if isinstance(node, ast.Return | ast.Yield))
        return any(result is not None and self.is_duration(result) for result in results)

    def is_duration(self, node: ast.expr) -> bool:
        match node:
            case ast.BinOp(left=left, op=ast.Sub(), right=right) if self._is_reading(left):
                return not isinstance(right, ast.Constant)
            case ast.BinOp(left=left, right=right):
                return self.is_duration(left) or self.is_duration(right)
            case ast.Name(id=name):
                return name in self._durations
            case ast.Await(value=value) | ast.Subscript(value=value) | ast.ListComp(elt=value):
                return self.is_duration(value)
            case ast.Call(args=arguments) if _called(node) in {"abs", "max", "min", "round", "sum"}:
                return any(map(self.is_duration, arguments))
        return _called(node) in self._timers

    def _is_reading(self, node: ast.expr) -> bool:
        if isinstance(node, ast.Name):
            return node.id in self._readings
        return isinstance(node, ast.Call) and not node.args and _called(node).removesuffix("_ns") in CLOCKS


def _assignments(function: ast.AST) -> Iterator[tuple[str, ast.expr]]:
    """Yield the values that are assigned to a variable or appended to one, in the order of the source."""
    statements = (node for node in ast.walk(function) if isinstance(node, ast.Assign | ast.Expr))
    for statement in sorted(statements, key=lambda node: node.lineno):
        match statement:
            case ast.Assign(targets=[ast.Name(id=name)], value=value):
                yield name, value
            case ast.Expr(value=ast.Call(func=ast.Attribute(value=ast.Name(id=name), attr="append"), args=[value])):
                yield name, value


def _unseeded(tree: ast.Module) -> Found:
    # Many tests name their own generator `random`; those modules do not import the module of that name.
    imported = {alias.name for node in ast.walk(tree) if isinstance(node, ast.Import) for alias in node.names}
    modules = imported & {"random", "secrets"}
    for node in ast.walk(tree):
        match node:
            case ast.Call() if _called(node) in ENTROPY:
                yield node.lineno, f"{_called(node)} differs in every run: use harness.seeds or harness.names"
            case ast.Call(args=arguments) if _called(node) in GENERATORS:
                if not arguments or any(map(_reads_clock, arguments)):
                    yield node.lineno, "a generator without a fixed seed: use harness.seeds"
            case ast.Call(func=ast.Attribute(value=ast.Name(id=module))) if module in modules:
                yield node.lineno, f"{module}.{_called(node)} has no seed: use Random(seeds.seed())"
            case ast.ImportFrom(module="random", names=names) if any(alias.name != "Random" for alias in names):
                yield node.lineno, "the functions of the module random have no seed: use Random(seeds.seed())"


def _reads_clock(node: ast.expr) -> bool:
    return any(_called(part).removesuffix("_ns") in CLOCKS for part in ast.walk(node))


def _called(node: ast.AST) -> str:
    """Return the name of the function or method that `node` calls; an empty text if it is not a call."""
    match node:
        case ast.Call(func=ast.Attribute(attr=name) | ast.Name(id=name)):
            return name
    return ""
