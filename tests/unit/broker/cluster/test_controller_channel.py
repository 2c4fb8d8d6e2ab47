"""A broker whose active controller is another node: the same requests as to its own, over the network.

Covers: broker/cluster/controller_channel, broker/cluster/remote_controller, broker/cluster/lifecycle,
broker/handlers/controller_table and the handlers of the requests that brokers send to controllers.
"""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from harness.controllers import ControllerNode, RemoteBroker, controller_and_broker, served
from ottla.broker.cluster.controller_channel import ClusterController
from ottla.broker.cluster.lifecycle import LocalController
from ottla.broker.coordinators.transaction.producer_ids import ProducerIds
from ottla.broker.handlers.api_versions import ApiVersionsHandler
from ottla.broker.server.dispatch import Route
from ottla.metadata.controller.brokers import Heartbeat
from ottla.metadata.controller.directories import DirectoryAssignment
from ottla.metadata.controller.isr import IsrProposal
from ottla.metadata.controller.topics import CreateTopics, NewTopic
from ottla.metadata.features import controller_features
from ottla.metadata.image import ControllerRegistration, Endpoint
from ottla.model import Uuid
from ottla.runtime.supervisor import Supervisor
from ottla.wire.apis import ApiKey
from ottla.wire.errors import ErrorCode, KafkaError


def run(directory: Path, scenario: Callable[[ControllerNode, RemoteBroker], Awaitable[None]]) -> None:
    async def bounded() -> None:
        async with asyncio.timeout(30), controller_and_broker(directory) as (controller, broker):
            await scenario(controller, broker)

    asyncio.run(bounded())


async def eventually(holds: Callable[[], bool]) -> None:
    async with asyncio.timeout(10):
        while not holds():
            await asyncio.sleep(0.01)


def topics(*names: str) -> CreateTopics:
    return CreateTopics(topics=[NewTopic(name=name, partitions=2, replication_factor=1) for name in names])


def test_a_broker_registers_and_is_unfenced(tmp_path: Path) -> None:
    async def scenario(controller: ControllerNode, broker: RemoteBroker) -> None:
        epoch = await broker.lifecycle.register()
        registered = controller.image.brokers[2]
        assert registered.epoch == epoch
        assert registered.fenced
        assert registered.endpoints == broker.lifecycle.settings.endpoints
        assert registered.log_dirs == (broker.directory_id,)
        assert {"metadata.version", "group.version"} <= {feature.name for feature in registered.features}
        await broker.lifecycle.unfence()
        assert not controller.image.brokers[2].fenced
        assert await broker.lifecycle.shut_down()
        assert controller.image.brokers[2].fenced

    run(tmp_path, scenario)


def test_a_controller_registers_with_the_active_one(tmp_path: Path) -> None:
    async def scenario(controller: ControllerNode, broker: RemoteBroker) -> None:
        registration = ControllerRegistration(
            controller_id=2,
            incarnation_id=Uuid(b"0123456789abcdef"),
            endpoints=(Endpoint(name="CONTROLLER", host="127.0.0.1", port=9093),),
            features=controller_features(),
        )
        await broker.channel.register_controller(registration)
        assert controller.image.controllers[2] == registration

    run(tmp_path, scenario)


def test_a_heartbeat_reports_directories(tmp_path: Path) -> None:
    async def scenario(controller: ControllerNode, broker: RemoteBroker) -> None:
        await broker.join()
        heartbeat = Heartbeat(
            broker_id=2,
            broker_epoch=broker.lifecycle.broker_epoch,
            metadata_offset=broker.loader.image.provenance.offset,
            cordoned_log_dirs=(broker.directory_id,),
        )
        reply = await broker.channel.heartbeat(heartbeat)
        assert (reply.is_caught_up, reply.is_fenced, reply.should_shut_down) == (True, False, False)
        assert controller.image.brokers[2].cordoned_log_dirs == (broker.directory_id,)
        with pytest.raises(KafkaError) as raised:
            await broker.channel.heartbeat(Heartbeat(broker_id=2, broker_epoch=77, metadata_offset=0))
        assert raised.value.code is ErrorCode.STALE_BROKER_EPOCH

    run(tmp_path, scenario)


def test_created_topics_are_in_the_image_of_the_broker_that_asked(tmp_path: Path) -> None:
    async def scenario(controller: ControllerNode, broker: RemoteBroker) -> None:
        await broker.join()
        first, second = await broker.channel.create_topics(topics("a", "b"))
        assert (first.problem, first.name, first.partitions) == (None, "a", 2)
        assert broker.loader.image.topics["b"].topic_id == second.topic_id
        (again,) = await broker.channel.create_topics(topics("a"))
        assert again.problem is not None
        assert again.problem.code is ErrorCode.TOPIC_ALREADY_EXISTS

    run(tmp_path, scenario)


