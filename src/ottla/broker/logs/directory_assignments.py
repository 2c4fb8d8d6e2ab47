"""Report the log directory of a replica to the controller, if its metadata names another one (KIP-858), and the
directories that take no new partitions (KIP-1066)."""

import os
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from ottla.broker.cluster.controller_reports import ControllerReports
from ottla.config.broker import BrokerConfig
from ottla.metadata.controller.directories import DirectoryAssignment
from ottla.model import Uuid
from ottla.runtime.logging import get_logger
from ottla.runtime.supervisor import Supervisor
from ottla.storage.log_store import LogStore
from ottla.wire.errors import ErrorCode

log = get_logger(__name__)

ASSIGNMENTS_MAX: Final = 2000
"""Replicas in one request, as in Kafka."""

Assign = Callable[[Sequence[DirectoryAssignment]], Awaitable[list[ErrorCode]]]
ReportDirectory = Callable[[Uuid, int, Uuid], None]
"""Called with the topic id, the partition and the directory id."""


def directory_assignments(assign: Assign, supervisor: Supervisor) -> ReportDirectory:
    """Return the function that reports a directory. ``assign`` raises ``KafkaError`` if the controller cannot be
    asked."""
    reports: ControllerReports[tuple[Uuid, int], DirectoryAssignment] = ControllerReports(
        name="directory assignments",
        send=assign,
        on_refused=lambda assignment, reason: log.info(
            "directory assignment refused", assignment=assignment, reason=reason.name
        ),
        supervisor=supervisor,
        batch_max=ASSIGNMENTS_MAX,
    )

    def report(topic_id: Uuid, partition: int, directory_id: Uuid) -> None:
        assignment = DirectoryAssignment(topic_id=topic_id, partition=partition, directory_id=directory_id)
        reports.add((topic_id, partition), assignment)

    return report


def cordon(store: LogStore, report: Callable[[Sequence[Uuid]], None], config: BrokerConfig) -> None:
    """Apply ``cordoned.log.dirs``, in the store and at the controller."""
    store.cordoned = frozenset(map(os.path.abspath, config.storage.cordoned_log_dirs))
    online = [directory for directory in store.directories if directory.failure is None]
    report([directory.directory_id for directory in online if directory.path in store.cordoned])
