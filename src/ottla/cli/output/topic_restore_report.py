"""The text that `ottla backup restore-topic` prints."""

from typing import TYPE_CHECKING, Final

from ottla.cli.output.printing import Column, moment, print_columns, put, size_text
from ottla.cli.output.restore_report import print_list

if TYPE_CHECKING:
    from ottla.backup.rows import TopicsReport

TOPICS: Final = (
    Column("TOPIC", lambda topic: topic.name),
    Column("PARTITIONS", lambda topic: topic.partitions),
    Column("REPLICAS", lambda topic: topic.replication_factor),
    Column("RECORDS", lambda topic: topic.records),
    Column("RESUMED-AFTER", lambda topic: topic.resumed_records, if_any=True),
    Column("SIZE", lambda topic: size_text(topic.size)),
)
NEW_OFFSETS: Final = "The records have new offsets. Positions that programs keep outside Kafka are not valid for them."


def print_topics_report(report: "TopicsReport") -> None:
    put(f"{'Would restore' if report.is_dry_run else 'Restored'} as of {moment(report.moment_ms)}:\n\n")
    print_columns(report.topics, TOPICS)
    print_list("Schemas added to the registry", report.schemas)
    print_list("Groups", _groups(report))
    print_list("Notes", (NEW_OFFSETS, *report.notices))
    print_list("Next steps", _next_steps(report))


def _groups(report: "TopicsReport") -> list[str]:
    offsets: dict[str, list[str]] = {}
    for row in report.group_offsets:
        offsets.setdefault(row.group, []).append(f"{row.topic}-{row.partition} at {row.after}")
    return [
        f"{group} {'is not moved, and belongs at' if group in report.unmoved_groups else 'continues with'} "
        + ", ".join(own)
        for group, own in offsets.items()
    ]


def _next_steps(report: "TopicsReport") -> list[str]:
    steps = []
    for topic in report.topics:
        if topic.retention_held:
            options = " ".join(f"-c {name}={value}" for name, value in topic.retention_held.items())
            steps.append(
                f"Retention is off for {topic.name}, because it would delete restored records. When they may go, turn "
                f"it on again: `ottla topic alter {topic.name} {options}`"
            )
    if report.unmoved_groups:
        steps.append(
            "To move a group, stop its members, write its offsets as lines `TOPIC PARTITION OFFSET` to a file, and "
            "run `ottla group seek GROUP --to-file FILE`."
        )
    if report.group_offsets:
        steps.append(
            "The results of queries, applications and sinks are not rolled back. One that is not moved, or that had "
            "got further than its new offsets, processes records again: RECOMPUTE it (with PARTIAL if the topic was "
            "emptied), or run `ottla streams reset`."
        )
    return steps
