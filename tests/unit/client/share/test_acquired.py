"""Generated responses: each acquired offset becomes a record, a gap or a release, and no other offset does."""

from __future__ import annotations

import itertools
import random

import pytest

from harness import seeds
from ottla.client import TopicPartition
from ottla.client._share.acquired import read_acquired
from ottla.client._share.ledger import AckType
from ottla.records.builder import BatchBuilder
from ottla.wire.messages.share_fetch_response import AcquiredRecords


@pytest.mark.parametrize("seed", seeds.several(40))
def test_each_acquired_offset_is_accounted_for(seed: int) -> None:
    dice = random.Random(seed)
    log = bytearray()
    fates: list[AckType | None] = []
    for _ in range(dice.randint(1, 8)):
        damaged = dice.random() < 0.15
        if not damaged:
            fates += [AckType.GAP] * dice.choice([0, 0, 3])
        builder = BatchBuilder(base_offset=len(fates))
        for _ in range(dice.randint(1, 6)):
            builder.append(1000, None, b"%d" % len(fates))
            fates.append(AckType.RELEASE if damaged else None)
        log += builder.build()
        if damaged:
            log[-2] ^= 1
    ends = sorted(dice.sample(range(len(fates) + 8), 8))
    ranges = [
        AcquiredRecords(first_offset=first, last_offset=end - 1, delivery_count=dice.randint(1, 5))
        for first, end in dice.sample(list(itertools.pairwise(ends)), 4)
    ]
    counts = {
        offset: span.delivery_count for span in ranges for offset in range(span.first_offset, span.last_offset + 1)
    }
    expected = {offset: fates[offset] if offset < len(fates) else AckType.RELEASE for offset in sorted(counts)}

    acquired = read_acquired(TopicPartition("t", 0), memoryview(bytes(log)), ranges, check_crcs=True)

    assert [(record.offset, record.value, record.delivery_count) for record in acquired.records] == [
        (offset, b"%d" % offset, counts[offset]) for offset, fate in expected.items() if fate is None
    ]
    skipped = [(offset, type_) for first, last, type_ in acquired.without_record for offset in range(first, last + 1)]
    assert sorted(skipped) == [(offset, fate) for offset, fate in expected.items() if fate is not None]
    is_damaged = any(fate is AckType.RELEASE and offset in counts for offset, fate in enumerate(fates))
    assert (acquired.damage is not None) == is_damaged
