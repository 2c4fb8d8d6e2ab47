"""Which changes of a program outdate its snapshots, and which states get one."""

import os
import subprocess
import sys
from collections import defaultdict
from dataclasses import dataclass, make_dataclass
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from ottla.client import ConfigError, EventStore
from ottla.client._history import code_digest
from ottla.client._history.state_fold import StateFold

PROGRAM = """
import collections, enum, functools, logging, types, typing
from dataclasses import dataclass, field
from decimal import Decimal
from msgspec import Struct
from ottla.client import upgrade_from
from ottla.client._history.state_fold import StateFold

logger = logging.getLogger("bank")
RATES = {"eur": Decimal("1.1"), "tags": {"a", "b", "c", "d"}}

class Request:
    def __getattribute__(self, name):
        raise RuntimeError("outside of a request")

settings = types.SimpleNamespace(floor=11, request=Request())

class Table(dict):
    pass

class Cents(int):
    pass

class Band(typing.NamedTuple):
    low: int

    def width(self):
        return 21

RATES["more"] = (Table(usd=22), Cents(23), Band(0), collections.deque([24]))

type Tree = dict[str, Tree] | bool

class Fees:
    waived: Tree
    ledger: OnlyForTypeCheckers | int

    def flat(self):
        return 26

RATES["fees"] = Fees

class Tier(enum.Enum):
    GOLD = "gold"

@upgrade_from("Old", lambda fields: fields | {"amount": 5})
class Paid(Struct):
    amount: int = 6

@dataclass
class Limits:
    daily: int = 7

@dataclass
class Account:
    balance: int = 0
    tier: Tier = Tier.GOLD
    limits: "Limits | None" = None
    log: list[int] = field(default_factory=list)

    @property
    def fee(self):
        return 8

    def annotate(self):
        return 25

@functools.cache
def rounded(amount, digits=2):
    return round(amount, digits)

@functools.singledispatch
def bonus(event):
    return 0

@bonus.register(Paid)
def _(event):
    return 9

def make(factor):
    def fold(state, event):
        logger.debug("folding %s", settings.floor)
        state.balance += factor * rounded(sum(RATES[name] for name in ["eur"])) - state.fee + bonus(event)
        return state
    return fold

digest = StateFold(Account, make(3), inputs=(Paid,)).digest
"""
MODELS = """
from pydantic import BaseModel, Field, field_validator

class Account(BaseModel):
    balance: int = Field(0, ge=-10)
    log: list[int] = Field(default_factory=list)

    @field_validator("balance")
    @classmethod
    def positive(cls, value):
        return abs(value)

models = StateFold(Account, make(3), inputs=(Paid,))
assert models.deserialize(models.serialize(Account(balance=1))) == Account(balance=1)
digest += models.digest
"""
CHANGES = [
    ("balance +=", "balance -="),
    ('"1.1"', '"1.2"'),
    ('"gold"', '"golden"'),
    ('"amount": 5', '"amount": 4'),
    ("int = 6", "int = 4"),
    ("int = 7", "int = 4"),
    ("daily", "weekly"),
    ("Tree] | bool", "Tree] | int"),
    ("balance: int", "balance: float"),
    ("return 8", "return 4"),
    ("digits=2", "digits=4"),
    ("round(amount", "pow(amount"),
    ("return 9", "return 4"),
    ("floor=11", "floor=4"),
    ("make(3)", "make(4)"),
    ("return 21", "return 4"),
    ("usd=22", "usd=4"),
    ("Cents(23)", "Cents(4)"),
    ("[24]", "[4]"),
    ("return 25", "return 4"),
    ("return 26", "return 4"),
    ("Checkers | int", "Checkers | str"),
]


def digest_of(program: str, monkeypatch: pytest.MonkeyPatch, name: str = "bank") -> bytes:
    module = ModuleType(name)
    monkeypatch.setitem(sys.modules, name, module)
    exec(program, vars(module))
    digest: bytes = module.digest
    return digest


def test_each_change_of_behaviour_changes_the_digest(monkeypatch: pytest.MonkeyPatch) -> None:
    digest = digest_of(PROGRAM, monkeypatch)
    assert digest_of("# A comment.\n" + PROGRAM, monkeypatch, "moved") == digest
    assert [old for old, new in CHANGES if digest_of(PROGRAM.replace(old, new), monkeypatch) == digest] == []


