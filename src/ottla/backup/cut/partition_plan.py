"""Where one restored partition ends, and the markers that end its open transactions."""

from msgspec import Struct

from ottla.records.control import EndTransaction, end_transaction_batch


class NewMarker(Struct, frozen=True, kw_only=True):
    producer_id: int
    producer_epoch: int
    committed: bool


class PartitionPlan(Struct, frozen=True, kw_only=True):
    """The batches that start below ``end_offset`` are restored. The markers follow them."""

    end_offset: int
    new_markers: tuple[NewMarker, ...]
    leader_epoch: int
    timestamp: int

    def markers(self, base_offset: int) -> bytes:
        """Return the control batches that end the open transactions, for a log that ends at ``base_offset``."""
        return b"".join(
            end_transaction_batch(
                # The new cluster's coordinators begin with epoch 0, and must not be fenced.
                EndTransaction(committed=marker.committed, coordinator_epoch=0),
                producer_id=marker.producer_id,
                producer_epoch=marker.producer_epoch,
                timestamp=self.timestamp,
                base_offset=offset,
                leader_epoch=self.leader_epoch,
            )
            for offset, marker in enumerate(self.new_markers, base_offset)
        )
