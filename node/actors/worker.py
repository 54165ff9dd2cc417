"""The process in which the actors of one deployment run, under `node/work/worker.py`.

Methods run on asyncio. One that computes or blocks holds up its event loop, so further loops are
started in threads for the messages that wait behind it.
"""

import asyncio
import io
import os
import select
import sys
import threading
import time
from collections import deque
from concurrent.futures import Future
from functools import partial
from itertools import count

from econode.errors import ActorFailed
from node.actors import pipe
from node.actors.programs import TURN, Turn, run_message
from node.links.framing import FRAME_BYTES_MAX, FrameSplitter
from protocols.actors.records import Effect, Letter

LOOPS_MAX = 32
HELD_UP_S = 0.02
STACK_BYTES = 2 << 20


class _Log(io.TextIOBase):
    """What a method prints goes into its actor's log."""

    def write(self, text: str) -> int:
        if (turn := TURN.get()) is not None:
            turn.note(text)
        return len(text)


class Worker:
    def __init__(self, seconds_max: float) -> None:
        self._seconds_max = seconds_max
        self._input, self._output = os.dup(0), os.fdopen(os.dup(1), "wb")
        null = os.open(os.devnull, os.O_RDWR)
        for descriptor in (0, 1, 2):
            os.dup2(null, descriptor)
        sys.stdout = sys.stderr = _Log()
        threading.stack_size(STACK_BYTES)
        self._programs: dict[bytes, bytes] = {}
        self._waiting: deque[pipe.Start] = deque()
        self._taken_at = 0.0
        self._loops: list[asyncio.AbstractEventLoop] = []
        self._woken: set[asyncio.AbstractEventLoop] = set()
        """Those that were told of waiting messages, and have not looked yet."""
        self._tasks: set[asyncio.Task[None]] = set()
        self._asked: dict[int, Future[pipe.Reply]] = {}
        self._numbers = count()

    def serve(self) -> None:
        """Until the node closes the pipe."""
        splitter = FrameSplitter()
        while True:
            if select.select([self._input], [], [], HELD_UP_S if self._waiting else None)[0]:
                if not (data := os.read(self._input, 1 << 16)):
                    return
                for told in map(pipe.read_of_node, splitter.feed(data)):
                    self._take(told)
            if self._waiting and (not self._woken or time.monotonic() - self._taken_at > HELD_UP_S):
                self._wake_loop()

    def _take(self, told: pipe.Start | pipe.Reply) -> None:
        if isinstance(told, pipe.Start):
            self._programs.update(told.programs)
            self._waiting.append(told)
        elif (future := self._asked.pop(told.number)).set_running_or_notify_cancel():
            future.set_result(told)

    def _wake_loop(self) -> None:
        loop = next((each for each in self._loops if each not in self._woken), None)
        if loop is None and len(self._loops) < LOOPS_MAX:
            self._loops.append(loop := asyncio.new_event_loop())
            threading.Thread(target=loop.run_forever, daemon=True).start()
        if loop is not None:
            self._taken_at = time.monotonic()
            self._woken.add(loop)
            loop.call_soon_threadsafe(self._begin_next, loop)

    def _begin_next(self, loop: asyncio.AbstractEventLoop) -> None:
        """One in each round of the loop: the others stay where another loop can take them."""
        self._woken.discard(loop)
        try:
            start = self._waiting.popleft()
        except IndexError:
            return
        self._taken_at = time.monotonic()
        self._woken.add(loop)
        task = loop.create_task(self._run(start))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        loop.call_soon(self._begin_next, loop)

    async def _run(self, start: pipe.Start) -> None:
        turn = Turn(start.run, partial(self._ask, start.number))
        async with asyncio.timeout(self._seconds_max) as limit:
            effect = await run_message(start.run, self._programs, turn)
        if limit.expired():
            effect = Effect("failed", pipe.tell_late(self._seconds_max), effect.printed)
        if not self._tell(pipe.Ended(start.number, effect)):
            too_large = Effect("failed", b"its state, reply and messages are too large")
            self._tell(pipe.Ended(start.number, too_large))

    async def _ask(self, run: int, letter: Letter) -> bytes:
        number, future = next(self._numbers), Future[pipe.Reply]()
        self._asked[number] = future
        if not self._tell(pipe.Ask(number, run, letter)):
            self._take(pipe.Reply(number, False, b"the arguments are too large"))
        reply = await asyncio.wrap_future(future)
        if not reply.is_done:
            raise ActorFailed(letter.to.name, reply.value.decode(errors="replace"))
        return reply.value

    def _tell(self, told: pipe.Ended | pipe.Ask) -> bool:
        data = pipe.frame(told)
        if len(data) <= FRAME_BYTES_MAX:
            self._output.write(data)
            self._output.flush()
        return len(data) <= FRAME_BYTES_MAX