def test_a_variable_does_not_count_for_having_the_name_of_a_field(monkeypatch: pytest.MonkeyPatch) -> None:
    assert digest_of("balance = 1" + PROGRAM, monkeypatch) == digest_of("balance = 2" + PROGRAM, monkeypatch)


def digest_with(constant: str, monkeypatch: pytest.MonkeyPatch) -> bytes:
    program = f"""
import argparse, array, collections, ipaddress, logging, operator, queue, random, re, statistics, string, struct
from ottla.client._history.state_fold import StateFold
CONSTANT = {constant}
digest = StateFold(int, lambda state, event: CONSTANT, inputs=()).digest
"""
    return digest_of(program, monkeypatch)


@pytest.mark.parametrize(
    "constant",
    [
        "operator.attrgetter('field1')",
        "operator.itemgetter(1)",
        "operator.methodcaller('get', 1)",
        "collections.defaultdict(lambda: 1)",
        "collections.deque(maxlen=1)",
        "dict(tea=1).get",
        "(1).__add__",
        "re.compile('1').match",
        "string.Template('$a 1')",
        "t'{1}'",
        "ipaddress.ip_network('127.1.0.0/24')",
        "array.array('i', [1])",
        "struct.Struct('1s')",
        "argparse.Namespace(rate=1)",
        "statistics.NormalDist(1)",
    ],
)
def test_objects_of_the_standard_library_count_with_their_values(
    constant: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    digest = digest_with(constant, monkeypatch)
    assert digest_with(constant, monkeypatch) == digest
    assert digest_with(constant.replace("1", "2"), monkeypatch) != digest


@pytest.mark.parametrize("constant", ["random.Random({}).choice", "logging.getLogger('bank{}')", "queue.Queue({})"])
def test_the_state_of_a_process_does_not_count(constant: str, monkeypatch: pytest.MonkeyPatch) -> None:
    assert digest_with(constant.format(1), monkeypatch) == digest_with(constant.format(2), monkeypatch)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("statement", "call"),
    [
        ("from rules.fees import monthly", "monthly"),
        ("import rules.fees", "rules.fees.monthly"),
        ("import rules", "rules.monthly"),
    ],
)
def test_a_helper_counts_although_it_is_imported_lazily(tmp_path: Path, statement: str, call: str) -> None:
    """Python 3.14 ignores `__lazy_modules__`."""
    lazily = "__lazy_modules__ = ['rules', 'rules.fees']\n"
    program = f"""{lazily}{statement}
from ottla.client._history.state_fold import StateFold
print(StateFold(int, lambda state, event: state + {call}(), inputs=()).digest)
"""
    (tmp_path / "rules").mkdir()
    (tmp_path / "rules" / "__init__.py").write_text(f"{lazily}from rules.fees import monthly\n")

    def digest(fee: int) -> bytes:
        (tmp_path / "rules" / "fees.py").write_text(f"def monthly():\n    return {fee}\n")
        return subprocess.check_output([sys.executable, "-B", "-c", program], cwd=tmp_path)

    assert digest(1) == digest(1) != digest(2)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("statement", "call"),
    [
        ("from rules.fees import fee", "fee"),
        ("import rules.fees", "rules.fees.fee"),
        ("import rules.fees as fees", "fees.fee"),
        ("from rules import fees", "fees.fee"),
    ],
)
def test_a_helper_counts_although_its_module_imports_the_fold(tmp_path: Path, statement: str, call: str) -> None:
    (tmp_path / "rules").mkdir()
    (tmp_path / "bank.py").write_text(f"""__lazy_modules__ = ["rules", "rules.fees"]
{statement}
from ottla.client._history.state_fold import StateFold
FOLD = StateFold(int, lambda state, event: state + {call}(), inputs=())
""")

    def digest(fee: int) -> bytes:
        # Only a lazy import allows the cycle before the definition.
        parts = [f"def fee():\n    return {fee}\n", "from bank import FOLD\n"]
        (tmp_path / "rules" / "fees.py").write_text("".join(reversed(parts) if sys.version_info >= (3, 15) else parts))
        program = "import rules.fees, bank; print(bank.FOLD.digest)"
        return subprocess.check_output([sys.executable, "-B", "-c", program], cwd=tmp_path)

    assert digest(1) == digest(1) != digest(2)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("statement", "call"),
    [
        ("import rules.fees", "rules.fees.fee"),
        ("import rules.fees as fees", "fees.fee"),
        ("from rules import fees", "fees.fee"),
    ],
)
def test_a_helper_counts_although_the_first_load_is_in_its_import(tmp_path: Path, statement: str, call: str) -> None:
    (tmp_path / "rules").mkdir()
    (tmp_path / "bank.py").write_text(f"""{statement}
from ottla.client._history.state_fold import StateFold
FOLD = StateFold(int, lambda state, event: state + {call}(), inputs=())
FOLD.digest
""")

    def digest(fee: int) -> bytes:
        (tmp_path / "rules" / "fees.py").write_text(f"import bank\ndef fee():\n    return {fee}\n")
        program = "import rules.fees, bank; print(bank.FOLD.digest)"
        return subprocess.check_output([sys.executable, "-B", "-c", program], cwd=tmp_path)

    assert digest(1) == digest(1) != digest(2)


