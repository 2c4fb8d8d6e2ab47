"""Calls of functions and operators. A call with a template, a pattern or a field needs a rule besides a definition."""

import re
from collections.abc import Callable
from functools import partial
from typing import Final

from ottla.analytics.postgres.dialect import patterns, templates
from ottla.analytics.postgres.dialect.builder import Builder, is_constant, is_unpacked, string_literal
from ottla.analytics.postgres.dialect.casts import has_exponent, translate_cast, with_typed_literals
from ottla.analytics.postgres.dialect.functions import calls, is_defined
from ottla.analytics.postgres.dialect.spelling import CALL_PREFIX, QUANTIFIERS, SPELLINGS
from ottla.analytics.postgres.errors import PostgresError, SqlState, unsupported
from ottla.analytics.postgres.statements.trees import Node, arguments_of, renamed, with_arguments

_Rule = Callable[[Builder, list[Node]], Node | None]
"""Takes the translated arguments. Returns None if it does not apply."""

_SYNONYMS: Final = {
    **{spelled: operator for operator, spelled in SPELLINGS.items()},
    "substr": "substring",
    "ceiling": "ceil",
    "pow": "power",
    "btrim": "trim",
    "row_to_json": "to_json",
    "char_length": "length",
    "character_length": "length",
    "position": "strpos",
}
_JSONB_BUILDERS: Final = ("to_jsonb", "jsonb_build_object", "jsonb_build_array", "jsonb_strip_nulls")
_WILDCARD_PATH: Final = re.compile(r"\$[.\[].*\*")
_INTERVAL_PARTS: Final = ("years", "months", "weeks", "days", "hours", "mins", "secs")
_WITH_TYPED_LITERALS: Final = ("@>", "<@", "&&", "||", "array_cat", "nullif", "greatest", "least")
_LIKE: Final = {"~~": "like_escape", "!~~": "not_like_escape", "~~*": "ilike_escape", "!~~*": "not_ilike_escape"}
_FIELDS: Final = {
    **dict.fromkeys(("s", "sec", "secs", "second", "seconds"), "second"),
    **dict.fromkeys(("ms", "msec", "msecs", "msecond", "mseconds", "millisecond", "milliseconds"), "millisecond"),
    **dict.fromkeys(("c", "cent", "century", "centuries"), "century"),
    **dict.fromkeys(("mil", "mils", "millennium", "millennia"), "millennium"),
    **dict.fromkeys(("y", "yr", "yrs", "year", "years"), "year"),
    "epoch": "epoch",
    "julian": "julian",
}


def translate_call(call: Node, builder: Builder) -> Node:
    """Return a call of a scalar function or an operator, whose arguments are translated."""
    name = call["function_name"].lower()
    if name.startswith(CALL_PREFIX):
        return renamed(call, name.removeprefix(CALL_PREFIX))
    if name == "make_interval" and not call["schema"]:
        return _make_interval(call, builder)
    # DuckDB reads x.f() as f(x), and has named arguments. Neither is PostgreSQL's.
    if call["schema"] or any(argument["name"] for argument in call.get("arguments", ())):
        return call
    arguments = arguments_of(call)
    if _is_duckdb_call(name, arguments):
        return call
    if name in _JSONB_BUILDERS:
        return builder.call("_jsonb", translate_call(renamed(call, name.replace("jsonb", "json")), builder))
    name = _SYNONYMS.get(name, name).replace("jsonb_", "json_")
    if name in ("@>", "<@"):
        arguments = [node if is_constant(node) else builder.convert("_struct_as_json", node) for node in arguments]
    if name in _WITH_TYPED_LITERALS:
        arguments = with_typed_literals(arguments, builder)
    rule = _RULES.get(name) if call["function_name"].lower() != "substr" else None  # It takes no pattern.
    if rule and (translated := rule(builder, arguments)):
        return translated
    if is_defined(name, len(arguments)) and not name.startswith("_") and not _is_same(name, arguments):
        return builder.call(name, *arguments)
    return with_arguments(call, arguments) if arguments else call


