"""The kills and restores of one seed. Restores are made while the bank works, and judged after it has closed."""

import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from itertools import islice
from pathlib import Path
from random import Random
from typing import Final

from msgspec import Struct

from harness.bank import books, checks
from harness.bank.backups import Backups
from harness.bank.diary import Diary, now_ms
from harness.bank.production import RECEIPTS_FILE, SERVICES, Production, production
from harness.bank.reopening import DATA, continue_on, read_restored
from harness.bank.snapshot import Snapshot, take_snapshot
from harness.bank.staff import Staff
from harness.faulty_s3 import faulty_s3
from harness.s3_server import S3Server

FAILURE_SHARE: Final = 0.1
VICTIMS: Final = ("create", "broker", "clerk", "service", "create")


class Settings(Struct, frozen=True, kw_only=True):
    kind: str
    """`ottla` or `apache`."""
    seed: int
    kills: int
    restores: int
    """The last one is at the newest point. Of the others, every third is too, and the rest are at random moments."""
    brokers: int = 3


class Restore(Struct, frozen=True, kw_only=True):
    home: Path
    at_ms: int | None
    moment_ms: int
    """The moment that the command says it has restored."""
    limit_ms: int
    earlier_ms: int
    """No job may go back further than this restore point."""
    deviations: dict[str, list[str]]
    """The topics that the command has named for each cause."""


class Evidence(Struct, frozen=True, kw_only=True):
    """What a run leaves behind when the source has stopped."""

    restores: list[Restore]
    source: Snapshot
    diary: Diary
    receipts_file: Path
    seed: int

    def case(self, restore: Restore) -> checks.Case:
        named = restore.deviations
        lacks_transfers = books.RECEIPTS in (*named.get("job_falls_back", ()), *named.get("last_transaction", ()))
        return checks.Case(
            restored=read_restored(restore.home),
            source=self.source,
            diary=self.diary,
            moment_ms=restore.moment_ms,
            limit_ms=restore.limit_ms,
            transfers_ms=restore.earlier_ms if lacks_transfers else restore.moment_ms,
            lacks_latest=books.LATEST in named.get("compacted", ()),
        )

    def reopen(self, restore: Restore, case: checks.Case) -> dict[str, list[str]]:
        return continue_on(restore.home, case, self.receipts_file, self.seed)


def run_bank(settings: Settings, s3: S3Server, home: Path, say: Callable[[str], None] = print) -> Evidence:
    with ExitStack() as stack:
        proxy = stack.enter_context(faulty_s3(s3.url, seed=settings.seed, failure_share=FAILURE_SHARE))
        source = stack.enter_context(production(home / "source", settings.kind, settings.brokers))
        registry = source.services["registry"].url
        staff = Staff(source.home, bootstrap=source.bootstrap, registry=registry, seed=settings.seed)
        stack.enter_context(closing(staff))
        backups = Backups(
            bootstrap=source.bootstrap,
            endpoint=proxy.stub.url,
            prefix=f"bank/{home.name}",
            log=home / "create.log",
            seed=settings.seed,
        )
        stack.callback(backups.kill)
        restores = _Run(settings, source, staff, backups, say).perform()
        snapshot = take_snapshot(source.bootstrap, waits_for_transactions=True)
    diary = staff.diary()
    counts = ", ".join(f"{count} {name}" for name, count in sorted(backups.counts.items()))
    say(f"{len(snapshot.committed(books.RECEIPTS))} transfers, {len(diary.aborted)} aborted; {counts}")
    say(f"{proxy.failures} of {proxy.requests} bucket requests failed")
    return Evidence(
        restores=restores, source=snapshot, diary=diary, receipts_file=source.home / RECEIPTS_FILE, seed=settings.seed
    )