@pytest.mark.parametrize("name", ["fee", "round"])
def test_the_digest_is_taken_again_only_when_a_name_gets_defined(name: str) -> None:
    def digests(fee: int) -> list[bytes]:
        module: dict[str, Any] = {"__name__": "bank", "cache": {}}
        exec(f"def fold(state, event): return state + cache.setdefault(event, {name}(event))", module)
        fold = StateFold(int, module["fold"], inputs=())
        found = [fold.digest]
        exec(f"def {name}(event): return {fee}", module)
        found.append(fold.digest)
        assert fold.apply(0, [7]) == fee
        return [*found, fold.digest]

    before, defined, after_folding = digests(1)
    assert before != defined == after_folding
    assert digests(1)[1] == defined != digests(2)[1]


@pytest.mark.parametrize(
    ("fields", "counts"),
    [("line: 'models.Line'", True), ("line: list['models.Line']", True), ("kind: Literal['started', 'done']", False)],
)
def test_beside_an_unresolved_annotation_dotted_names_count_and_literals_do_not(
    monkeypatch: pytest.MonkeyPatch, fields: str, counts: bool
) -> None:
    def digest(number: int) -> bytes:
        monkeypatch.setitem(sys.modules, "models", models := ModuleType("models"))
        monkeypatch.setitem(sys.modules, "bank", bank := ModuleType("bank"))
        exec(f"class Line:\n    fee: int = {number}", vars(models))
        exec(f"import models\nfrom typing import Literal\nstarted = {number}", vars(bank))
        exec(f"class Order: price: Unknown; {fields}\ndef fold(state, event): return Order", vars(bank))
        return StateFold(int, bank.fold, inputs=()).digest

    assert digest(1) == digest(1)
    assert (digest(1) != digest(2)) is counts


@pytest.mark.parametrize("fields", ["line: Line", "price: Unknown; line: Line", "line: 'Line'; price: 'Unknown'"])
def test_a_class_counts_although_only_an_earlier_annotation_names_it(
    monkeypatch: pytest.MonkeyPatch, fields: str
) -> None:
    def digest(fee: int) -> bytes:
        monkeypatch.setitem(sys.modules, "bank", bank := ModuleType("bank"))
        exec(f"class Order: {fields}\ndef fold(state, event): return Order", vars(bank))
        fold = StateFold(int, bank.fold, inputs=())
        _ = fold.digest
        exec(f"class Line:\n    fee: int = {fee}", vars(bank))
        return fold.digest

    assert digest(1) == digest(1) != digest(2)


def test_the_digest_stays_when_a_package_defines_an_attribute_at_its_first_use() -> None:
    """As numpy does with its submodules."""
    package = ModuleType("numbers_package")
    exec("def __getattr__(name): return globals().setdefault(name, 5)", vars(package))
    fold = StateFold(int, lambda state, event: state + package.fee, inputs=())
    before = fold.digest
    assert fold.apply(0, [None]) == 5
    assert fold.digest == before


