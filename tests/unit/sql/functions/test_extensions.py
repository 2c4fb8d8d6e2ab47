"""User-defined functions: their types, their failures, and how they are loaded."""

from collections.abc import Callable, Iterator
from datetime import date
from decimal import Decimal
from functools import reduce
from pathlib import Path
from typing import Annotated, Any

import pytest

from ottla.sql.analysis.expressions import analyze
from ottla.sql.codegen.expressions import row_function
from ottla.sql.errors import SqlError
from ottla.sql.formats.internal import INTERNAL
from ottla.sql.functions import catalog
from ottla.sql.functions.extensions import adapters
from ottla.sql.functions.extensions.loading import ExtensionError, load_extensions
from ottla.sql.parser.expressions import parse_expression
from ottla.sql.plan import ir
from ottla.sql.types import BIGINT
from ottla.sql.udf import udaf, udf, udtf

IMPORT = "from ottla.sql.udf import udaf, udf, udtf\n"
FUNCTIONS = '''
from __future__ import annotations
import itertools, sys
from collections.abc import Iterator
from datetime import date, datetime, time
from decimal import Decimal
from typing import Annotated, TypedDict
from ottla.sql.udf import udaf, udf, udtf
from ._shared import FACTOR

class Point(TypedDict):
    x: float
    tags: list[str]

@udf
def scaled(number: int, factor: int = FACTOR) -> int:
    """Multiplies."""
    return number * factor

@udf(name="scaled")
def repeated(text: str | None, *more: str) -> str:
    return f"{text}{more}"

type Same[T] = T
type Day = Same[date]
type Money = Decimal
type Many[T = int] = Iterator[T]

@udf
def combined(day: Day, clock: time) -> datetime:
    return datetime.combine(day, clock)

@udf
def tagged(point: Point) -> Point:
    point["tags"].append("new")
    return point

@udf
def third(number: Annotated[int, "INT"]) -> dict[str, Annotated[Money, "DECIMAL(3, 2)"]]:
    return {"third": Decimal(number) / 3}

@udf
def faulty(case: int) -> list[int]:
    return [lambda: 1 / 0, sys.exit, lambda: "1", lambda: [True], lambda: None][case]()

@udtf
def count_up(end: int) -> Many:
    yield from range(end) if end >= 0 else itertools.count()

@udaf(name="product")
class Product:
    def __init__(self, start: int = 1) -> None:
        self.start = start // start * start
    def initial(self) -> list[int]:
        return [1]
    def add(self, state: list[int], factor: int) -> list[int]:
        state[0] *= factor
        return state
    def merge(self, earlier: list[int], later: list[int]) -> list[int]:
        return [earlier[0] * later[0]]
    def subtract(self, state: list[int], factor: int) -> list[int]:
        return [state[0] // factor]
    def result(self, state: list[int]) -> str:
        return str(self.start * state[0])
'''


@pytest.fixture(autouse=True)
def _unload() -> Iterator[None]:
    yield
    catalog.set_extensions(())


def load(directory: Path, **files: str) -> None:
    for name, text in files.items():
        (directory / f"{name}.py").write_text(text, encoding="utf-8")
    load_extensions(directory)


@pytest.fixture
def _loaded(tmp_path: Path) -> None:
    load(tmp_path, functions=FUNCTIONS, _shared="FACTOR = 2", again="from .functions import scaled")


def analyzed(text: str) -> ir.Expression:
    return analyze(parse_expression(text), lambda _: ir.Column(BIGINT, 0))


@pytest.mark.usefixtures("_loaded")
@pytest.mark.parametrize(
    ("text", "data_type", "expected", "error"),
    [
        ("scaled(4)", "BIGINT", 8, None),
        ("SCALED(4, -1)", "BIGINT", -4, None),
        ("scaled(4, NULL)", "BIGINT", None, None),
        ("scaled(CAST(NULL AS STRING))", "STRING", "None()", None),
        ("scaled('a', 'b', 'c')", "STRING", "a('b', 'c')", None),
        ("combined('1970-01-02', '00:00:01')", "TIMESTAMP", 86_401_000, None),
        (
            "tagged(STRUCT(x := 1e0, tags := ARRAY['old']))",
            "STRUCT<`X` DOUBLE, `TAGS` ARRAY<STRING>>",
            {"X": 1.0, "TAGS": ["old", "new"]},
            None,
        ),
        ("third(2)", "MAP<STRING, DECIMAL(3, 2)>", {"third": Decimal("0.67")}, None),
        ("third(30)['third']", "DECIMAL(3, 2)", None, "THIRD returned an invalid result: the value is out of range"),
        ("scaled(9223372036854775807)", "BIGINT", None, "out of range for BIGINT"),
        ("faulty(0)", "ARRAY<BIGINT>", None, "FAULTY raised ZeroDivisionError: division by zero"),
        ("faulty(1)", "ARRAY<BIGINT>", None, "FAULTY raised SystemExit"),
        ("faulty(2)", "ARRAY<BIGINT>", None, "str where list is expected"),
        ("faulty(3)", "ARRAY<BIGINT>", None, "bool where int is expected"),
        ("faulty(4)", "ARRAY<BIGINT>", None, None),
    ],
)
def test_scalar_function(text: str, data_type: str, expected: Any, error: str | None) -> None:
    errors: list[str] = []
    expression = analyzed(text)
    assert (str(expression.type), row_function([expression], errors.append)(())) == (data_type, (expected,))
    assert error in errors[0] if error else not errors


