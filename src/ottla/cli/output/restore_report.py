"""The text that `ottla backup restore` prints: what was restored, what was not, and what to do next."""

import shlex
from collections.abc import Sequence
from typing import TYPE_CHECKING

from ottla.cli.output.printing import count_text, moment, print_pairs, put, size_text

if TYPE_CHECKING:
    from ottla.backup.restore.report import Report


def print_report(report: "Report") -> None:
    topics = f"{report.topics:,} ({count_text(report.partitions, 'partition')}, {size_text(report.size)})"
    print_pairs(
        [
            ("Restored as of", moment(report.moment_ms)),
            ("Directory", report.directory),
            ("Cluster id", f"{report.cluster_id} (the source had {report.source_cluster_id})"),
            ("Topics", topics),
            ("Group offsets", report.group_offsets),
            ("Share groups", report.share_groups),
            ("ACLs", report.acls),
            ("Quotas", report.quotas),
            ("Paused connectors", report.paused_connectors),
        ]
    )
    print_list("Not restored", report.omissions)
    print_list("Notes", report.notices)
    print_list("Next steps", _next_steps(report))


def _next_steps(report: "Report") -> list[str]:
    start = shlex.join(("ottla", "start", "--data", report.directory, *report.start_options))
    steps = []
    if report.acls or report.had_authorizer:
        steps.append(
            "--secure creates a new certificate authority, so clients need the new ca.pem. To keep the source's "
            f"authority, first copy its ca.keystore.pem into {report.directory}."
        )
        steps.append(
            "The ACLs apply only with an authorizer, and without one every client may do everything: add --secure to "
            "the next command, or set authorizer.class.name."
        )
    steps.append(f"Start the cluster: `{start}`")
    if report.start_options:
        steps.append("Give these -c settings to each start and to each node: the directory cannot store them.")
    steps.append(
        "Restart all clients. The ids of the cluster, its topics and its nodes are new, groups have no members, and "
        "transactional ids begin anew."
    )
    if report.replication_factor > 1:
        factor = report.replication_factor
        steps.append(
            f"Each partition has one replica. For more, add `--brokers {factor}`, and run "
            f"`ottla partition move --topic '*' --replicas {factor}`."
        )
    if report.paused_connectors:
        steps.append(
            "A sink's target keeps what was written after the restored moment, unless it is a copy of change events "
            "that the sink rebuilds. If the topics have all its rows, as for a SQL table, and this is no drill, empty "
            "the target and run `ottla connect offsets NAME --reset`."
        )
        steps.append(
            "Unless this is a drill, resume each connector: `ottla connect resume NAME`. It uses the same databases, "
            "slots and buckets as in the source."
        )
    if report.retention_held:
        commands = (
            f"\n    ottla topic alter {topic} " + " ".join(f"-c {name}={value}" for name, value in limits.items())
            for topic, limits in report.retention_held.items()
        )
        steps.append(
            f"Retention is off for {count_text(len(report.retention_held), 'topic')}, because it would delete "
            f"restored records. When they may go, turn it on again:{''.join(commands)}"
        )
    steps.append("Back up this cluster to a new location. It has no record of the source's backups.")
    return steps


def print_list(heading: str, items: Sequence[str]) -> None:
    if items:
        put(f"\n{heading}:\n" + "".join(f"- {item}\n" for item in items))
