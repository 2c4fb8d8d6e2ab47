"""Markers for the partitions of this broker."""

import asyncio
import gc

import pytest

from ottla.broker.coordinators.machine_driver import ProducerMarker
from ottla.broker.coordinators.transaction.markers import LocalMarkers
from ottla.model import TopicPartition
from ottla.records.control import EndTransaction


@pytest.mark.parametrize("fails_first", [False, True])
async def test_a_cancelled_write_leaves_no_unretrieved_error(make_bench, one_led, caplog, fails_first):
    bench = make_bench()
    bench.publish(orders=[one_led(isr=(1, 2))])
    markers = LocalMarkers(partitions=bench.partitions, groups=None, clock=bench.clock, timeout_seconds=60)
    end = EndTransaction(committed=True, coordinator_epoch=0)
    marker = ProducerMarker(producer_id=7, producer_epoch=0, end=end, transaction_version=0)
    writing = asyncio.create_task(markers.write(marker, [TopicPartition("orders", 0)]))
    await asyncio.sleep(0)
    if fails_first:
        bench.publish(orders=None)
    assert writing.cancel()
    await asyncio.wait([writing])
    if not fails_first:
        bench.publish(orders=None)
    del writing
    await asyncio.sleep(0)
    gc.collect()
    assert "never retrieved" not in caplog.text