def _is_duckdb_call(name: str, arguments: list[Node]) -> bool:
    """Return True for arguments that only DuckDB has: ``*COLUMNS(...)``, and the star of ``* SIMILAR TO 'a.*'``."""
    match arguments:
        case [{"class": "STAR", "columns": False}, _] if name not in _LIKE:
            return True
    return name not in ("concat", "concat_ws") and any(map(is_unpacked, arguments))


def _make_interval(call: Node, builder: Builder) -> Node:
    parts = dict.fromkeys(_INTERVAL_PARTS, builder.parser.expression("0"))
    given = call.get("arguments", ())
    names = [argument["name"].lower() or name for argument, name in zip(given, _INTERVAL_PARTS, strict=False)]
    if len(parts.keys() & names) < len(given):
        message = f"the arguments of make_interval() are {', '.join(_INTERVAL_PARTS)}"
        raise PostgresError(SqlState.UNDEFINED_FUNCTION, message)
    parts.update((name, argument["expression"] | {"alias": ""}) for name, argument in zip(names, given, strict=True))
    return builder.call("make_interval", *parts.values())


def _rounding(name: str, builder: Builder, arguments: list[Node]) -> Node | None:
    match arguments:
        case [number, places] if builder.is_foldable(places):
            return builder.call(name, number, places, in_place_from=1)
        case [number, places]:
            return builder.call(f"_{name}_by_row", number, places)
    return None


def _sum_or_remainder(operator: str, builder: Builder, arguments: list[Node]) -> Node | None:
    """Refuse ``1e100 + 1`` and ``1 + 1e-20``, whose literals are doubles."""
    template = "{} % {}" if operator == "%" else f'pg."{operator}"({{}}, {{}})'
    match arguments:
        case [literal, other] if _may_be_double_literal(literal):
            return builder.apply(template.format("$0", "pg._beside_literal($1, $0)"), literal, other)
        case [other, literal] if _may_be_double_literal(literal) and operator != "%":
            return builder.apply(template.format("pg._beside_literal($1, $0)", "$0"), literal, other)
    return None


def _may_be_double_literal(node: Node) -> bool:
    """A translated literal has an exponent only if it is too large or too small for a decimal."""
    return has_exponent(node) or calls(node.get("function_name", ""), "_large_literal")


def _is_same(name: str, arguments: list[Node]) -> bool:
    """Return True for arithmetic on numbers as written, which stays a constant for the functions that need one."""
    are_numerals = all(node["class"] == "CONSTANT" and string_literal(node) is None for node in arguments)
    return name in ("+", "-", "*") and are_numerals and not any(map(has_exponent, arguments))


def _like(function: str, builder: Builder, arguments: list[Node]) -> Node | None:
    match arguments:
        case [text, {"function_name": quantifier} as call] if quantifier in QUANTIFIERS.values():
            [array] = arguments_of(call)
            template = builder.parser.expression("$array::VARCHAR[]", array=array)
            verdicts = f"[{function}($0, _like, '\\') FOR _like IN $1]"
            is_any = quantifier == QUANTIFIERS["any"]
            verdict = f"pg._has_verdict({verdicts}, true)" if is_any else f"NOT pg._has_verdict({verdicts}, false)"
            return builder.apply(verdict, text, translate_cast(template, builder))
        case [text, pattern] if not is_constant(pattern) or "\\" in str(builder.value(pattern)):
            return builder.parser.expression(f"{function}($text, $pattern, '\\')", text=text, pattern=pattern)
    return None


def _pattern(builder: Builder, pattern: Node, flags: list[Node], *, extracts: bool) -> Node:
    """Return a regular expression for DuckDB. ``flags`` has one argument or none."""
    if not all(map(is_constant, [pattern, *flags])):
        checked = builder.call("_unambiguous", pattern) if extracts else pattern
        return builder.call("_computed_pattern", checked, *(flags or [builder.string("")]))
    letters = "".join(builder.required_text(node, "flag of a regular expression") or "" for node in flags)
    text = builder.required_text(pattern, "regular expression")
    if text is None:
        return builder.string(None)
    return builder.string(patterns.regular_expression(patterns.with_longest_match(text) if extracts else text, letters))


