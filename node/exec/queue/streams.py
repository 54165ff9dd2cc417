"""Opens and keeps the streams of this machine's runs. Only a run's buyer gets here."""

import os
from collections import defaultdict

import trio

from econode.agents.calling import RunFailed
from econode.exec.formats.messages import Done
from econode.exec.formats.states import RunState
from econode.exec.formats.streams import (
    MAIN_TERMINAL,
    STREAMS_MAX,
    Close,
    Open,
    Read,
    Segment,
    StreamRequest,
)
from node.exec.queue.hosted import HostedRun
from node.exec.queue.stream_ends import WAIT_SECONDS, StreamEnd
from node.machine import open_files
from node.place import NodeContext
from node.sandbox.containers.container import Container

_START_SECONDS = 10.0
_KEPT_SECONDS = 86_400.0
"""How long the unread output of an ended run waits for a sleeping buyer."""
_SPARE_TERMINALS = 16
"""These open even if ports have taken all streams."""
_Key = tuple[HostedRun, int]


class RunStreams:
    def __init__(self, _: NodeContext) -> None:
        self._by_buyer = defaultdict[bytes, dict[_Key, StreamEnd]](dict)
        self._opening = defaultdict[bytes, trio.Lock](trio.Lock)

    async def run(self) -> None:
        while True:
            await trio.sleep(WAIT_SECONDS)
            for ends in self._by_buyer.values():
                for (run, number), end in list(ends.items()):
                    kept_s = WAIT_SECONDS if run.state is RunState.RELEASED else _KEPT_SECONDS
                    if run.state.is_over and trio.current_time() > end.used_at + kept_s:
                        ends.pop((run, number)).close()

    def add_terminal(self, run: HostedRun, descriptor: int) -> None:
        """Offer a copy of this descriptor as the run's own terminal. Raises OSError."""
        self._make_room(run.buyer, is_terminal=True)
        self._by_buyer[run.buyer][run, MAIN_TERMINAL] = StreamEnd(os.dup(descriptor))
        run.notify_change()

    async def handle(self, run: HostedRun, request: StreamRequest) -> Done | Segment:
        """Raises OSError or InvalidBytes."""
        ends = self._by_buyer[run.buyer]
        key = run, request.stream
        if isinstance(request, Close):
            if key in ends:
                ends.pop(key).close()
            return Done()
        if not run.is_paid():
            return Segment(is_taken=False) if isinstance(request, Read) else Done(is_taken=False)
        if isinstance(request, Open):
            return Done(await self._open(run, request))
        if key not in ends:
            raise OSError(0, "the stream is closed")
        if isinstance(request, Read):
            return await ends[key].read(request.number)
        return Done(await ends[key].write(request))

    async def _open(self, run: HostedRun, request: Open) -> bool:
        ends = self._by_buyer[run.buyer]
        key = run, request.stream
        with trio.move_on_after(_START_SECONDS):
            while not (key in ends or run.container or run.state.is_over):
                await run.news.wait()
        async with self._opening[run.buyer]:
            if key in ends:
                return True
            if run.state.is_over:
                raise OSError(0, "the command has ended")
            if run.container is None:
                return False
            self._make_room(run.buyer, is_terminal=request.port is None)
            try:
                ends[key] = await _connect(run.container, request)
            except RunFailed as failed:
                raise OSError(0, failed.detail) from None
            return True

    def _make_room(self, buyer: bytes, is_terminal: bool) -> None:
        """At the limit, close a stream whose reader has gone. It may only be asleep."""
        ends = self._by_buyer[buyer]
        if len(ends) >= STREAMS_MAX + _SPARE_TERMINALS * is_terminal:
            oldest = min(ends, key=lambda key: (not key[0].state.is_over, ends[key].used_at))
            is_left = trio.current_time() > ends[oldest].used_at + WAIT_SECONDS
            if not (is_left or oldest[0].state.is_over):
                raise OSError(0, f"it keeps at most {STREAMS_MAX} connections of one account open")
            ends.pop(oldest).close()
        if not open_files.has_room():
            raise OSError(0, "it has too many open files")


async def _connect(container: Container, request: Open) -> StreamEnd:
    if request.port is not None:
        return StreamEnd(await container.ports.connect(request.port))
    if container.shells is None or request.stream == MAIN_TERMINAL:
        raise OSError(0, "this command has no terminal")
    shell = container.shells.start(list(map(os.fsdecode, request.argv)), request.size)
    end = StreamEnd(shell.terminal)
    shell.on_exit = end.note_exit
    return end
