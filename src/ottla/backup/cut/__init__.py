"""The cut: where each partition of a restore ends, so that together they are a state that the cluster could have had.

No request reads all partitions at one instant, so the offsets of a restore point can split a transaction. The planner
reads the batch headers around those offsets, and moves the cut forward until nothing restored depends on anything that
is not. This package is pure.

For example, a transaction writes to two partitions, and commits between the reads of their high watermarks (``|``):

    offset       10       11       12
    orders-0     record   COMMIT |
    payments-0   record | record   COMMIT

Cut there, the order would be restored without its payments. The commit marker of ``orders-0`` is before the cut, so the
planner restores the whole transaction: it moves the end of ``payments-0`` to 12, and appends a new commit marker. A
transaction that is open at the cut and not restored gets an abort marker instead.

The modules use these terms:

    moment           the point in time to restore: that of a restore point, or ``--at`` between two of them
    certain offset   the offset below which a partition is restored in any case; the cut starts there
    part             the batches of one transaction in one partition
    decision         a PrepareCommit record in ``__transaction_state``; the coordinator then writes the markers
    history          the known decisions of one producer around the moment
    rank             the place of a transaction in its producer's order, which is equal for all its parts
    horizon          one minute after the moment; nothing restored can depend on later decisions
    hole             offsets without records, which compaction has removed

``target`` chooses the restore points, ``scan`` reads each partition, and ``planner`` moves the cut. Between two points,
``survey`` first gathers the evidence with which ``topics``, ``derived`` and ``jobs`` decide what belongs to the moment.
"""

from ottla.backup.cut.errors import CutError
from ottla.backup.cut.partition_plan import PartitionPlan
from ottla.backup.cut.planner import Plan, Planner
from ottla.backup.cut.scan import PartitionScan
from ottla.backup.cut.target import Target, choose_target, moment_text

__all__ = ["CutError", "PartitionPlan", "PartitionScan", "Plan", "Planner", "Target", "choose_target", "moment_text"]