def _matches(builder: Builder, arguments: list[Node]) -> Node | None:
    match arguments:
        case [text, pattern, *flags] if len(flags) <= 1:
            translated = _pattern(builder, pattern, flags, extracts=False)
            return builder.parser.expression("regexp_matches($text, $pattern)", text=text, pattern=translated)
    return None


def _similar(builder: Builder, arguments: list[Node]) -> Node:
    if not is_constant(arguments[1]):
        pattern = builder.apply("pg._computed_pattern($0, '')", builder.call("_computed_similar", arguments[1]))
    elif (text := builder.required_text(arguments[1], "pattern of SIMILAR TO")) is None:
        pattern = builder.string(None)
    else:
        pattern = builder.string(patterns.regular_expression(patterns.similar_pattern(text)))
    return builder.parser.expression("regexp_full_match($text, $pattern)", text=arguments[0], pattern=pattern)


def _replace(builder: Builder, arguments: list[Node]) -> Node | None:
    match arguments:
        case [text, pattern, new, *flags] if len(flags) <= 1:
            letters = "".join(str(builder.value(node) or "") for node in flags)
            if "l" in letters:
                return None  # Only DuckDB has this flag, for a literal pattern.
            if is_constant(new) and isinstance(value := builder.value(new), str):
                new = builder.string(patterns.replacement(value))
            else:
                new = builder.call("_computed_replacement", new)
            pattern = _pattern(builder, pattern, flags, extracts=True)
            first = "regexp_replace($0, $1, $2)"
            each = "regexp_replace($0, $1, $2, 'g')"
            if all(map(is_constant, flags)):
                return builder.apply(each if "g" in letters else first, text, pattern, new)
            return builder.apply(f"if(contains($3, 'g'), {each}, {first})", text, pattern, new, *flags)
    return None


def _extraction(definition: str, builder: Builder, arguments: list[Node]) -> Node | None:
    """Call a definition with the text, the pattern and the number of its groups."""
    match arguments:
        case [text, pattern, *flags] if len(flags) <= 1:
            count = 0 if definition == "_regexp_split" else _group_count(builder, pattern)
            pattern = _pattern(builder, pattern, flags, extracts=True)
            if definition != "_regexp_match":
                return builder.apply(f"pg.{definition}($0, $1, {count})", text, pattern)
            groups = ", ".join(f"regexp_extract_all($0, $1, {group})[1]" for group in range(1, count + 1) or [0])
            return builder.apply(f"if(regexp_matches($0, $1), [{groups}], NULL)", text, pattern)
    return None


def _group_count(builder: Builder, pattern: Node) -> int:
    return patterns.group_count(builder.required_text(pattern, "pattern of regexp_match()") or "")


def _substring(builder: Builder, arguments: list[Node]) -> Node | None:
    match arguments:
        case [_, pattern] if string_literal(pattern) is not None or _is_text_constant(pattern):
            return _extraction("_regexp_substring", builder, arguments)
    return None


def _is_text_constant(node: Node) -> bool:
    return (
        node["class"] == "CAST" and is_constant(node) and node["type_expr"]["type_name"].lower() in ("varchar", "text")
    )


def _concatenation(builder: Builder, arguments: list[Node]) -> Node | None:
    match [string_literal(argument) is not None for argument in arguments]:
        case [False, True]:
            return builder.call("_with_literal_after", *arguments)
        case [True, False]:
            return builder.call("_with_literal_before", *arguments)
    return None


def _sha256(builder: Builder, arguments: list[Node]) -> Node | None:
    """A literal is a ``bytea``, whose hash is one too. DuckDB's hash of text is in hexadecimal."""
    match arguments:
        case [data] if string_literal(data) is not None:
            return builder.call("sha256", translate_cast(builder.parser.expression("$data::bytea", data=data), builder))
    return None


