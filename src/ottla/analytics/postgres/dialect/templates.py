"""Compiles the templates of ``format``, ``to_char``, ``to_date`` and ``to_timestamp`` into expressions of DuckDB.

An expression refers to the arguments as ``Builder.apply`` does: ``$0`` is the first after the template, or the value.
"""

import re
from typing import Final

from ottla.analytics.database import literal
from ottla.analytics.postgres.errors import PostgresError, SqlState, unsupported

_SPECIFIER: Final = re.compile(r"%%|%(?:(?P<position>[1-9]\d*)\$)?(?P<left>-*)(?P<width>[1-9]\d{0,5})?(?P<type>[sIL])")
_CONVERSIONS: Final = {
    "s": "coalesce(pg._output({0}), '')",
    "I": "coalesce(pg.quote_ident(pg._output({0})), pg._fail('null values cannot be formatted as an SQL identifier'))",
    "L": "coalesce(pg.quote_literal(pg._output({0})), 'NULL')",
}

_YEAR: Final = "if(year($0) > 0, year($0), 1 - year($0))"
_HOUR: Final = "(hour($0) + 11) % 12 + 1"
_OFFSET: Final = "pg._zone_offset($0)"
# The value and the number of digits.
_NUMBERS: Final = {
    "YYYY": (_YEAR, 4),
    "YYY": (f"{_YEAR} % 1000", 3),
    "YY": (f"{_YEAR} % 100", 2),
    "Y": (f"{_YEAR} % 10", 1),
    "IYYY": ("isoyear($0)", 4),
    "IY": ("isoyear($0) % 100", 2),
    "CC": ("century($0)", 2),
    "Q": ("quarter($0)", 1),
    "MM": ("month($0)", 2),
    "WW": ("(dayofyear($0) + 6) // 7", 2),
    "IW": ("week($0)", 2),
    "W": ("(day($0) + 6) // 7", 1),
    "DDD": ("dayofyear($0)", 3),
    "DD": ("day($0)", 2),
    "D": ("dayofweek($0) + 1", 1),
    "ID": ("isodow($0)", 1),
    "HH24": ("hour($0)", 2),
    "HH12": (_HOUR, 2),
    "HH": (_HOUR, 2),
    "MI": ("minute($0)", 2),
    "SS": ("second($0)", 2),
    "SSSS": ("hour($0) * 3600 + minute($0) * 60 + second($0)", 1),
}
_FRACTIONS: Final = {"MS": 3, "US": 6, **{f"FF{digits}": digits for digits in range(1, 7)}}
# The text and its padded width.
_WORDS: Final = {
    "Month": ("monthname($0)", 9),
    "Mon": ("monthname($0)[:3]", 0),
    "Day": ("dayname($0)", 9),
    "Dy": ("dayname($0)[:3]", 0),
}
_WORDS_IN_ALL_CASES: Final = {
    **_WORDS,
    **{name.upper(): (f"upper({text})", width) for name, (text, width) in _WORDS.items()},
    **{name.lower(): (f"lower({text})", width) for name, (text, width) in _WORDS.items()},
    **dict.fromkeys(("AM", "PM"), ("if(hour($0) < 12, 'AM', 'PM')", 0)),
    **dict.fromkeys(("am", "pm"), ("if(hour($0) < 12, 'am', 'pm')", 0)),
    "TZH": (f"{_OFFSET}[:3]", 0),
    "TZM": (f"{_OFFSET}[5:]", 0),
    "OF": (f"replace({_OFFSET}, ':00', '')", 0),
}
_OTHER_FIELDS: Final = ("Y,YYY", "IYY", "IDDD", "I", "J", "RM", "TZ", "SSSSS", "BC", "AD", "FX", "TM")
_DOTTED_FIELDS: Final = ("A.M.", "P.M.", "B.C.", "A.D.")
_UPPER_FIELDS: Final = (*_NUMBERS, *_FRACTIONS, *_OTHER_FIELDS, *_DOTTED_FIELDS, "TZH", "TZM", "OF")
_FIELDS: Final = sorted({*_UPPER_FIELDS, *map(str.lower, _UPPER_FIELDS), *_WORDS_IN_ALL_CASES}, key=len, reverse=True)
_TIME_PART: Final = re.compile(
    rf"(?P<fill>FM|fm)?(?P<field>{'|'.join(map(re.escape, _FIELDS))})(?P<suffix>TH|th|SP)?"
    r'|"(?P<quoted>(?:\\.|[^"])*)"?|FM|fm|(?:\\(?="))?(?P<other>.)',
    re.DOTALL,
)
_DIRECTIVES: Final = {
    "YYYY": "%Y",
    "MM": "%m",
    "DD": "%d",
    "HH24": "%H",
    "MI": "%M",
    "SS": "%S",
    "MON": "%b",
    "MONTH": "%B",
    "HH12": "%I",
    "HH": "%I",
    "AM": "%p",
    "PM": "%p",
    "US": "%f",
}
_NUMBER: Final = re.compile(
    r"(?P<fill>FM)?(?P<whole>[09](?:[,G]?[09])*)(?:[.D](?P<fraction>[09]+))?(?P<unit>%?)", re.IGNORECASE
)