class _Run:
    def __init__(
        self, settings: Settings, source: Production, staff: Staff, backups: Backups, say: Callable[[str], None]
    ) -> None:
        self._settings = settings
        self._source = source
        self._staff = staff
        self._backups = backups
        self._say = say
        self._rng = Random(settings.seed)
        self._restores: list[Restore] = []

    def perform(self) -> list[Restore]:
        kills = self._settings.kills
        early_restores = self._settings.restores - 1
        self._staff.wait_for_transfers(1)
        self._backups.create_once()
        self._backups.start(follows=True)
        for number, victim in enumerate(islice(self._victims(), kills), 1):
            self._wait_for_work()
            self._kill(number, victim)
            while len(self._restores) < number * early_restores // kills:
                self._restore_and_prune()
        self._staff.wait_until(self._source.is_compacted, "a compaction")
        self._backups.create_once()
        self._restore(self._backups.moments(), None)
        self._backups.verify()
        self._source.check_processes()
        self._staff.finish_transfers()
        return self._restores

    def _victims(self) -> Iterator[str]:
        while True:
            yield from self._rng.sample(VICTIMS, len(VICTIMS))

    def _wait_for_work(self) -> None:
        """Let most kills meet a bank at work. The others interrupt its recovery from the kill before."""
        since_ms = now_ms()
        until_ms = since_ms + self._rng.randint(0, 1500)
        needs_transfers = self._rng.random() < 0.7

        def is_due() -> bool:
            self._source.check_processes()
            self._backups.keep_running()
            if needs_transfers and not self._staff.has_transferred(since_ms=since_ms):
                return False
            return now_ms() >= until_ms

        self._staff.wait_until(is_due, "transfers")

    def _kill(self, number: int, victim: str) -> None:
        match victim:
            case "create":
                self._say(f"kill {number}: create")
                self._backups.kill()
                self._backups.keep_running()
            case "clerk":
                client = self._rng.choice(books.CLIENTS)
                self._say(f"kill {number}: the clerk with the client {client}")
                self._staff.kill_and_restart(client)
            case "service":
                name = self._rng.choice(SERVICES)
                self._say(f"kill {number}: {name}")
                self._source.kill_and_restart_service(name)
            case "broker":
                node = self._rng.choice(self._source.nodes)
                self._say(f"kill {number}: {node.data.name}")
                node.kill()
                self._backups.note_outage()
                time.sleep(self._rng.uniform(0.0, 2.0))
                node.start()

    def _restore_and_prune(self) -> None:
        moments = self._backups.moments()
        while len(moments) < 3:
            self._wait_for_work()
            moments = self._backups.moments()
        if len(self._restores) % 3 == 2:
            self._restore(moments, None)
        else:
            # The oldest point may have records from after its moment, so an earlier time could be refused.
            share = self._rng.random()
            self._restore(moments, moments[1] + int(share * (moments[-1] - moments[1])))
        self._backups.prune(keep=self._rng.randint(1, 4))

    def _restore(self, moments: list[int], at_ms: int | None) -> None:
        """`moments` are those of the restore points, of which a running `create` may be adding more."""
        home = self._source.home.with_name(f"restore{len(self._restores) + 1}")
        home.mkdir()
        report = self._backups.restore(home / DATA, at_ms)
        moment_ms = report["moment_ms"]
        # A point has what the brokers had a little after its moment. It was complete before the next one began.
        limit_ms = min((moment for moment in moments if moment > moment_ms), default=now_ms())
        if at_ms is None:
            assert moment_ms >= moments[-1] >= self._backups.covered_ms, (report, moments, self._backups.covered_ms)
        else:
            assert moment_ms == at_ms, (at_ms, report)
            if at_ms not in moments:
                limit_ms = at_ms
        # The last point before the moment may still have been read at that time.
        earlier_ms = min([moment for moment in moments if moment < moment_ms][-2:], default=moment_ms)
        deviations = {deviation["cause"]: deviation["topics"] for deviation in report["deviations"]}
        self._restores.append(
            Restore(
                home=home,
                at_ms=at_ms,
                moment_ms=moment_ms,
                limit_ms=limit_ms,
                earlier_ms=earlier_ms,
                deviations=deviations,
            )
        )
        wanted = "the newest point" if at_ms is None else at_ms
        self._say(f"{home.name}: at {wanted}; {len(moments)} points; notices: {report['notices']}")
