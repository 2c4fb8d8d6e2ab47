"""A transactional producer's requests to the parts of a broker, without connections."""

import asyncio

from ottla.broker.replicas.isolation import Isolation
from ottla.model import TopicPartition
from ottla.records.batch import iter_headers
from ottla.transactions.commands import AddPartitions, EndTransaction, InitProducerId
from ottla.transactions.transaction import IDLE

DATA = TopicPartition("orders", 0)


async def init(broker, name="tx"):
    command = InitProducerId(transactional_id=name, timeout_ms=60_000)
    return await broker.transactions.ask_with_producer_id(
        name, lambda shard, now_ms, _token: shard.init_producer_id(command, now_ms)
    )


async def add(broker, owner, *places, name="tx"):
    command = AddPartitions(
        transactional_id=name,
        producer_id=owner.producer_id,
        producer_epoch=owner.producer_epoch,
        partitions=places or (DATA,),
    )
    return await broker.transactions.ask_patiently(name, lambda shard, now, _: shard.add_partitions(command, now))


async def end(broker, owner, *, commit=True, name="tx", client_version=0):
    command = EndTransaction(
        transactional_id=name,
        producer_id=owner.producer_id,
        producer_epoch=owner.producer_epoch,
        commit=commit,
        client_version=client_version,
    )
    return await broker.transactions.ask(name, lambda shard, now_ms, _: shard.end_transaction(command, now_ms))


async def described(broker, name="tx"):
    return await broker.transactions.ask(name, lambda shard, _now, _token: shard.describe(name))


async def settled(broker, name="tx"):
    while (found := await described(broker, name)).state not in IDLE:
        await asyncio.sleep(0.002)
    return found.state


def markers(broker, place=DATA):
    region = broker.partitions.get(*place).read(0, 1 << 20, isolation=Isolation.LOG_END, at_least_one=True)
    if region is None:
        return []
    try:
        return [header for _, header in iter_headers(region.pread()) if header.is_control]
    finally:
        region.release()