@pytest.mark.slow
@pytest.mark.parametrize(
    ("statement", "call"), [("from rules.fees import fee", "fee"), ("import rules.fees", "rules.fees.fee")]
)
def test_no_snapshot_is_trusted_if_a_lazy_import_fails(tmp_path: Path, statement: str, call: str) -> None:
    """Only a lazy import can fail after the store is made, so before Python 3.15 it succeeds here."""
    (tmp_path / "rules").mkdir()
    program = f"""__lazy_modules__ = ["rules", "rules.fees"]
{statement}
from ottla.client._history.state_fold import StateFold
print(StateFold(int, lambda state, event: state + {call}(), inputs=()).digest)
"""

    def digest(fee: int) -> bytes:
        failure = "raise OSError('no settings yet')\n" if sys.version_info >= (3, 15) else ""
        (tmp_path / "rules" / "fees.py").write_text(f"{failure}def fee():\n    return {fee}\n")
        return subprocess.check_output([sys.executable, "-B", "-c", program], cwd=tmp_path)

    assert digest(1) != digest(2)


def test_a_large_table_hides_no_change(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(code_digest, "PARTS_MAX", 100)

    def digest(table: list[Any], fold_version: str) -> bytes:
        return StateFold(int, lambda state, event: state + table[event], inputs=(fold_version,)).digest

    numbers = list(range(200))
    assert digest(numbers, "1") == digest(numbers, "1")
    for table in (numbers, [[number] for number in numbers]):
        assert digest(table, "1") != digest(table, "2")


@pytest.mark.slow
def test_processes_agree_on_the_digest(monkeypatch: pytest.MonkeyPatch) -> None:
    pytest.importorskip("pydantic")
    program = PROGRAM + MODELS
    digest = digest_of(program, monkeypatch)
    command = [sys.executable, "-c", f"{program}\nprint(digest.decode(), end='')"]
    assert subprocess.check_output(command, env=os.environ | {"PYTHONHASHSEED": "7"}) == digest
    assert digest_of(program.replace("abs(value)", "value"), monkeypatch) != digest


@dataclass
class Cart:
    items: list[int]


def with_attribute() -> Cart:
    cart = Cart([])
    vars(cart)["total"] = 0
    return cart


def keep(state: Any, _event: Any) -> Any:
    return state


@pytest.mark.parametrize(
    ("kind", "state", "message"),
    [
        (dict[str, Decimal], {"a": Decimal("1.50")}, None),
        (tuple[set[str], datetime, Cart], ({"a", "b"}, datetime(2027, 1, 4, tzinfo=UTC), Cart([1])), None),
        (dict[str, int], defaultdict(int), "dict, not as defaultdict"),
        (dict, {1: 2}, "str, not as int"),
        (float, 1, "float, not as int"),
        (float, float("inf"), "NoneType, not as float"),
        (list[list[int]], [[]] * 2, "the same object"),
        (datetime, datetime(2027, 1, 4, tzinfo=timezone(timedelta(hours=1), "CET")), "another datetime"),
        (Cart, with_attribute(), "other items or attributes"),
        (Cart, Cart([object()]), "unsupported"),  # type: ignore[list-item]  # a fold's mistake
    ],
)
def test_only_a_state_that_is_read_back_exactly_is_serialized(kind: Any, state: Any, message: str | None) -> None:
    fold = StateFold(kind | None, keep, inputs=())
    if message is None:
        assert fold.deserialize(fold.serialize(state)) == state
    else:
        with pytest.raises(ValueError, match=message):
            fold.serialize(state)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"state": int}, "together"),
        ({"fold": keep}, "together"),
        ({"state": make_dataclass("Account", [("owner", str)]), "fold": keep}, "defaults for all fields"),
        ({"state": int, "fold": keep, "allow_incomplete": True}, "all events"),
    ],
)
def test_unfit_folds_are_refused(options: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        EventStore("127.0.0.1:1", "t", **options)


def test_the_state_may_be_an_alias() -> None:
    type Many[T] = list[T]
    type Amounts = Many[int]
    fold = StateFold(Amounts, keep, inputs=())
    assert fold.initial() == []
    with pytest.raises(ValueError, match="Expected `int`"):
        fold.deserialize(b'["a"]')


def test_a_fold_must_return_the_state() -> None:
    with pytest.raises(TypeError, match="must return the state"):
        StateFold(list, list.append, inputs=()).apply([], [1])
