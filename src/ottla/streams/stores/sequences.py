"""Sequence numbers, which keep entries with equal keys and times apart. The last one is in the processor metadata."""

from collections.abc import Iterable


def resume_sequence(processor_metadata: dict[str, int], name: str, stored: Iterable[int]) -> None:
    """Continue after the numbers in a store, if the task's offsets have expired or another tool has set them.

    Call it when the task starts, with a lazy ``stored``: a scan within a transaction could outlast its timeout.
    """
    if name not in processor_metadata and (last := max(stored, default=0)):
        processor_metadata[name] = last
