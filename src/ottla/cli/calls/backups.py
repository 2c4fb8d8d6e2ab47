"""What `ottla backup create`, `verify` and `prune` do and print."""

import sys
import time
from contextlib import aclosing
from typing import Final

from ottla.backup.create.announcement import Announcer
from ottla.backup.create.run import CreateOptions, Creator
from ottla.backup.errors import BackupError
from ottla.backup.keep_rules import KeepRules
from ottla.backup.layout import Point
from ottla.backup.offline import offline_partitions
from ottla.backup.prune import PrunePlan, plan_prune, prune
from ottla.backup.rows import Verdict
from ottla.backup.store import BackupStore
from ottla.backup.verify import verify
from ottla.cli.connection import Connection
from ottla.cli.output.printing import Progress, count_text, moment, say, size_text
from ottla.model.backup_status import BackupStatus
from ottla.operations.findings import shown_names
from ottla.wire.errors import KafkaError

PRUNING_SHARE_MAX: Final = 0.05
THINNING_NOTICE: Final = (
    "between the remaining restore points, --at is as exact as if the removed ones had never been made: "
    "it places records by their timestamps, and has the settings of the earlier point"
)


class CreateReport:
    """Prints the progress of `create`: a bar on a terminal, and otherwise a line at each checkpoint."""

    def __init__(self) -> None:
        self._progress = Progress("copied", unit="offset")
        self._omissions: tuple[str, ...] = ()
        self._last_warning = ""

    def warn(self, text: str) -> None:
        # With --follow, a lasting fault would repeat its warning for each restore point.
        if text != self._last_warning:
            self._last_warning = text
            self._progress.end()
            say(f"warning: {text}")

    def planned(self, offsets: int) -> None:
        if not self._progress.records:
            self._progress = Progress("copied", unit="offset")
        self._progress.total = self._progress.records + offsets

    def copied(self, offsets: int, size: int) -> None:
        self._progress.add(offsets, size)

    def saved(self) -> None:
        if not sys.stderr.isatty():
            say(self._progress.bar() + self._progress.text())

    def completed(self, point: Point) -> None:
        self.end()
        if point.omissions != self._omissions:
            self._omissions = point.omissions
            for omission in point.omissions:
                say(f"warning: {omission}")
        topics = count_text(len(point.topics), "topic")
        say(f"restore point {moment(point.moment_ms)}: {topics}, {size_text(self._progress.bytes)} new")
        self._progress = Progress("copied", unit="offset")

    def end(self) -> None:
        self._progress.end()


class _Pruner:
    """Prunes after the restore points of `create`, but for no more than a small share of the time."""

    def __init__(self, store: BackupStore, rules: KeepRules) -> None:
        self._store = store
        self._rules = rules
        self._due = time.monotonic()
        self._has_thinned = False

    async def prune_if_due(self) -> None:
        began = time.monotonic()
        if self._rules.is_empty or began < self._due:
            return
        try:
            plan = await plan_prune(self._store, self._rules, time.time_ns() // 1_000_000)
            await prune(self._store, plan)
        finally:
            self._due = began + (time.monotonic() - began) / PRUNING_SHARE_MAX
        if plan.removed_moments:
            say(f"pruned: {prune_preview(plan)}")
        if plan.thins and not self._has_thinned:
            self._has_thinned = True
            say(THINNING_NOTICE)


async def create_backup(
    store: BackupStore,
    connection: Connection,
    options: CreateOptions,
    *,
    interval_ms: int | None,
    with_metric: bool,
    keep: KeepRules,
) -> None:
    """Add a restore point, or with ``interval_ms`` one after another."""
    report = CreateReport()
    pruner = _Pruner(store, keep)

    async def conclude(outcome: Point | BackupError | KafkaError) -> None:
        if not isinstance(outcome, Point):
            if with_metric:
                await announcer.announce_failure(str(outcome))
            return
        report.completed(outcome)
        status = BackupStatus(
            moment_ms=outcome.moment_ms,
            previous_ms=creator.previous_moment_ms,
            interval_ms=interval_ms,
            missed=outcome.missed,
            offline=_offline_names(outcome) or None,
        )
        if with_metric and (warning := await announcer.announce(status)) is not None:
            report.warn(warning)

    async with (
        connection.admin() as admin,
        connection.cluster() as cluster,
        aclosing(Creator(store, admin, cluster, report, options)) as creator,
    ):
        announcer = Announcer(admin, connection.effective_config(), store.url)
        try:
            if interval_ms is not None:
                async for outcome in creator.follow(interval_ms / 1000):
                    await conclude(outcome)
                    if isinstance(outcome, Point):
                        await _prune_or_warn(pruner, report)
                return
            point = await creator.create_point()
            await conclude(point)
        except (BackupError, KafkaError) as error:
            await conclude(error)
            raise
        finally:
            report.end()
    # A script must not take it for a complete point, and prune the last one that is.
    if offline := _offline_names(point):
        raise BackupError(
            f"the restore point was added without the recent records of offline partitions: {offline}",
            "bring their brokers back, and the next run catches up. --exclude-topic omits a topic permanently.",
        )
    await pruner.prune_if_due()


async def _prune_or_warn(pruner: _Pruner, report: CreateReport) -> None:
    try:
        await pruner.prune_if_due()
    except BackupError as error:
        report.warn(f"old restore points were not pruned: {error}")


def _offline_names(point: Point) -> str:
    return shown_names([str(partition) for partition in offline_partitions(point.topics)])


async def forget_backup(url: str, connection: Connection) -> None:
    async with connection.admin() as admin:
        await Announcer(admin, connection.effective_config(), url).forget()


async def verify_backup(store: BackupStore) -> Verdict:
    progress = Progress("verified", unit="range")

    def on_read(size: int, total: int) -> None:
        progress.total = total
        progress.add(1, size, size)

    try:
        return await verify(store, on_read)
    finally:
        progress.end()


def verdict_lines(verdict: Verdict) -> list[str]:
    lines = list(verdict.damage)
    for point in verdict.points:
        if point.damaged_partitions:
            others = len(point.damaged_partitions) - 1
            partitions = point.damaged_partitions[0] + (
                f" and {count_text(others, 'other partition')}" if others else ""
            )
            lines.append(f"restore point {moment(point.moment_ms)} lacks records of {partitions}")
    intact = [point for point in verdict.points if not point.damaged_partitions]
    summary = (
        f"{len(intact)} of {count_text(len(verdict.points), 'restore point')} intact, {size_text(verdict.size)} read"
    )
    if intact and not verdict.is_intact:
        summary += f"; the newest intact one is {moment(intact[-1].moment_ms)}"
    return [*lines, summary]


def prune_preview(plan: PrunePlan) -> str:
    removed = plan.removed_moments
    kept = f"keep {count_text(len(plan.kept), 'restore point')}"
    if plan.last_before_loss:
        kept += f" ({plan.last_before_loss} as the last before a topic was deleted or emptied, or went offline)"
    if not removed:
        return f"{kept}, remove none"
    return f"{kept}, remove {len(removed)} from {moment(removed[0])} to {moment(removed[-1])}"