def _format(builder: Builder, arguments: list[Node]) -> Node | None:
    if not arguments:
        return None
    if not is_constant(arguments[0]):
        operands = [f"${index}" for index in range(1, len(arguments))]
        texts = ", ".join(f"pg._output({value})" for value in operands)
        formatted = f"pg._computed_format($0, [{texts}]::VARCHAR[])"
        either = f"if(pg._is_duckdb_format($0), format($0, {', '.join(operands)}), {formatted})"
        return builder.apply(either if operands else formatted, *arguments)
    template = builder.required_text(arguments[0], "template of format()")
    values = arguments[1:]
    if template is None:
        return builder.string(None)
    if templates.is_duckdb_format(template, len(values)):
        return None
    return builder.apply(templates.format_expression(template, len(values)), *values)


def _to_char(builder: Builder, arguments: list[Node]) -> Node | None:
    match arguments:
        case [value, template]:
            text = builder.required_text(template, "template of to_char()")
            # A statement is described with the argument 1.
            is_example = text == "1" and string_literal(template) is None
            expression = templates.to_char_expression("" if is_example else text or "")
            return builder.apply(expression, builder.call("_date_as_instant", value))
    return None


def _parse_time(type_name: str, builder: Builder, arguments: list[Node]) -> Node | None:
    match arguments:
        case [value, template]:
            text = builder.required_text(template, "template of a date")
            if text is None or (text == "1" and string_literal(template) is None):
                return builder.parser.expression(f"NULL::{type_name}")
            return builder.apply(
                f"strptime($0, $1)::{type_name}", value, builder.string(templates.strptime_format(text))
            )
    return None


def _field(builder: Builder, node: Node) -> str:
    return _FIELDS.get((builder.required_text(node, "field of a date") or "").lower(), "")


def _part(result_type: str, builder: Builder, arguments: list[Node]) -> Node | None:
    match arguments:
        case [field, value] if field.get("function_name") != "list_value":
            if not is_constant(field):
                return builder.apply(f"pg._extract_by_row($0, $1){result_type}", field, value)
            name = _field(builder, field)
            if is_defined(f"_extract_{name}", 1):
                return builder.apply(f"pg._extract_{name}($0){result_type}", value)
            return builder.apply(f"pg._extract($0, $1){result_type}", field, value)
    return None


def _date_trunc(builder: Builder, arguments: list[Node]) -> Node | None:
    match arguments:
        case [field, value] if not is_constant(field):
            return builder.call("_truncate_by_row", field, builder.call("_date_as_instant", value))
        case [field, value]:
            years = {"century": 100, "millennium": 1000}.get(_field(builder, field))
            template = f"pg._truncate_years($0, $1, {years})" if years else "date_trunc($0, $1)"
            return builder.apply(template, field, builder.call("_date_as_instant", value))
        case [field, value, zone]:
            local = builder.apply("timezone($0, $1::TIMESTAMPTZ)", _zone(builder, zone), value)
            truncated = _date_trunc(builder, [field, local])
            return truncated and builder.apply("timezone($0, $1)", _zone(builder, zone), truncated)
    return None


def _timezone(builder: Builder, arguments: list[Node]) -> Node | None:
    match arguments:
        case [zone, value]:
            return builder.call("_at_time_zone", _zone(builder, zone), value)
    return None


def _zone(builder: Builder, zone: Node) -> Node:
    is_name = re.fullmatch(r"UTC|GMT|[A-Z]+/[\w/+-]+", string_literal(zone) or "", re.IGNORECASE)
    return zone if is_name else builder.call("_checked_zone", zone)


def _concat(separators: int, builder: Builder, arguments: list[Node]) -> Node | None:
    if len(arguments) <= separators:
        return None
    texts = [_output(builder, node) for node in arguments]
    return with_arguments(builder.parser.expression("concat_ws()" if separators else "concat()"), texts)


