"""Compiles ``definitions/*.sql`` into DuckDB's macros.

    FUNCTION round(x float) AS round_even(x::DOUBLE, 0);
    FUNCTION round(x integer) AS x::DOUBLE;

A call takes the first form whose kinds of types match, and DuckDB's own function if none does. A body is in DuckDB's
SQL, and ``pg.name(...)`` calls another definition. Names that start with an underscore are only for the translation.
``Macros`` fills in ``{{places}}``, ``{{inexact}}`` and ``{{own_names}}``, which depend on the data.

The types are known only when DuckDB binds the query. Its overloads of macros choose by the cost of casts, which is
ambiguous. So a constant expression numbers the form, and ``from_json`` makes a type of that number, such as
``BOOLEAN[2]``, which only one overload accepts. The other forms are never bound.
"""

import json
import re
from collections.abc import Callable, Iterator
from functools import cache
from importlib.resources import files
from itertools import product
from typing import Final

from msgspec import Struct

from ottla.analytics.database import literal
from ottla.analytics.field_names import FieldNames

PLACES: Final = (18, 12, 6)
"""The decimal places that a quotient or a mean can have, of 38 digits."""

_PREFIX: Final = "_postgres_"
_SETTING: Final = re.compile(r"\{\{(places|inexact|own_names)\}\}")
_INT4: Final = "U?TINYINT|U?SMALLINT|INTEGER"
_INTEGER: Final = f"{_INT4}|UINTEGER|BIGINT"
_NUMERIC: Final = r"DECIMAL\(\d+,\d+\)|U?HUGEINT|UBIGINT"
# The kinds follow the types that clients see (values/types.py).
_KINDS: Final = {
    "int4": _INT4,
    "integer": _INTEGER,
    "numeric": _NUMERIC,
    "exact": f"{_INTEGER}|{_NUMERIC}",
    "quotient": r"DECIMAL\(38,(18|{{places}})\)",
    "quotient_multiple": r"DECIMAL\(38,(1[89]|2[0-8])\)",  # With more places, x % 1 is a double.
    "long_fraction": r"DECIMAL\(\d+,([7-9]|1[0-8])\)",
    "long_whole": r"DECIMAL\(\d+,(\d|1[0-7])\)",
    "real": "FLOAT",
    "float": "FLOAT|DOUBLE",
    "inexact": "{{inexact}}",
    "number": f"{_INTEGER}|{_NUMERIC}|FLOAT|DOUBLE",
    "boolean": "BOOLEAN",
    "text": "VARCHAR",
    "bytea": "BLOB",
    "json": "JSON",
    "nested": r"(STRUCT|MAP)\(.*\)",
    "element_row": r'STRUCT\("value" (JSON|VARCHAR)\)',
    "tuple": r"TUPLE\(.*\)",
    "with_times": r"(STRUCT|TUPLE)\(.*(TIMESTAMP|INTERVAL|BLOB).*\)",
    "arrays": r".*\[\d*\]\[\d*\]",
    "texts": r"VARCHAR\[\]",
    "array": r".*\[\d*\]",
    "date": "DATE",
    "time": "TIME",
    "timestamp": "TIMESTAMP(_M?S)?",
    "timestamptz": "TIMESTAMP WITH TIME ZONE",
    "interval": "INTERVAL",
    "null": '"NULL"',
}
_FORM: Final = re.compile(r'^FUNCTION "?([^"(]+)"?\(([^)]*)\) AS\s(.*?);$', re.MULTILINE | re.DOTALL)


class _Form(Struct, frozen=True, kw_only=True):
    parameters: list[str]
    kinds: list[str]
    """For each parameter its kinds, separated by bars. An empty string stands for any type."""
    body: str


class Macros:
    """Creates the macros in a database when a query first needs them."""

    def __init__(self, execute: Callable[[str], object]) -> None:
        self._execute = execute
        self._created: dict[str, str] = {}
        self._settings = {"places": str(PLACES[0]), "inexact": "DOUBLE", "own_names": _own_names(FieldNames())}

    def create_for(self, text: str) -> None:
        for macro in _needed_by(text):
            statement = _SETTING.sub(lambda name: self._settings[name[1]], _statements()[macro])
            if self._created.get(macro) != statement:
                self._execute(statement)
                self._created[macro] = statement

    def use_numbers(self, places: int = PLACES[0], *, keeps_doubles: bool = False) -> None:
        """Choose one of ``PLACES``, and whether ``sqrt`` and the like give doubles, from the next ``create_for`` on."""
        self._settings["places"] = str(places)
        self._settings["inexact"] = "none" if keeps_doubles else "DOUBLE"

    def has_setting(self, text: str, name: str) -> bool:
        """Return True if the macros of a query depend on ``places`` or ``inexact``."""
        return any("{{" + name + "}}" in _statements()[macro] for macro in _needed_by(text))

    def use_field_names(self, names: FieldNames) -> bool:
        """Give the keys of JSON the names that the fields have in records. Return True if that changes a macro."""
        previous = self._settings["own_names"]
        self._settings["own_names"] = _own_names(names)
        return self._settings["own_names"] != previous


