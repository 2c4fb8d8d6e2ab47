"""The outcomes of acknowledgements between two commits. Each failure is also logged, for programs that never commit."""

from collections import defaultdict, deque
from collections.abc import Sequence
from typing import Final

from ottla.client._cluster.outage_log import logger
from ottla.client._share.ledger import Ack, AckType, TopicIdPartition
from ottla.client._share.records import AcknowledgementError
from ottla.model import TopicPartition
from ottla.wire.errors import KafkaError

OUTCOMES_MAX: Final = 50_000


class Outcomes:
    """Keeps the latest confirmations, and apart from them the latest failures, so that no success displaces one."""

    def __init__(self, group_id: str) -> None:
        self._group_id = group_id
        self._confirmed: deque[Ack] = deque(maxlen=OUTCOMES_MAX)
        self._failed: deque[Ack] = deque(maxlen=OUTCOMES_MAX)

    def record(self, acks: Sequence[Ack]) -> None:
        """Record acknowledgements of one partition that have the same outcome."""
        first = acks[0]
        kept = self._confirmed if first.error is None else self._failed
        kept.extend(ack for ack in acks if not ack.automatic)
        if first.error is not None:
            logger.warning(
                "share group %s: could not %s %d record(s) of %s from offset %d, which may be delivered again: %s",
                self._group_id,
                "renew the lock of" if first.type is AckType.RENEW else "acknowledge",
                len(acks),
                first.lock.partition,
                min(ack.lock.offset for ack in acks),
                first.error,
            )

    def take(self, awaited: Sequence[Ack]) -> dict[TopicPartition, list[int]]:
        """Return the confirmed offsets, or raise ``AcknowledgementError``.

        The outcomes of ``awaited`` count even if a concurrent commit has taken them.
        """
        offsets: defaultdict[TopicIdPartition, set[int]] = defaultdict(set)
        failed: dict[TopicPartition, dict[int, KafkaError]] = {}
        for ack in (*self._confirmed, *self._failed, *awaited):
            if ack.error is not None:
                failed.setdefault(ack.lock.partition.by_name, {})[ack.lock.offset] = ack.error
            elif ack.type is not AckType.RENEW:
                offsets[ack.lock.partition].add(ack.lock.offset)
        self._confirmed.clear()
        self._failed.clear()
        confirmed = {partition.by_name: sorted(found) for partition, found in offsets.items()}
        if not failed:
            return confirmed
        errors = [error for by_offset in failed.values() for error in by_offset.values()]
        message = (
            f"{len(errors)} acknowledgement(s) for {', '.join(map(str, failed))} failed, and the records may be "
            f"delivered again: {errors[0].message or errors[0].code.description}"
        )
        raise AcknowledgementError(errors[0].code, message, confirmed=confirmed, failed=failed)