def is_duckdb_format(template: str, argument_count: int) -> bool:
    """Return True for ``format('{}', x)``, whose arguments PostgreSQL would not use."""
    has_specifier = any(specifier["type"] for specifier in _SPECIFIER.finditer(template))
    return argument_count > 0 and not has_specifier and re.search(r"\{.*\}", template) is not None


def format_expression(template: str, argument_count: int) -> str:
    if "%" in _SPECIFIER.sub("", template):
        raise unsupported(f"the template {literal(template)} of format()", "Use %s, %I, %L and %%, with fixed widths.")
    parts = []
    end = 0
    position = 0
    for specifier in _SPECIFIER.finditer(template):
        parts.append(_text(template[end : specifier.start()]))
        end = specifier.end()
        if not specifier["type"]:
            parts.append("'%'")
            continue
        position = int(specifier["position"] or position + 1)
        if position > argument_count:
            raise PostgresError(SqlState.INVALID_PARAMETER_VALUE, "too few arguments for format()")
        text = _CONVERSIONS[specifier["type"]].format(f"${position - 1}")
        if specifier["width"]:
            padding = f"repeat(' ', {specifier['width']} - length({text}))"
            text = f"{text}, {padding}" if specifier["left"] else f"{padding}, {text}"
        parts.append(text)
    return f"concat({', '.join([*parts, _text(template[end:])])})"


def to_char_expression(template: str) -> str:
    if number := _NUMBER.fullmatch(template):
        return _number_expression(number)
    parts = ", ".join(map(_time_part, _TIME_PART.finditer(template)))
    # year() refuses a number, whose templates have the same letters.
    return f"if(isfinite($0) AND year($0) IS NOT NULL, concat({parts}), NULL)" if template else "NULL::TEXT"


def _time_part(part: re.Match[str]) -> str:
    field = part["field"]
    if not field:
        return _text(part["other"] or re.sub(r"\\(.)", r"\1", part["quoted"] or ""))
    if field.upper() in _NUMBERS and part["suffix"] != "SP":
        value, digits = _NUMBERS[field.upper()]
        text = f"printf('%0{1 if part['fill'] else digits}d', {value})"
        case = "upper" if part["suffix"] == "TH" else "lower"
        return f"{text}, {case}(pg._ordinal_suffix({value}))" if part["suffix"] else text
    if field.upper() in _FRACTIONS and not part["suffix"]:
        return f"printf('%06d', microsecond($0) % 1000000)[:{_FRACTIONS[field.upper()]}]"
    if field in _WORDS_IN_ALL_CASES and not part["suffix"]:
        text, width = _WORDS_IN_ALL_CASES[field]
        return f"rpad({text}, {width}, ' ')" if width and not part["fill"] else text
    raise unsupported(f"the pattern {part[0]} of to_char()", "DuckDB's strftime() has other patterns.")


def _number_expression(template: re.Match[str]) -> str:
    """For example, 1234.5 is `` 1,234.50`` with ``9,999.99``. A number that is too large has # for each digit."""
    whole = template["whole"].upper().replace("G", ",")
    fraction = template["fraction"] or ""
    places = whole.replace(",", "")
    if not re.fullmatch(r"[09]+|[09]{1,3}(,[09]{3})+", whole) or len(places) + len(fraction) > 38:
        raise unsupported(f"the template {literal(template[0])} of to_char()")
    arguments = [
        f"pg._with_scale($0, NULL::DECIMAL(38, {len(fraction)}))",
        len(places),
        len(places.lstrip("9")),
        len(fraction.rstrip("9")) if template["fill"] else len(fraction),
        "," in whole,
        literal(re.sub("[09]", "#", whole + (f".{fraction}" if fraction else ""))),
    ]
    text = f"pg._number_text({', '.join(map(str, arguments))})"
    width = len(whole) + len(fraction) + (2 if fraction else 1)
    padded = text if template["fill"] else f"lpad({text}, {width}, ' ')"
    return f"{padded} || '{template['unit']}'"


def strptime_format(template: str) -> str:
    """Return DuckDB's format for a template of ``to_date`` or ``to_timestamp``. It accepts less than PostgreSQL."""
    directives = []
    for part in _TIME_PART.finditer(template):
        if not part["field"]:
            directives.append((part["other"] or part["quoted"] or "").replace("%", "%%"))
        elif part["field"].upper() in _DIRECTIVES and not part["suffix"]:
            directives.append(_DIRECTIVES[part["field"].upper()])
        else:
            raise unsupported(f"the pattern {part[0]} for parsing", "DuckDB's strptime() has other patterns.")
    if "%Y" not in directives or ("%I" in directives) != ("%p" in directives):
        raise unsupported("a template without YYYY, or with only one of HH12 and AM,")
    return "".join(directives)


def _text(text: str) -> str:
    """Return a constant in which ``Builder.apply`` finds nothing to replace."""
    return literal(text) if re.fullmatch(r"[^$(]*", text) else f"decode(unhex('{text.encode().hex()}'))"