def _own_names(names: FieldNames) -> str:
    """Return the body of ``_with_own_names(document, x)``."""
    pairs = []
    for in_sql, own in sorted(names.structs.items()):
        # The name of a type has a quote twice.
        tests = (f"contains(typeof([x]), {literal(name.replace(chr(34), chr(34) * 2))})" for name in in_sql)
        has_struct = " AND ".join(tests)
        for (name, own_name), before in product(zip(in_sql, own, strict=True), "{,"):
            if name != own_name:
                old, new = (literal(f"{before}{json.dumps(key, ensure_ascii=False)}:") for key in (name, own_name))
                pairs.append(f"[{old}, if({has_struct}, {new}, {old})]")
    renamed = "lambda _named, _pair: [replace(_named[1], _pair[1], _pair[2])]"
    return f"list_reduce([{', '.join(pairs)}], {renamed}, [document::VARCHAR])[1]::JSON" if pairs else "document"


def _needed_by(text: str) -> list[str]:
    """Return the macros that a text uses, each after those that it uses itself."""
    named = dict.fromkeys(re.findall(rf"\b{_PREFIX}\w+", text))
    return list(dict.fromkeys(needed for macro in named if macro in _statements() for needed in _with_callees(macro)))


@cache
def _with_callees(macro: str) -> list[str]:
    return [*_needed_by(_statements()[macro].partition("(")[2]), macro]


def calls(text: str, name: str) -> bool:
    """Return True if translated text names the macro of a definition."""
    return re.search(rf"\b{_macro_name(name)}\b", text) is not None


def is_defined(name: str, argument_count: int) -> bool:
    return any(len(form.parameters) == argument_count for form in _forms().get(name, ()))


def with_macro_names(text: str) -> str:
    """Replace each ``pg.name(`` or ``pg."operator"(`` by the name of its macro."""
    return re.sub(r'\bpg\."?([^"(\s]+)"?\(', lambda call: f"{_macro_name(call[1])}(", text)


def _macro_name(name: str) -> str:
    return _PREFIX + (name if name.isidentifier() else f"operator_{name.encode().hex()}")


@cache
def _forms() -> dict[str, list[_Form]]:
    forms: dict[str, list[_Form]] = {}
    for file in sorted(files(__package__).joinpath("definitions").iterdir(), key=lambda file: file.name):
        for name, signature, body in _FORM.findall(file.read_text(encoding="utf-8")):
            declared = [parameter.strip().partition(" ") for parameter in signature.split(",")]
            parameters = [parameter for parameter, _, _ in declared]
            kinds = [kind for _, _, kind in declared]
            forms.setdefault(name, []).append(_Form(parameters=parameters, kinds=kinds, body=with_macro_names(body)))
    return forms


@cache
def _statements() -> dict[str, str]:
    """Return the CREATE statement of each macro."""
    return {
        macro: f"CREATE OR REPLACE MACRO {macro}{', '.join(overloads)}"
        for name, forms in _forms().items()
        for macro, overloads in _macros(name, forms)
    }


def _macros(name: str, forms: list[_Form]) -> Iterator[tuple[str, list[str]]]:
    """Yield the name and the overloads of each macro of a function."""
    macro = _macro_name(name)
    entries = []
    for count in sorted({len(form.parameters) for form in forms}):
        choices = [form for form in forms if len(form.parameters) == count]
        if any(choices[-1].kinds):
            choices.append(_own_form(name, count))
        if len(choices) == 1:
            entries.append(f"({', '.join(choices[0].parameters)}) AS {choices[0].body}")
            continue
        overloads = [
            f"(form BOOLEAN[{number}], {', '.join(form.parameters)}) AS {form.body}"
            for number, form in enumerate(choices, 1)
        ]
        yield f"{macro}_{count}", overloads
        arguments = ", ".join(_arguments(count))
        # No common constants: DuckDB would take one that equals a key of GROUP BY for that column.
        types = [f"'\"BOOLEAN[{number}]\"'" for number, _ in enumerate(choices, 1)]
        cases = " ".join(
            f"WHEN {_condition(form)} THEN {name}" for form, name in zip(choices[:-1], types, strict=False)
        )
        chosen = f"from_json(' null', CASE {cases} ELSE {types[-1]} END)"
        entries.append(f"({arguments}) AS {macro}_{count}({chosen}, {arguments})")
    yield macro, entries


def _own_form(name: str, count: int) -> _Form:
    """Return the call of DuckDB's own function or operator."""
    arguments = _arguments(count)
    return _Form(parameters=arguments, kinds=[""] * count, body=f'"{name}"({", ".join(arguments)})')


def _arguments(count: int) -> list[str]:
    return [f"argument_{number}" for number in range(count)]


def _condition(form: _Form) -> str:
    tests = []
    for argument, kinds in zip(_arguments(len(form.kinds)), form.kinds, strict=True):
        if kinds:
            types = "|".join(_KINDS[kind] for kind in kinds.split("|"))
            # In a list, because typeof(NULL) is not a constant.
            tests.append(rf"regexp_full_match(typeof([{argument}]), '(?s)({types})\[\]')")
    return " AND ".join(tests)
