"""A connection over real sockets: framing, order, back-pressure, limits, file regions."""

import asyncio
import gc
import socket
from pathlib import Path
from types import SimpleNamespace

import pytest

from harness import seeds
from harness.clocks import Stopwatch
from harness.listening import FRAME_MAX, Server, echo, frame, read_frame, run
from harness.regions import CountedRegion
from ottla.net.accept_rate import AcceptRate
from ottla.net.connection import Answer, CloseConnection, Connection, Overlapping, Segments
from ottla.net.deferred import Deferred
from ottla.net.listener import LAST_WORDS_SECONDS
from ottla.runtime.turn import of_running_loop


@pytest.mark.parametrize("size", [0, 1, 100, 65_531, 65_536, 70_000, 1_000_000, FRAME_MAX])
def test_echoes_frames_of_any_size_also_in_small_pieces(size: int) -> None:
    async def main() -> None:
        async with Server(echo) as server:
            reader, writer = await server.connect()
            body = seeds.noise(size)
            for piece in (frame(body), frame(b"after")):
                writer.write(piece[:3])
                await writer.drain()
                writer.write(piece[3:])
            assert await read_frame(reader) == body
            assert await read_frame(reader) == b"after"
            writer.close()

    run(main)


def test_many_pipelined_frames_come_back_in_order() -> None:
    async def main() -> None:
        async with Server(echo) as server:
            reader, writer = await server.connect()
            bodies = [str(n).encode() * (n % 977) for n in range(2000)]
            writer.write(b"".join(map(frame, bodies)))
            for body in bodies:
                assert await read_frame(reader) == body
            writer.close()

    run(main)


@pytest.mark.parametrize("announced", [FRAME_MAX + 1, 2**31 - 1, -1, -(2**31)])
def test_a_frame_beyond_the_limit_ends_the_connection_before_allocation(announced: int) -> None:
    async def main() -> None:
        async with Server(echo) as server:
            reader, writer = await server.connect()
            writer.write(announced.to_bytes(4, signed=True))
            assert await reader.read() == b""
            writer.close()

    run(main)


def test_an_announced_frame_takes_memory_only_as_it_arrives() -> None:
    async def main() -> None:
        async with Server(echo) as server:
            _, writer = await server.connect()
            writer.write(FRAME_MAX.to_bytes(4) + bytes(10))
            await asyncio.sleep(0.05)
            (connection,) = server.listener._connections
            assert len(connection._buffer) == 16 * 1024
            writer.close()

    run(main)


def test_reading_stops_while_answers_are_not_read_and_goes_on_after() -> None:
    async def main() -> None:
        served = 0
        big = frame(bytes(512 * 1024))

        def serve(_: Connection, __: memoryview) -> Answer:
            nonlocal served
            served += 1
            return [big]

        async with Server(serve) as server:
            reader, writer = await server.connect()
            writer.write(frame(b"x") * 200)
            await asyncio.sleep(0.1)
            stalled_at = served
            assert stalled_at < 50
            for _ in range(200):
                await read_frame(reader)
            assert served == 200
            writer.close()

    run(main)


def test_a_full_buffer_of_waiting_frames_is_not_taken_for_the_end() -> None:
    async def main() -> None:
        big = frame(bytes(300 * 1024))

        async with Server(lambda _, __: [big], queued_bytes_max=1 << 16) as server:
            reader, writer = await server.connect()
            count = 16 * 1024
            writer.write(frame(b"") * count)
            for _ in range(200):
                assert await read_frame(reader) == big[4:]
            writer.close()

    run(main)


def test_a_grown_buffer_is_given_back_when_the_peer_is_quiet() -> None:
    async def main() -> None:
        async with Server(echo) as server:
            reader, writer = await server.connect()
            writer.write(frame(bytes(1 << 20)))
            await read_frame(reader)
            (connection,) = server.listener._connections
            assert len(connection._buffer) >= 1 << 20
            server.listener.close_overdue(asyncio.get_running_loop().time() + 60)
            assert len(connection._buffer) == 16 * 1024
            writer.write(frame(b"still here"))
            assert await read_frame(reader) == b"still here"
            writer.close()

    run(main)


