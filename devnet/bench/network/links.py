"""Measures a peer connection between two processes.

It reports a request's latency, the frames per second in one direction, and their CPU time.
"""

import json
import math
import subprocess
import sys
import time

import trio

from node.network.links.transport import PeerAddress, Transport

FRAME_BYTES = 200
WARM_UP_FRAMES = 200
CONNECT_SECONDS_MAX = 10.0
_NETWORK = b"econode bench links".ljust(32, b"\0")
_ECHO = b"e"
_COUNT = b"c"
_TOTAL = b"t"
_CPU = b"p"


def _make(number: int) -> Transport:
    """Make one of the two transports. Each treats its peer as a committee member, because a
    transport throttles other peers.
    """
    listen = ["/ip4/127.0.0.1/tcp/0"]
    return Transport(bytes([number]) * 32, listen, network_id=_NETWORK, is_member=lambda _key: True)


async def _serve() -> None:
    """The other process: echoes frames, or counts them until it is asked for the total."""
    transport = _make(2)
    counted = 0
    async with trio.open_nursery() as nursery:
        await nursery.start(transport.run)
        print(transport.listen_addresses()[0], flush=True)
        async for item in transport.inbound:
            kind = item.frame[:1]
            if kind == _COUNT:
                counted += 1
            elif kind == _TOTAL:
                transport.send(item.peer, counted.to_bytes(8))
            elif kind == _CPU:
                transport.send(item.peer, time.process_time_ns().to_bytes(8))
            else:
                transport.send(item.peer, item.frame)


async def _read_cpu_us(transport: Transport, peer: bytes) -> float:
    """The CPU time of both processes so far."""
    while not transport.send(peer, _CPU):
        await trio.sleep(0)
    other = int.from_bytes((await transport.inbound.receive()).frame)
    return (time.process_time_ns() + other) / 1000


async def _measure_requests(
    transport: Transport, peer: bytes, seconds: float, requests_max: float = math.inf
) -> list[float]:
    """Send echo requests one at a time; return the seconds of each, the shortest first."""
    frame = _ECHO.ljust(FRAME_BYTES, b"x")
    times: list[float] = []
    end = time.perf_counter() + seconds
    while len(times) < requests_max and (began := time.perf_counter()) < end:
        transport.send(peer, frame)
        await transport.inbound.receive()
        times.append(time.perf_counter() - began)
    return sorted(times)


async def _measure_one_way(
    transport: Transport, peer: bytes, seconds: float
) -> tuple[float, float]:
    """Send frames in one direction; return the frames per second, and the CPU microseconds of
    each.
    """
    frame = _COUNT.ljust(FRAME_BYTES, b"x")
    began_us = await _read_cpu_us(transport, peer)
    began = time.perf_counter()
    sent = 0
    while time.perf_counter() < began + seconds:
        for _ in range(64):
            if not transport.send(peer, frame):
                break
            sent += 1
        await trio.sleep(0)
    while not transport.send(peer, _TOTAL):
        await trio.sleep(0)
    total = int.from_bytes((await transport.inbound.receive()).frame)
    assert total == sent, f"{sent} frames sent, {total} arrived"
    elapsed = time.perf_counter() - began
    return sent / elapsed, (await _read_cpu_us(transport, peer) - began_us) / sent


async def _measure(address: str, seconds: float) -> dict[str, float]:
    transport = _make(1)
    peer = _make(2).public_key
    async with trio.open_nursery() as nursery:
        await nursery.start(transport.run)
        began = time.perf_counter()
        transport.set_peers([PeerAddress(peer, address)])
        with trio.fail_after(CONNECT_SECONDS_MAX):
            transport.send(peer, _ECHO)
            await transport.inbound.receive()
        connect_ms = (time.perf_counter() - began) * 1000
        await _measure_requests(transport, peer, seconds / 4, WARM_UP_FRAMES)
        began_us = await _read_cpu_us(transport, peer)
        times = await _measure_requests(transport, peer, seconds / 2)
        cpu_us = await _read_cpu_us(transport, peer) - began_us
        one_way, one_way_cpu_us = await _measure_one_way(transport, peer, seconds / 2)
        nursery.cancel_scope.cancel()
    return {
        "connect_ms": round(connect_ms, 1),
        "request_p50_us": round(times[len(times) // 2] * 1e6),
        "request_p99_us": round(times[len(times) * 99 // 100] * 1e6),
        "requests_per_second": round(len(times) / sum(times)),
        "one_way_frames_per_second": round(one_way),
        "cpu_us_per_frame": round(cpu_us / (2 * len(times)), 1),
        "one_way_cpu_us_per_frame": round(one_way_cpu_us, 2),
        "frame_bytes": FRAME_BYTES,
    }


def measure_links(seconds: float = 4.0) -> dict[str, float]:
    """Measure two transports between two processes over loopback for about `seconds`.

    The figures are microseconds for a request and its answer, one at a time, and frames of 200
    bytes a second in one direction. Starts and ends a process. CPU time is that of both processes
    for each frame: it hardly depends on the machine's other load.
    """
    command = [sys.executable, "-P", "-c", "from devnet.bench.network.links import _main; _main()"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as child:
        try:
            assert child.stdout is not None
            return trio.run(_measure, child.stdout.readline().strip(), seconds)
        finally:
            child.kill()


def _main() -> None:
    trio.run(_serve)


if __name__ == "__main__":
    print(json.dumps(measure_links(), indent=2))
