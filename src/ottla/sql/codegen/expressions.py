"""Compiles typed expressions to Python statements for one row.

Python limits how deeply expressions and blocks nest. So a deep expression is cut by assignments, chains of conditions
and of branches are flat, and whatever would be in too many blocks becomes a function of its own, as lambdas do.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

from ottla.sql.codegen.code import Code, and_present, distinct, variable_code
from ottla.sql.codegen.operators import OPERATORS, compare
from ottla.sql.codegen.overflow import FailOnOverflow, OverflowPolicy
from ottla.sql.codegen.source import FunctionSource
from ottla.sql.codegen.writer import Writer, has_any_size
from ottla.sql.errors import SqlError
from ottla.sql.functions.budget import ELEMENT_COST, ROW_BUDGET, Budget
from ottla.sql.functions.catalog import scalar_function_of
from ottla.sql.functions.coercion import widens
from ottla.sql.plan import ir

_BLOCKS_MAX: Final = 10
_INLINE_DEPTH_MAX: Final = 8
_UNMETERED_READS_MAX: Final = 32
"""A clause that reads or copies text or containers no more often cannot do much more work than decoding its row."""
_COMPUTED_READS: Final = 8
"""What reading the result of a call counts for, since each call of a chain may multiply the size."""
_CONSTRUCTORS: Final = ("ARRAY", "MAP", "STRUCT")
_LAZY: Final = ("AND", "OR", "CASE", "CASE OF")
_INLINED_FUNCTIONS: Final = ("COALESCE", "IFNULL", "AS_VALUE")
_READING: Final = ("+", "||", "LIKE", "CAST", "EXACT CAST", *_CONSTRUCTORS)
_Input = ir.Column | ir.Variable
_Names = Mapping[_Input, str]


def emit(source: FunctionSource, expressions: Sequence[ir.Expression], columns: Sequence[str]) -> list[str]:
    """Write the statements that compute one clause from the variables ``columns``, and return the names of the results.

    An expression that fails is None, and is reported to ``source.on_error``. A result may be one of ``columns``.
    """
    copies = _copies(expressions)
    budget = Budget() if _needs_budget(expressions, len(copies)) else None
    if budget is not None:
        source.line(f"{source.bind(budget)}.left = {ROW_BUDGET}")
    inputs: _Names = {part: columns[part.index] for part in _inputs(expressions) if isinstance(part, ir.Column)}
    compiler = _Compiler(Writer(source, budget), inputs, _Folding())
    return [compiler.isolated(part, is_copy=index in copies).text for index, part in enumerate(expressions)]


def is_metered(expressions: Sequence[ir.Expression]) -> bool:
    """Return True if a clause has a budget for each row, which large values can exceed."""
    return _needs_budget(expressions, len(_copies(expressions)))


def row_function(
    expressions: Sequence[ir.Expression], on_error: Callable[[str], None]
) -> Callable[[Sequence[Any]], tuple[Any, ...]]:
    """Return the function that computes expressions for a row."""
    source = FunctionSource(on_error)
    indexes = {part.index for part in _inputs(expressions) if isinstance(part, ir.Column)}
    columns = [source.variable() for _ in range(max(indexes, default=-1) + 1)]
    for index in sorted(indexes):
        source.line(f"{columns[index]} = row[{index:d}]")
    source.line(f"return ({''.join(f'{result}, ' for result in emit(source, expressions, columns))})")
    return source.compile("row")


def constants(expressions: Sequence[ir.Expression], *, may_wrap: bool = False) -> list[Any]:
    """Return the values of expressions without columns. Raises ``SqlError`` if one fails, or overflows."""
    values = [expression.value for expression in expressions if isinstance(expression, ir.Constant)]
    if len(values) < len(expressions):
        errors: list[str] = []
        values = list(row_function(expressions, errors.append if may_wrap else FailOnOverflow(errors.append))(()))
        if errors:
            raise SqlError(errors[0])
    return values


def _copies(expressions: Sequence[ir.Expression]) -> set[int]:
    """Return the results whose size is paid for. One copy of each column is free: a list could multiply a value."""
    first = {part: index for index, part in reversed(list(enumerate(expressions))) if isinstance(part, ir.Column)}
    free = set(first.values())
    return {index for index, part in enumerate(expressions) if index not in free and has_any_size(part.type)}


def _inputs(expressions: Sequence[ir.Expression]) -> list[_Input]:
    """Return the columns that expressions use, and the parameters of lambdas around them."""
    parts = [part for expression in expressions for part in ir.walk(expression)]
    own = {parameter.number for part in parts if isinstance(part, ir.Lambda) for parameter in part.parameters}
    inputs = dict.fromkeys(part for part in parts if isinstance(part, ir.Column | ir.Variable))
    return [part for part in inputs if isinstance(part, ir.Column) or part.number not in own]


def _is_function(call: ir.Call) -> bool:
    return call.function not in OPERATORS and call.function not in _LAZY and call.function not in _CONSTRUCTORS


def _is_written_as_call(expression: ir.Expression) -> bool:
    """Return True for a function, also for one that is compiled like an operator."""
    return isinstance(expression, ir.Call) and (_is_function(expression) or expression.function in _INLINED_FUNCTIONS)


def _before_implicit_cast(expression: ir.Expression) -> ir.Expression:
    """Return an expression without its widening cast. A plan does not say whether that one was written out."""
    if isinstance(expression, ir.Call) and expression.function in ("CAST", "EXACT CAST"):
        (value,) = expression.arguments
        if widens(value.type, expression.type):
            return value
    return expression


def _needs_budget(expressions: Sequence[ir.Expression], reads: int) -> bool:
    for part in (part for expression in expressions for part in ir.walk(expression)):
        if isinstance(part, ir.Lambda):
            return True
        if isinstance(part, ir.Call) and (part.function in _READING or _is_function(part)):
            if part.function == "LIKE":
                pattern = part.arguments[1]
                if not isinstance(pattern, ir.Constant) or "_" in (pattern.value or ""):
                    return True
            elif _is_function(part) and scalar_function_of(part).cost is not None:
                return True
            for argument in part.arguments:
                if has_any_size(argument.type) and not isinstance(argument, ir.Constant):
                    reads += _COMPUTED_READS if isinstance(argument, ir.Call) else 1
    return reads > _UNMETERED_READS_MAX


class _Folding:
    """Finds the calls that are the same for every row. All of a clause are computed within one budget."""

    def __init__(self) -> None:
        self.budget = Budget()
        self._known: dict[int, bool] = {}

    def is_constant(self, expression: ir.Expression) -> bool:
        if not isinstance(expression, ir.Call):
            return isinstance(expression, ir.Constant)
        if (known := self._known.get(id(expression))) is None:
            known = self._known[id(expression)] = all(map(self.is_constant, expression.arguments)) and (
                not _is_function(expression) or scalar_function_of(expression).deterministic
            )
        return known


class _Compiler:
    def __init__(self, writer: Writer, inputs: _Names, folding: _Folding | None) -> None:
        self._writer = writer
        self._source = writer.source
        self._inputs = inputs
        self._folding = folding

    def isolated(self, expression: ir.Expression, *, is_copy: bool = False) -> Code:
        """Return a stored value that is NULL if its computation fails."""
        writer = self._writer
        may_fail, writer.may_fail = writer.may_fail, False
        with self._source.deferred() as lines:
            code = writer.stored(self.code(expression))
            if is_copy:
                writer.pay_sizes([code], [expression.type])
        code = writer.isolated(lines, code)
        writer.may_fail = may_fail
        return code

    def code(self, expression: ir.Expression) -> Code:
        match expression:
            case ir.Constant():
                return self._writer.constant(expression.value)
            case ir.Column() | ir.Variable():
                return variable_code(self._inputs[expression])
            case ir.Lambda():
                return self._lambda(expression)
            case ir.AggregateCall() | ir.TableCall():
                raise SqlError(f"{expression.function} is not a scalar function, and cannot be used here")
        if self._folding is not None and self._folding.is_constant(expression):
            return self._folded(expression, self._folding.budget)
        if expression.function in _LAZY or expression.function in _CONSTRUCTORS:
            code = self._nested(expression)
        else:
            compile_operand = self._argument if _is_written_as_call(expression) else self.code
            operands = list(map(compile_operand, expression.arguments))
            code = OPERATORS.get(expression.function, _function_call)(self._writer, expression, operands)
        return code if code.depth < _INLINE_DEPTH_MAX else self._cut(code)

    def _argument(self, argument: ir.Expression) -> Code:
        """Return an argument of a function. As in ksqlDB, a call that fails is NULL here, and the function still runs.

        An operator or a CAST that fails makes the function NULL instead.
        """
        if not _is_written_as_call(_before_implicit_cast(argument)):
            return self.code(argument)
        writer = self._writer
        may_fail = writer.may_fail
        writer.may_fail = False
        compile_call = self._call_of_function if self._source.depth > _BLOCKS_MAX else self.code
        with self._source.deferred() as lines:
            code = writer.stored(compile_call(argument))
        code = writer.isolated(lines, code, is_argument=True)
        writer.may_fail = may_fail or writer.budget is not None
        return code

    def _call_of_function(self, expression: ir.Expression) -> Code:
        function, inputs = self._function(expression, ())
        return self._writer.computed(f"{function}({', '.join(inputs)})", (), may_be_null=True)

    def _cut(self, code: Code) -> Code:
        stored = self._writer.stored(code)
        return stored.as_operand() if code.operands else stored

    def _nested(self, call: ir.Call) -> Code:
        """Return a call whose arguments are computed in blocks."""
        if self._source.depth > _BLOCKS_MAX:
            return self._call_of_function(call)
        if call.function in _CONSTRUCTORS:
            return self._constructor(call)
        return self._logic(call) if call.function in ("AND", "OR") else self._case(call)

    def _folded(self, call: ir.Call, budget: Budget) -> Code:
        """Compute a call now. If it fails, it has to do so for each row."""
        errors: list[str] = []
        policy = self._source.on_error
        report = policy.reporting_to(errors.append) if isinstance(policy, OverflowPolicy) else errors.append
        source = FunctionSource(report)
        source.line(f"return {_Compiler(Writer(source, budget), {}, None).isolated(call).text}")
        value = source.compile()()
        return _Compiler(self._writer, {}, None).code(call) if errors else self._writer.constant(value)

    def _function(self, body: ir.Expression, parameters: Sequence[ir.Variable]) -> tuple[str, list[str]]:
        """Compile a function. Return its name, and the variables to pass before its ``parameters``."""
        source = FunctionSource(self._source.on_error)
        writer = Writer(source, self._writer.budget)
        outer = [part for part in _inputs([body]) if part not in parameters]
        names = {part: source.variable() for part in (*outer, *parameters)}
        if parameters:
            writer.pay(str(ELEMENT_COST + sum(1 for _ in ir.walk(body))))
        code = writer.settled(_Compiler(writer, names, self._folding).code(body))
        if parameters:
            code = writer.stored(code)
            writer.pay_sizes([code], [body.type])
        source.line(f"return {writer.value(code)}")
        return self._source.bind(source.compile(*names.values())), [self._inputs[part] for part in outer]

    def _lambda(self, expression: ir.Lambda) -> Code:
        function, inputs = self._function(expression.arguments[0], expression.parameters)
        return Code(f"{self._source.bind(partial)}({function}, {', '.join(inputs)})" if inputs else function)

    def _logic(self, call: ir.Call) -> Code:
        """Evaluate operands until one decides. Otherwise the result is NULL if one of them is."""
        source, writer = self._source, self._writer
        steps = []
        for argument in call.arguments:
            with source.deferred() as lines:
                steps.append((lines, writer.settled(self.code(argument))))
        word, decisive = ("and", False) if call.function == "AND" else ("or", True)
        source.paste(steps[0][0])
        if not any(lines for lines, _ in steps[1:]) and not any(code.nulls for _, code in steps):
            text = f" {word} ".join(code.text for _, code in steps)
            return Code(f"({text})", depth=max(code.depth for _, code in steps) + 1)
        result = source.variable()
        source.line(f"{result} = {writer.value(steps[0][1])}")
        for lines, code in steps[1:]:
            with source.block(f"if {result} is not {decisive}"):
                source.paste(lines)
                operand = writer.assign(writer.value(code))
                source.line(f"if {operand} is not {not decisive}: {result} = {operand}")
        return variable_code(result) if any(code.nulls for _, code in steps) else Code(result)

    def _case(self, call: ir.Call) -> Code:
        source, writer = self._source, self._writer
        *branches, default = call.arguments
        operand = None
        if call.function == "CASE OF":
            operand = writer.stored(writer.settled(self.code(branches.pop(0))))
        result, outcomes = source.variable(), []

        def choose(outcome: ir.Expression) -> None:
            outcomes.append(self.code(outcome))
            source.line(f"{result} = {writer.value(outcomes[-1])}")
            source.line("break")

        with source.block("while True"):
            for when, outcome in zip(branches[::2], branches[1::2], strict=True):
                test = writer.settled(self.code(when))
                if operand is not None:
                    test = compare(writer, "=", [operand, test], [call.arguments[0].type, when.type])
                with source.block(f"if {and_present(test.text, test.nulls)}"):
                    choose(outcome)
            choose(default)
        return variable_code(result) if any(code.checked for code in outcomes) else Code(result)

    def _constructor(self, call: ir.Call) -> Code:
        """An element that fails is NULL, and leaves the others."""
        codes = list(map(self.isolated, call.arguments))
        self._writer.pay_sizes(codes, [argument.type for argument in call.arguments])
        values = [code.text for code in codes]
        if call.function == "ARRAY":
            return Code(self._writer.assign(f"[{', '.join(values)}]"))
        if call.function == "MAP":
            keys, values = values[::2], values[1::2]
        else:
            keys = [self._source.bind(field.name) for field in call.type.fields]
        return Code(self._writer.assign("{" + ", ".join(map("{}: {}".format, keys, values)) + "}"))


def _function_call(writer: Writer, call: ir.Call, operands: Sequence[Code]) -> Code:
    function, types = scalar_function_of(call), [argument.type for argument in call.arguments]
    operands = [writer.stored(writer.settled(code)) for code in operands]
    nulls = () if function.takes_nulls else distinct(*(code.nulls for code in operands))
    arguments, bind = ", ".join(code.text for code in operands), writer.source.bind
    if function.cost is not None:
        writer.pay(f"{bind(function.cost)}({arguments})", nulls)
    else:
        values = [index for index, argument in enumerate(call.arguments) if not isinstance(argument, ir.Lambda)]
        writer.pay_sizes([operands[index] for index in values], [types[index] for index in values])
    compute = function.compute if function.specialize is None else function.specialize(types)
    if function.may_overflow:
        arguments += f", {bind(writer.on_overflow)}"
    return writer.computed(f"{bind(compute)}({arguments})", nulls, may_be_null=True)