def _output(builder: Builder, node: Node) -> Node:
    if is_unpacked(node):
        return node | {"children": [builder.call("_output", *node["children"])]}
    return node if string_literal(node) is not None else builder.call("_output", node)


def _json_matches(function: str, builder: Builder, arguments: list[Node]) -> Node | None:
    """With a list of DuckDB's paths, or a wildcard in one, ``->`` returns a list."""
    match arguments:
        case [_, key] if key.get("function_name") == "list_value" or _WILDCARD_PATH.match(string_literal(key) or ""):
            return builder.apply(f"{function}(pg._document($0), $1)", *arguments, in_place_from=1)
    return None


def _json_path(definition: str, builder: Builder, arguments: list[Node]) -> Node | None:
    """Translate an operator whose right operand is an array of keys."""
    match arguments:
        case [document, path] if (text := string_literal(path)) is not None:
            try:
                return builder.call(definition, document, builder.array(text))
            except ValueError as error:
                raise unsupported(f"the path '{text}' ({error})") from None
        case [document, path]:
            return builder.call(definition, document, path)
    return None


def _json_extract_path(definition: str, builder: Builder, arguments: list[Node]) -> Node | None:
    if len(arguments) < 2 or str(builder.value(arguments[1])).startswith(("$.", "$[")):
        return None
    keys = with_arguments(builder.parser.expression("list_value()"), arguments[1:])
    return builder.call(definition, arguments[0], keys)


def _json_build_object(builder: Builder, arguments: list[Node]) -> Node:
    if len(arguments) % 2:
        raise PostgresError(SqlState.INVALID_PARAMETER_VALUE, "argument list must have even number of elements")
    members = [builder.call("_json_member", *pair) for pair in zip(arguments[::2], arguments[1::2], strict=True)]
    items = with_arguments(builder.parser.expression("list_value()"), members)
    return builder.apply("pg._json_list('{', $0, ', ', '}')", items)


def _json_build_array(builder: Builder, arguments: list[Node]) -> Node:
    documents = [builder.call("to_json", argument) for argument in arguments]
    items = with_arguments(builder.parser.expression("list_value()"), documents)
    return builder.apply("pg._json_list('[', $0, ', ', ']')", items)


_RULES: Final[dict[str, _Rule]] = {
    **{operator: partial(_like, function) for operator, function in _LIKE.items()},
    **dict.fromkeys(("~", "regexp_matches", "regexp_like"), _matches),
    **{operator: partial(_sum_or_remainder, operator) for operator in "+-%"},
    "regexp_full_match": _similar,
    "regexp_replace": _replace,
    "regexp_match": partial(_extraction, "_regexp_match"),
    "regexp_split_to_array": partial(_extraction, "_regexp_split"),
    "substring": _substring,
    "round": partial(_rounding, "round"),
    "trunc": partial(_rounding, "trunc"),
    "||": _concatenation,
    "sha256": _sha256,
    "format": _format,
    "to_char": _to_char,
    "to_date": partial(_parse_time, "DATE"),
    "to_timestamp": partial(_parse_time, "TIMESTAMPTZ"),
    "extract": partial(_part, ""),
    "date_part": partial(_part, "::DOUBLE"),
    "date_trunc": _date_trunc,
    "timezone": _timezone,
    "concat": partial(_concat, 0),
    "concat_ws": partial(_concat, 1),
    "->": partial(_json_matches, "json_extract"),
    "->>": partial(_json_matches, "json_extract_string"),
    "#>": partial(_json_path, "_json_at"),
    "#>>": partial(_json_path, "_json_text_at"),
    "?|": partial(_json_path, "_json_has_any"),
    "?&": partial(_json_path, "_json_has_all"),
    "json_extract_path": partial(_json_extract_path, "_json_at"),
    "json_extract_path_text": partial(_json_extract_path, "_json_text_at"),
    "json_build_object": _json_build_object,
    "json_build_array": _json_build_array,
}