def test_isr_and_directories_are_decided_for_each_partition(tmp_path: Path) -> None:
    async def scenario(controller: ControllerNode, broker: RemoteBroker) -> None:
        await broker.join()
        (creation,) = await broker.channel.create_topics(topics("a"))
        epoch = broker.lifecycle.broker_epoch
        partition = controller.image.topics["a"].partitions[0]

        def proposal(index: int, leader_epoch: int, topic_id: Uuid = creation.topic_id) -> IsrProposal:
            return IsrProposal(
                topic_id=topic_id,
                partition=index,
                leader_epoch=leader_epoch,
                partition_epoch=partition.partition_epoch,
                new_isr=((2, epoch),),
            )

        unknown = Uuid(b"0123456789abcdef")
        outcomes = await broker.lifecycle.alter_partition(
            [proposal(0, partition.leader_epoch), proposal(0, 0, unknown), proposal(1, partition.leader_epoch + 1)]
        )
        assert [(outcome.topic_id, outcome.partition) for outcome in outcomes] == [
            (creation.topic_id, 0),
            (unknown, 0),
            (creation.topic_id, 1),
        ]
        assert [outcome.error for outcome in outcomes] == [
            ErrorCode.NONE,
            ErrorCode.UNKNOWN_TOPIC_ID,
            ErrorCode.NOT_CONTROLLER,
        ]
        assigned = await broker.lifecycle.assign_replicas_to_dirs(
            [
                DirectoryAssignment(topic_id=unknown, partition=0, directory_id=broker.directory_id),
                DirectoryAssignment(topic_id=creation.topic_id, partition=1, directory_id=broker.directory_id),
            ]
        )
        assert assigned == [ErrorCode.UNKNOWN_TOPIC_ID, ErrorCode.NONE]

    run(tmp_path, scenario)


def test_producer_ids_wait_for_a_controller(tmp_path: Path) -> None:
    async def scenario(controller: ControllerNode, broker: RemoteBroker) -> None:
        await broker.join()
        ids = ProducerIds(broker.lifecycle.allocate_producer_ids)
        first = await ids.next()
        address, controller.address = controller.address, None
        others = ProducerIds(broker.lifecycle.allocate_producer_ids)
        waiting = asyncio.create_task(others.next())
        await asyncio.sleep(0.1)
        assert not waiting.done()
        controller.address = address
        assert await waiting == first + 1000

    run(tmp_path, scenario)


def test_a_lost_controller_is_found_at_its_new_address(tmp_path: Path) -> None:
    async def scenario(controller: ControllerNode, broker: RemoteBroker) -> None:
        await broker.join()
        await controller.hang_up()
        for address in (controller.address, None):
            controller.address = address
            with pytest.raises(KafkaError) as raised:
                await broker.channel.create_topics(topics("a"))
            assert raised.value.code is ErrorCode.NOT_CONTROLLER
        controller.serve()
        await broker.channel.create_topics(topics("a"))
        assert "a" in controller.image.topics

    run(tmp_path, scenario)


def test_a_controller_that_hangs_is_given_up_when_another_one_leads(tmp_path: Path) -> None:
    class Hanging:
        def handle(self, _context: object, _request: object) -> Awaitable[None]:
            return asyncio.sleep(3600)

    async def scenario(controller: ControllerNode, broker: RemoteBroker) -> None:
        supervisor, next_address = Supervisor(), controller.address
        routes = {
            ApiKey.API_VERSIONS: Route.serving(
                ApiKey.API_VERSIONS,
                lambda: ApiVersionsHandler(routes=routes, image=lambda: controller.image, supported_features={}),
            ),
            ApiKey.ALLOCATE_PRODUCER_IDS: Route.serving(ApiKey.ALLOCATE_PRODUCER_IDS, Hanging),
        }
        await broker.join()
        listener = served(routes, "CONTROLLER", supervisor)
        controller.address = ("127.0.0.1", listener.port)
        block = asyncio.create_task(broker.lifecycle.allocate_producer_ids())
        await asyncio.sleep(0.1)
        controller.address = next_address
        with pytest.raises(KafkaError) as raised:
            async with asyncio.timeout(3):
                await block
        assert raised.value.code is ErrorCode.NOT_CONTROLLER
        assert (await broker.lifecycle.allocate_producer_ids()).length == 1000
        await listener.stop(0)
        await supervisor.stop()

    run(tmp_path, scenario)


def test_heartbeats_go_on_whatever_happens_to_the_controller(tmp_path: Path) -> None:
    """A broker that lost the controller, and was removed meanwhile, comes back by itself."""

    async def scenario(controller: ControllerNode, broker: RemoteBroker) -> None:
        supervisor = Supervisor()
        await broker.join()
        epoch = broker.lifecycle.broker_epoch
        broker.lifecycle.start(supervisor)
        await controller.hang_up()
        await controller.driver.submit(lambda active, _: active.unregister_broker(2))
        await asyncio.sleep(0.2)
        assert 2 not in controller.image.brokers
        controller.serve()
        await eventually(lambda: 2 in controller.image.brokers and not controller.image.brokers[2].fenced)
        assert broker.lifecycle.broker_epoch == controller.image.brokers[2].epoch > epoch
        assert not supervisor.failure.done()
        await supervisor.stop()

    run(tmp_path, scenario)


def test_a_node_that_leads_does_not_use_the_network(tmp_path: Path) -> None:
    async def scenario(controller: ControllerNode, broker: RemoteBroker) -> None:
        def unused() -> tuple[str, int]:
            raise AssertionError("the controller is in this process")

        await broker.join()
        channel = ClusterController(
            node_id=1,
            local=LocalController(controller.driver),
            leader_address=unused,
            loader=controller.driver.loader,
        )
        assert channel.is_local
        (creation,) = await channel.create_topics(topics("a"))
        assert controller.image.topics["a"].topic_id == creation.topic_id
        await controller.driver.stop()
        assert not channel.is_local

    run(tmp_path, scenario)
