"""Aggregates and window functions. DuckDB computes them, and a definition converts the result."""

from typing import Final

from ottla.analytics.postgres.dialect.builder import Builder, is_unpacked
from ottla.analytics.postgres.statements.trees import Node, arguments_of, renamed, with_arguments

# The type of the result depends on that of the argument.
_BY_ARGUMENT: Final = ("sum", "avg")
_SPREADS: Final = ("stddev", "stddev_pop", "stddev_samp", "variance", "var_pop", "var_samp")
# If one of these sums of squares is 0, DuckDB returns NaN, and PostgreSQL NULL.
_DIVISORS: Final = {
    "corr": ("regr_sxx", "regr_syy"),
    "regr_slope": ("regr_sxx", "regr_sxx"),
    "regr_intercept": ("regr_sxx", "regr_sxx"),
}
_OF_PAIRS: Final = ("covar_pop", "covar_samp", "regr_avgx", "regr_avgy", "regr_r2", "regr_sxx", "regr_sxy", "regr_syy")
_COLLECTING: Final = ("array_agg", "string_agg", "json_agg", "jsonb_agg")
_RENAMED: Final = {"every": "bool_and"}


def translate_aggregate(call: Node, builder: Builder) -> Node | None:
    """Return None unless the call is an aggregate or a window function that needs a translation."""
    name = call["function_name"].lower()
    arguments = arguments_of(call)
    orders = call.get("order_bys", {}).get("orders")
    if call["schema"]:
        return None
    if name in _COLLECTING and call["class"] == "FUNCTION" and call["distinct"] and arguments and not orders:
        # PostgreSQL sorts the values to find the distinct ones.
        template = builder.parser.expression("list(x ORDER BY $value)", value=arguments[0])
        call = call | {"order_bys": template["order_bys"]}
    if name in _BY_ARGUMENT and len(arguments) == 1:
        return _sum_or_mean(name, call, builder)
    if name in (*_SPREADS, *_OF_PAIRS, *_DIVISORS):
        return _statistic(name, call, builder)
    if name in _RENAMED:
        return renamed(call, _RENAMED[name])
    if name in ("json_agg", "jsonb_agg") and len(arguments) == 1:
        documents = builder.apply("[pg.to_json(_value) FOR _value IN $0]", renamed(call, "array_agg"))
        return _of_family(name, builder.call("_json_agg", documents, _of_argument_type(call)), builder)
    if name in ("json_object_agg", "jsonb_object_agg") and len(arguments) == 2:
        pair = builder.call("_json_member", *arguments)
        members = with_arguments(renamed(call, "string_agg"), [pair, builder.string(", ")])
        return _of_family(name, builder.apply("('{ ' || $0 || ' }')::JSON", members), builder)
    if name == "ntile":
        return builder.apply("$0::INTEGER", call)
    if name == "mode" and orders and not arguments:
        # Of equally frequent values, DuckDB takes the first.
        values = with_arguments(renamed(call, "array_agg"), [orders[0]["expression"]])
        return builder.apply("list_mode($0)", values)
    if name == "quantile_cont" and orders and len(arguments) == 1:
        # DuckDB would cut the result to the scale of a decimal.
        order = orders[0] | {"expression": builder.call("_as_double", orders[0]["expression"])}
        return call | {"order_bys": call["order_bys"] | {"orders": [order]}}
    return call if name in _COLLECTING else None


def _sum_or_mean(name: str, call: Node, builder: Builder) -> Node:
    [argument] = arguments_of(call)
    [typed] = _magnitudes(call, builder)
    # A month and 30 days are not distinct, but their summands would be.
    if call["distinct"] or is_unpacked(argument):
        return builder.call(f"_{name}", call, typed)
    if name == "sum":
        return builder.call("_sum", with_arguments(call, [builder.convert("_summand", argument)]), typed)
    summands = with_arguments(call, [builder.convert("_interval_summand", argument)])
    return builder.call("_mean", call, typed, renamed(summands, "sum"), renamed(summands, "count"))


def _statistic(name: str, call: Node, builder: Builder) -> Node:
    if name in _DIVISORS:
        divisors = (_statistic(divisor, renamed(call, divisor), builder) for divisor in _DIVISORS[name])
        return builder.call("_unless_constant", call, *divisors)
    match _magnitudes(call, builder):
        case [x] if name in _SPREADS:
            return builder.call("_spread", call, x)
        case [y, x]:
            return builder.call("_finite", call, y, x)
    return call


def _magnitudes(call: Node, builder: Builder) -> list[Node]:
    """Return an aggregate for each argument, by which a definition knows its type and tells an overflow."""
    largest = renamed(call, "max") | {"distinct": False}
    return [with_arguments(largest, [_magnitude(argument, builder)]) for argument in arguments_of(call)]


def _magnitude(argument: Node, builder: Builder) -> Node:
    if is_unpacked(argument):
        return argument | {"children": [builder.call("_magnitude", *argument["children"])]}
    return builder.convert("_magnitude", argument)


def _of_argument_type(call: Node) -> Node:
    """Return an aggregate that has the type of a call's argument. Its value is not used."""
    unfiltered = {"filter_expr": None} if call["class"] == "WINDOW" else {}  # As a window, it takes no FILTER.
    return renamed(call, "first") | {"distinct": False} | unfiltered


def _of_family(name: str, document: Node, builder: Builder) -> Node:
    return builder.call("_jsonb", document) if name.startswith("jsonb_") else document