@pytest.mark.parametrize(
    ("frame_bytes", "buffer_bytes"), [(100, 16 * 1024), (400, 32 * 1024), (3000, 64 * 1024), (20_000, 64 * 1024)]
)
def test_the_buffer_grows_for_pipelined_frames_up_to_a_limit(frame_bytes: int, buffer_bytes: int) -> None:
    async def main() -> None:
        data, position = b"".join(frame(seeds.noise(frame_bytes)) for _ in range(1_000_000 // frame_bytes)), 0
        served = bytearray()

        def recv_into(view: memoryview) -> int:
            """Fill the whole buffer, as the socket of a busy producer does."""
            nonlocal position
            chunk = data[position : position + len(view)]
            view[: len(chunk)] = chunk
            position += len(chunk)
            return len(chunk)

        async with Server(lambda _, request: served.extend(frame(bytes(request))) or [frame(b"")]) as server:
            reader, writer = await server.connect()
            writer.write(frame(b""))
            await read_frame(reader)
            served.clear()
            (connection,) = server.listener._connections
            connection._stream = SimpleNamespace(recv_into=recv_into)
            while position < len(data):
                of_running_loop().run(connection._on_readable)
            assert served == data
            assert len(connection._buffer) == buffer_bytes
            connection.close("end of the test")
            writer.close()

    run(main)


def test_unanswered_requests_are_bounded() -> None:
    async def main() -> None:
        answers: list[Deferred[Segments]] = []
        is_open = False

        def serve(_: Connection, request: memoryview) -> Answer:
            answers.append(Deferred())
            if is_open:
                answers[-1].set([frame(b"ok")])
            return Overlapping(int.from_bytes(request), answers[-1])

        async with Server(serve, pending_requests_max=7) as server:
            reader, writer = await server.connect()
            writer.write(frame(b"xx") * 50)
            await asyncio.sleep(0.05)
            assert len(answers) == 7
            is_open = True
            for answer in answers[:]:
                answer.set([frame(b"ok")])
            for _ in range(50):
                assert await read_frame(reader) == b"ok"
            writer.close()

    run(main)


def test_serve_may_drop_the_peer_after_earlier_requests_were_answered() -> None:
    async def main() -> None:
        def serve(_: Connection, request: memoryview) -> Answer:
            if bytes(request) == b"bad":
                raise CloseConnection("bad")
            return [frame(b"fine")]

        async with Server(serve) as server:
            reader, writer = await server.connect()
            writer.write(frame(b"good") + frame(b"bad") + frame(b"good"))
            assert await reader.read() == frame(b"fine")
            writer.close()

    run(main)


@pytest.mark.parametrize("later", [False, True])
def test_a_bug_in_serving_ends_its_connection_and_nothing_else(later: bool) -> None:
    async def late() -> None:
        await asyncio.sleep(0)
        raise RuntimeError("a bug")

    def serve(_: Connection, request: memoryview) -> Answer:
        if request == b"bug":
            if later:
                return late()
            raise RuntimeError("a bug")
        return [frame(bytes(request))]

    async def main() -> None:
        async with Server(serve) as server:
            reader, writer = await server.connect()
            writer.write(frame(b"fine") + frame(b"bug") + frame(b"never"))
            assert await read_frame(reader) == b"fine"
            assert b"never" not in await asyncio.wait_for(reader.read(), 5)
            writer.close()
            reader, writer = await server.connect()
            writer.write(frame(b"still there"))
            assert await read_frame(reader) == b"still there"
            writer.close()
            assert not server.supervisor.failure.done()

    run(main)


def test_answers_behind_a_waiting_one_count_against_the_limit() -> None:
    """One request waits for the disk, and each refused one behind it would pile up an answer."""
    first: Deferred[Segments] = Deferred()
    served = 0

    def serve(_: Connection, request: memoryview) -> Answer:
        nonlocal served
        served += 1
        return Overlapping(int.from_bytes(request), first) if served == 1 else [frame(bytes(200_000))]

    async def main() -> None:
        async with Server(serve) as server:
            reader, writer = await server.connect()
            writer.write(frame(b"xx") * 51)
            await asyncio.sleep(0.1)
            assert served <= 8
            first.set([frame(b"first")])
            assert await read_frame(reader) == b"first"
            for _ in range(50):
                assert len(await read_frame(reader)) == 200_000
            assert served == 51
            writer.close()

    run(main)


def test_file_regions_are_sent_from_the_file_and_released_once(tmp_path: Path) -> None:
    path = tmp_path / "data"
    content = seeds.noise(5_000_000)
    path.write_bytes(content)

    async def main() -> None:
        regions = [CountedRegion(path, 1000, 4_000_000), CountedRegion(path, 0, 0), CountedRegion(path, 7, 11)]

        def serve(_: Connection, __: memoryview) -> Answer:
            return [b"head", *regions, b"tail"]

        async with Server(serve) as server:
            reader, writer = await server.connect()
            writer.write(frame(b"x"))
            expected = b"head" + content[1000:4_001_000] + content[7:18] + b"tail"
            assert await reader.readexactly(len(expected)) == expected
            writer.close()
        assert [region.released for region in regions] == [1, 1, 1]

    run(main)


def test_regions_of_a_dead_peer_are_released(tmp_path: Path) -> None:
    path = tmp_path / "data"
    path.write_bytes(bytes(8_000_000))

    async def main() -> None:
        regions: list[CountedRegion] = []

        def serve(_: Connection, __: memoryview) -> Answer:
            regions.append(CountedRegion(path, 0, 8_000_000))
            return [regions[-1]]

        async with Server(serve) as server:
            sock = socket.create_connection(("127.0.0.1", server.listener.port))
            sock.sendall(frame(b"x") * 2)
            await asyncio.sleep(0.05)
            sock.close()
            await asyncio.sleep(0.1)
        assert regions
        assert {region.released for region in regions} == {1}

    run(main)


def test_connections_over_the_limit_are_refused_and_places_come_free() -> None:
    async def main() -> None:
        async with Server(echo) as server:
            held = [await server.connect() for _ in range(5)]
            await asyncio.sleep(0.02)
            reader, writer = await server.connect()
            assert await reader.read() == b""
            writer.close()
            held.pop()[1].close()
            await asyncio.sleep(0.02)
            reader, writer = await server.connect()
            writer.write(frame(b"hello"))
            assert await read_frame(reader) == b"hello"
            for _, open_writer in held:
                open_writer.close()
            writer.close()

    run(main)


def test_connections_that_come_too_fast_wait_and_are_served() -> None:
    slow, fast = AcceptRate(), AcceptRate()
    slow.limit(10, 0.1)
    fast.limit(1000, 1.0)

    async def main() -> None:
        async with Server(echo, fast, slow) as server:
            watch = Stopwatch()
            pairs = [await server.connect() for _ in range(4)]
            times = []
            for reader, writer in pairs:
                writer.write(frame(b"hello"))
                assert await read_frame(reader) == b"hello"
                times.append(watch.idle_seconds)
            # Two at once, then one each tenth of a second.
            assert times[1] < 0.1
            assert times[3] > 0.19
            for _, writer in pairs:
                writer.close()

    asyncio.run(main())


def test_a_listener_that_has_connections_wait_can_be_stopped() -> None:
    rate = AcceptRate()
    rate.limit(1, 0.2)

    async def main() -> None:
        async with Server(echo, rate) as server:
            held = [await server.connect() for _ in range(3)]
            await asyncio.sleep(0.02)
            assert server.listener.connection_count == 1
        await asyncio.sleep(1.0)
        assert server.listener.connection_count == 0
        for _, writer in held:
            writer.close()

    run(main)


def test_a_closed_connection_is_gone_without_the_garbage_collector() -> None:
    def connections() -> int:
        return sum(isinstance(found, Connection) for found in gc.get_objects())

    async def main() -> None:
        answers: list[Deferred[Segments]] = []

        def serve(_: Connection, request: memoryview) -> Answer:
            if request == b"now":
                return [frame(b"now")]
            answers.append(Deferred())
            return answers[-1]

        async with Server(serve) as server:
            before = connections()
            reader, writer = await server.connect()
            writer.write(frame(b"now") + frame(b"later"))
            await read_frame(reader)
            while not answers:
                await asyncio.sleep(0)
            answers.pop().set([frame(b"then")])
            await read_frame(reader)
            writer.close()
            await writer.wait_closed()
            while server.listener.connection_count:
                await asyncio.sleep(0)
            await asyncio.sleep(0.01)
            assert connections() == before

    gc.collect()
    gc.disable()
    try:
        run(main)
    finally:
        gc.enable()


def test_idle_and_half_frame_connections_are_overdue() -> None:
    async def main() -> None:
        async with Server(echo, idle_seconds_max=600.0, frame_seconds_max=30.0) as server:
            idle_reader, idle_writer = await server.connect()
            half_reader, half_writer = await server.connect()
            half_writer.write(b"\x00\x00")
            await asyncio.sleep(0.05)
            now = asyncio.get_running_loop().time()
            server.listener.close_overdue(now + 20)
            assert server.listener.connection_count == 2
            server.listener.close_overdue(now + 40)
            assert await half_reader.read() == b""
            assert server.listener.connection_count == 1
            server.listener.close_overdue(now + 700)
            assert await idle_reader.read() == b""
            idle_writer.close()
            half_writer.close()

    run(main)


def test_stop_finishes_requests_in_flight() -> None:
    async def main() -> None:
        async def slow() -> list[bytes]:
            await asyncio.sleep(0.05)
            return [frame(b"done")]

        async with Server(lambda _, __: slow()) as server:  # type: ignore[arg-type,return-value]
            reader, writer = await server.connect()
            writer.write(frame(b"x"))
            await asyncio.sleep(0.01)
            await server.listener.stop(1.0)
            assert await reader.read() == frame(b"done")
            with pytest.raises(ConnectionRefusedError):
                await server.connect()
            writer.close()

    run(main)


def test_stop_lets_a_peer_read_its_answers_that_sends_another_request_meanwhile() -> None:
    """A socket that is closed with something unread is reset, and a peer that writes hears of that first."""

    async def main() -> None:
        async with Server(echo) as server:
            with socket.create_connection(("127.0.0.1", server.listener.port)) as peer:
                peer.sendall(frame(b"one") + frame(b"two"))
                await asyncio.sleep(0.05)
                stopping = asyncio.ensure_future(server.listener.stop(1.0))
                await asyncio.sleep(0.05)
                peer.sendall(frame(b"three"))
                await asyncio.sleep(0.05)
                peer.sendall(frame(b"four"))
                peer.settimeout(1.0)
                received = b""
                while piece := peer.recv(100):
                    received += piece
                assert received == frame(b"one") + frame(b"two")
            await stopping
            assert server.listener.connection_count == 0

    asyncio.run(main())


def test_stop_ends_when_the_last_peer_has_closed_and_drops_bytes_that_it_still_sends() -> None:
    async def main() -> None:
        async with Server(echo) as server:
            reader, writer = await server.connect()
            writer.write(frame(b"one"))
            assert await read_frame(reader) == b"one"
            watch = Stopwatch()
            stopping = asyncio.ensure_future(server.listener.stop(30.0))
            assert await reader.read() == b""
            for _ in range(100):
                writer.write(frame(bytes(100_000)))
                await writer.drain()
            writer.close()
            await stopping
            assert watch.idle_seconds < LAST_WORDS_SECONDS

    asyncio.run(main())


def test_stop_does_not_wait_for_a_peer_that_is_quiet_or_never_hangs_up() -> None:
    async def main() -> None:
        async with Server(echo) as server:
            with (
                socket.create_connection(("127.0.0.1", server.listener.port)) as quiet,
                socket.create_connection(("127.0.0.1", server.listener.port)) as deaf,
            ):
                for peer in (quiet, deaf):
                    peer.sendall(frame(b"one"))
                await asyncio.sleep(LAST_WORDS_SECONDS)
                deaf.sendall(frame(b"two"))
                await asyncio.sleep(0.02)
                watch = Stopwatch()
                await server.listener.stop(30.0)
                assert watch.idle_seconds < 5.0
                assert server.listener.connection_count == 0

    asyncio.run(main())
