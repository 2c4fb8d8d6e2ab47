"""The bank continues on a restored directory: `ottla start` with its services, and new clerks."""

import json
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Final

from harness.bank import books, checks
from harness.bank.books import SINK, SINK_GROUP, SOURCE
from harness.bank.checks import Balance, Breaches
from harness.bank.production import RECEIPTS_FILE, SERVICES, sink_config
from harness.bank.snapshot import Snapshot, take_snapshot
from harness.bank.staff import Staff
from harness.clusters import OttlaNode
from harness.sql_server import Refused, SqlClient
from harness.started import ask, started
from ottla.client import TopicPartition

DATA: Final = "data"
"""The restored directory's name in its home."""
MORE_TRANSFERS: Final = 3


def read_restored(home: Path) -> Snapshot:
    """Return what the directory contains, before a service or the log cleaner changes it."""
    node = OttlaNode(home / DATA, config={"log.cleaner.enable": "false"})
    node.start()
    try:
        return take_snapshot(node.bootstrap, waits_for_transactions=False)
    finally:
        assert node.stop() == 0, node.log_text()


def continue_on(home: Path, case: checks.Case, production_file: Path, seed: int) -> dict[str, list[str]]:
    """Make more transfers and resume the connectors. Return the breaches of each rule that has any.

    `production_file` is that of the source's sink connector, which must have stopped.
    """
    restored = case.restored
    with _reopened(home, restored, seed) as bank:
        written = production_file.read_text().splitlines()
        found = checks.first_breaches({"schemas_keep_their_ids": bank.compare_schemas()})
        bank.staff.wait_for_transfers(MORE_TRANSFERS)
        bank.staff.finish_transfers()
        found |= checks.first_breaches({"connectors_are_paused": bank.find_running_connectors()})
        bank.resume_connectors()
        found |= bank.catch_up(case)
    if production_file.read_text().splitlines() != written:
        found["connectors_are_paused"] = ["the restored sink has written to the file of the source's"]
    if lost := set(receipts_of(restored, restored, are_delivered=True)) - set(written):
        found["sink_continues"] = [f"its offsets are past {sorted(lost)[:5]}, which it has never written"]
    return found


def receipts_of(snapshot: Snapshot, restored: Snapshot, *, are_delivered: bool) -> list[str]:
    """Return the receipts below the restored offsets of the sink, or those from there on."""
    offsets = restored.group_offsets.get(SINK_GROUP, {})
    receipts = []
    for record in snapshot.committed(books.RECEIPTS):
        is_below = record.offset < offsets.get(TopicPartition(record.topic, record.partition), 0)
        if is_below == are_delivered:
            receipts.append(record.value.decode())
    return sorted(receipts)


class _ReopenedBank:
    def __init__(self, home: Path, addresses: dict[str, str], restored: Snapshot, staff: Staff) -> None:
        self.staff = staff
        self._home = home
        self._addresses = addresses
        self._restored = restored

    def compare_schemas(self) -> Breaches:
        for schema_id, schema in checks.registered_schemas(self._restored).items():
            served = ask(f"{self._addresses['registry']}/schemas/ids/{schema_id}")["schema"]
            if json.loads(served) != json.loads(schema):
                yield f"schema {schema_id} is {served} instead of {schema}"

    def find_running_connectors(self) -> Breaches:
        for name in (SOURCE, SINK):
            self.staff.wait_until(lambda name=name: self._state(name) != "UNASSIGNED", f"a state of {name}")
            if self._state(name) != "PAUSED":
                yield f"{name} is {self._state(name)}"
        if self._snapshot().texts(books.TICKS) != self._restored.texts(books.TICKS):
            yield f"{SOURCE} has written records"

    def resume_connectors(self) -> None:
        """Give the sink a file of its own first, as a drill would."""
        connectors = f"{self._addresses['connect']}/connectors"
        ask(f"{connectors}/{SINK}/config", sink_config(self._home), method="PUT")
        for name in (SOURCE, SINK):
            with suppress(json.JSONDecodeError):  # The response has no body.
                ask(f"{connectors}/{name}/resume", method="PUT")

    def catch_up(self, case: checks.Case) -> dict[str, list[str]]:
        """Wait until all outputs follow from the entries. Return the breaches that remain if they never do."""
        found: dict[str, list[str]] = {}

        def is_exact() -> bool:
            nonlocal found
            snapshot = self._snapshot()
            rules = {f"{rule.__name__} afterwards": rule(snapshot) for rule in case.book_rules}
            rules["new_writes_are_kept"] = self._find_lost_writes(snapshot)
            rules["audits_continue"] = self._compare_audits(snapshot)
            rules["totals_continue"] = self._compare_totals(snapshot)
            rules["sink_continues"] = self._compare_file(snapshot)
            rules["source_continues"] = self._count_ticks(snapshot)
            found = checks.first_breaches(rules)
            return not found

        try:
            self.staff.wait_until(is_exact, "the outputs")
        except TimeoutError:
            if not found:
                raise
        return found

    def _find_lost_writes(self, snapshot: Snapshot) -> Breaches:
        """A broker would drop them as duplicates if it gave a new producer the id of a restored one."""
        kept = {*snapshot.texts(books.RECEIPTS), *snapshot.texts(books.NOTES)}
        for name in self.staff.diary().acknowledged.keys() - kept:
            yield f"{name} is missing"

    def _compare_audits(self, snapshot: Snapshot) -> Breaches:
        expected = [books.audit_value(record.offset, record.value) for record in snapshot.committed(books.ENTRIES)]
        for audit in books.AUDITS.values():
            found = [record.value for record in snapshot.committed(audit)]
            if found != expected:
                yield f"{audit} {checks.describe_difference(found, expected)}"

    def _compare_totals(self, snapshot: Snapshot) -> Breaches:
        try:
            rows = SqlClient(self._addresses["sql"]).rows(f"SELECT * FROM {books.BALANCES};")
        except Refused as refusal:
            yield f"the pull query fails: {refusal}"
            return
        pulled = {account: Balance(entries, cents) for account, entries, cents in rows}
        written = checks.totals_of(snapshot)
        for account, balance in checks.balances_of(snapshot).items():
            if not pulled.get(account) == written.get(account) == balance:
                yield f"account {account} is {balance}; pulled {pulled.get(account)}, written {written.get(account)}"

    def _compare_file(self, snapshot: Snapshot) -> Breaches:
        file = self._home / RECEIPTS_FILE
        found = sorted(file.read_text().splitlines()) if file.exists() else []
        expected = receipts_of(snapshot, self._restored, are_delivered=False)
        if found != expected:
            yield f"its file {checks.describe_difference(found, expected)}"

    def _count_ticks(self, snapshot: Snapshot) -> Breaches:
        if len(snapshot.committed(books.TICKS)) == len(self._restored.committed(books.TICKS)):
            yield f"{SOURCE} has written no record"

    def _state(self, connector: str) -> str:
        return str(ask(f"{self._addresses['connect']}/connectors/{connector}/status")["connector"]["state"])

    def _snapshot(self) -> Snapshot:
        return take_snapshot(self._addresses["bootstrap"], waits_for_transactions=True)


@contextmanager
def _reopened(home: Path, restored: Snapshot, seed: int) -> Iterator[_ReopenedBank]:
    services = ",".join(f"{name}:0" for name in SERVICES)
    with started(home, "--services", services, lines=1 + len(SERVICES)) as (_, addresses):
        staff = Staff(home, bootstrap=addresses["bootstrap"], registry=addresses["registry"], seed=seed)
        with closing(staff):
            yield _ReopenedBank(home, addresses, restored, staff)
