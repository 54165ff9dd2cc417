"""TCP proxies between the nodes of a devnet, which can block, slow down and corrupt traffic.

A node dials each other node at a separate proxy port, so each direction between two nodes can have
its own fault, whoever opened the connection. The proxies imitate how TCP hides losses: a lost
packet appears as a delay, and a cut as silence after which everything arrives.
"""

import random
import threading
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial

import trio

HOST = "127.0.0.1"
CHUNK_BYTES = 16 * 1024
CHUNKS_MAX = 1_024
"""The most chunks in flight in one direction of a connection; beyond that the sender waits."""
LOOK_S = 0.02
"""The interval between two checks of whether a cut is over."""
REPEAT_S = 0.2
"""TCP's minimum retransmission timeout. A lost chunk waits this long only if no later data gets
through; otherwise TCP notices the loss sooner.
"""
NOTICED_S = 0.01
"""The time that TCP takes to notice a loss from later data, in addition to the round trip."""
PPM = 1_000_000

Way = tuple[int, int]
"""A direction: the numbers of the sending node and of the receiving node."""


@dataclass(frozen=True, slots=True)
class Weather:
    """The network conditions in one direction. `lost_ppm` and `damaged_ppm` are rates per chunk."""

    cut: bool = False
    delay_ms: float = 0.0
    jitter_ms: float = 0.0
    bytes_per_s: int | None = None
    lost_ppm: int = 0
    damaged_ppm: int = 0


CALM = Weather()


@dataclass(slots=True, eq=False)
class _Chunk:
    """Bytes in flight. A lost chunk's `due_s` moves earlier when it is retransmitted."""

    due_s: float
    data: bytes
    is_lost: bool


class Wires:
    """The proxies, which run in their own thread until `close`.

    `ports` has the proxy's port for each pair of nodes, and `targets` the port of each node.
    """

    def __init__(self, ports: Mapping[Way, int], targets: Mapping[int, int], seed: int) -> None:
        self._ports = dict(ports)
        self._targets = dict(targets)
        self._seed = seed
        self._weather: Mapping[Way, Weather] = {}
        self._thread = threading.Thread(
            target=trio.run, args=(self._serve,), name="wires", daemon=True
        )
        self._is_up = threading.Event()
        self._token: trio.lowlevel.TrioToken | None = None
        self._thread.start()
        self._is_up.wait()

    def close(self) -> None:
        if self._token is not None:
            self._token.run_sync_soon(self._scope.cancel)
        self._thread.join()

    def set_weather(self, weather: Mapping[Way, Weather]) -> None:
        """Set the conditions of all directions, also for bytes in flight. Thread-safe."""
        self._weather = weather

    async def _serve(self) -> None:
        self._token, self._scope = trio.lowlevel.current_trio_token(), trio.CancelScope()
        try:
            with self._scope:
                async with trio.open_nursery() as nursery:
                    for way, port in self._ports.items():
                        relay = partial(self._relay, way)
                        await nursery.start(partial(trio.serve_tcp, relay, port, host=HOST))
                    self._is_up.set()
        finally:
            self._is_up.set()

    async def _relay(self, way: Way, caller: trio.SocketStream) -> None:
        """Relay a connection that node `way[0]` opened to node `way[1]`, in both directions."""
        try:
            called = await trio.open_tcp_stream(HOST, self._targets[way[1]])
        except OSError:
            return  # the node is down, and its port refuses
        async with caller, called, trio.open_nursery() as nursery:
            for source, sink, direction in (
                (caller, called, way),
                (called, caller, (way[1], way[0])),
            ):
                nursery.start_soon(self._carry, source, sink, direction, nursery.cancel_scope)

    async def _carry(
        self, source: trio.SocketStream, sink: trio.SocketStream, way: Way, scope: trio.CancelScope
    ) -> None:
        """Forward all bytes from `source` to `sink`; the end of one direction ends the
        connection."""
        rng = random.Random(f"econode/wires/{self._seed}/{way}")
        put, take = trio.open_memory_channel[_Chunk](CHUNKS_MAX)
        lost: list[_Chunk] = []
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._deliver, take, sink, way, scope)
            try:
                while data := await source.receive_some(CHUNK_BYTES):
                    weather = self._weather.get(way, CALM)
                    now_s = trio.current_time()
                    delay_s = draw_delay_s(weather, rng)
                    wait_s = draw_wait_s(weather, rng)
                    chunk = _Chunk(now_s + delay_s + wait_s, damage(data, weather, rng), wait_s > 0)
                    lost = [each for each in lost if each.due_s > now_s]
                    if chunk.is_lost:
                        lost.append(chunk)
                    else:
                        _repeat(lost, now_s + 3 * delay_s + NOTICED_S, weather, rng)
                    await put.send(chunk)
            except trio.BrokenResourceError, trio.ClosedResourceError:
                pass
            put.close()

    async def _deliver(
        self,
        take: trio.MemoryReceiveChannel[_Chunk],
        sink: trio.SocketStream,
        way: Way,
        scope: trio.CancelScope,
    ) -> None:
        try:
            async for chunk in take:
                while (left_s := chunk.due_s - trio.current_time()) > 0:
                    await trio.sleep(min(left_s, LOOK_S) if chunk.is_lost else left_s)
                while (weather := self._weather.get(way, CALM)).cut:
                    await trio.sleep(LOOK_S)
                if weather.bytes_per_s:
                    await trio.sleep(len(chunk.data) / weather.bytes_per_s)
                await sink.send_all(chunk.data)
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass
        scope.cancel()


def draw_delay_s(weather: Weather, rng: random.Random) -> float:
    """Draw the delay of a chunk that is not lost."""
    return max(0.0, weather.delay_ms + rng.uniform(-1, 1) * weather.jitter_ms) / 1000


def draw_wait_s(weather: Weather, rng: random.Random) -> float:
    """Draw the extra delay from losing a chunk (0 if it is not lost), assuming that no data
    follows.

    The chunk is retransmitted until it arrives, and the timeout doubles each time.
    """
    total_s = 0.0
    wait_s = REPEAT_S
    while _is_lost(weather, rng):
        total_s = total_s + wait_s
        wait_s = 2 * wait_s
    return total_s


def _repeat(lost: Sequence[_Chunk], due_s: float, weather: Weather, rng: random.Random) -> None:
    """Retransmit the `lost` chunks early, since later data got through. They may be lost again."""
    for chunk in lost:
        if not _is_lost(weather, rng):
            chunk.due_s = min(chunk.due_s, due_s)


def _is_lost(weather: Weather, rng: random.Random) -> bool:
    return bool(weather.lost_ppm) and rng.randrange(PPM) < weather.lost_ppm


def damage(data: bytes, weather: Weather, rng: random.Random) -> bytes:
    """Return `data`, with one bit flipped at the rate `damaged_ppm`."""
    if not weather.damaged_ppm or rng.randrange(PPM) >= weather.damaged_ppm:
        return data
    spoilt = bytearray(data)
    spoilt[rng.randrange(len(data))] ^= 1 << rng.randrange(8)
    return bytes(spoilt)