@pytest.mark.usefixtures("_loaded")
def test_table_function(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(adapters, "RESULTS_MAX", 3)
    call = analyzed("count_up(n)")
    assert isinstance(call, ir.TableCall)
    compute = catalog.table_function_of(call)
    assert (call.type, compute(3), compute(None)) == (BIGINT, [0, 1, 2], ())
    with pytest.raises(ValueError, match="more than 3 rows"):
        compute(-1)


@pytest.mark.usefixtures("_loaded")
def test_aggregate_function() -> None:
    errors: list[str] = []
    call = analyzed("product(n, 10)")
    assert isinstance(call, ir.AggregateCall)
    product = catalog.accumulator_of(call, errors.append)
    assert product.result is not None
    assert product.subtract is not None

    state = INTERNAL.deserialize(INTERNAL.serialize(reduce(product.add, [2, None, 2**62, 3], product.initial())))
    assert product.result(state) == "60"
    assert errors == ["PRODUCT.add returned an invalid result: the value is out of range for BIGINT"]
    assert product.result(product.initial()) == "10"
    assert product.result(product.subtract(product.merge(state, state), 2)) == "180"

    unknown = product.subtract(state, 0)
    assert product.result(product.merge(state, product.add(unknown, 1))) is None
    assert len(errors) == 2
    with pytest.raises(SqlError, match="PRODUCT raised ZeroDivisionError"):
        analyzed("product(n, 0)")


ONE = IMPORT + "@udf\ndef one() -> int: return 1\n"


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({"a": "x = (\n"}, r"cannot load .*a\.py: SyntaxError"),
        ({"a": "\nimport no_such_module"}, r"a\.py, line 2: ModuleNotFoundError"),
        ({"a": "raise SystemExit"}, "SystemExit"),
        ({"a": IMPORT + "@udf\ndef f(x) -> int: ..."}, "line 2: .* F: the parameter x of f needs an annotation"),
        ({"a": ONE.replace("one", "ucase")}, "defines UCASE, which is a built-in function"),
        ({"a": ONE, "b": ONE}, r"ONE is defined both in .*a\.py and in .*b\.py"),
        ({"a": ONE + "@udf(name='one')\ndef two() -> str: ..."}, r"defines ONE\(\), which conflicts"),
        ({"a": ONE + "@udtf(name='one')\ndef two(x: int) -> list[str]: ..."}, "which conflicts with ONE"),
    ],
)
def test_a_faulty_directory_is_an_error_and_loads_nothing(tmp_path: Path, files: dict[str, str], message: str) -> None:
    with pytest.raises(ExtensionError, match=message):
        load(tmp_path, **files)
    assert not catalog.functions_named("ONE")


def test_a_missing_directory_and_a_jar_are_errors(tmp_path: Path) -> None:
    with pytest.raises(ExtensionError, match="is not a readable directory"):
        load_extensions(tmp_path / "missing")
    (tmp_path / "functions.jar").touch()
    with pytest.raises(ExtensionError, match="written in Python"):
        load_extensions(tmp_path)


def test_entry_points_are_loaded_beside_the_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    metadata, directory = tmp_path / "example-1.dist-info", tmp_path / "ext"
    metadata.mkdir()
    directory.mkdir()
    (metadata / "METADATA").write_text("Name: example\nVersion: 1\n")
    (metadata / "entry_points.txt").write_text("[ottla.sql.functions]\nexample = example_sql_functions\n")
    (tmp_path / "example_sql_functions.py").write_text(ONE)
    monkeypatch.syspath_prepend(tmp_path)
    load(directory, local=ONE.replace("one", "two"))
    load_extensions(directory)
    assert row_function([analyzed("one() + two()")], pytest.fail)(()) == (2,)


def with_annotation(annotation: Any) -> Callable[..., Any]:
    def function(value: Any) -> int:
        return 0

    function.__annotations__["value"] = annotation
    return function


@pytest.mark.parametrize(
    ("decorator", "target", "message"),
    [
        (udf, with_annotation(set[int]), "has no SQL type"),
        (udf, with_annotation(int | str), "has no SQL type"),
        (udf, with_annotation(Decimal), "needs a precision and a scale"),
        (udf, with_annotation(Annotated[date, "INT"]), "cannot be INTEGER"),
        (udf, with_annotation(Annotated[int, "INTT"]), "unknown type"),
        (udf, lambda *, keyword: 0, "consists of ASCII letters"),
        (udf(name="f"), lambda *, keyword: 0, "keyword parameter"),
        (udf, "name", "pass a name as name="),
        (udtf, with_annotation(int), "returns Iterator"),
        (udaf, with_annotation(int), "initial is missing"),
    ],
)
def test_a_definition_that_sql_cannot_call_is_rejected(decorator: Any, target: Any, message: str) -> None:
    with pytest.raises(TypeError, match=message):
        decorator(target)
