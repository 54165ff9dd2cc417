"""The worker process that runs the actors (stateful objects) of one deployed program.

It runs under `econode/agents/worker.py`.

Methods run on asyncio, in the event loop that reads the node's pipe. A method that computes or
blocks stalls that loop; a loop in another thread then takes over the pipe and the queued messages.
"""

import asyncio
import io
import os
import sys
import threading
import time
from collections import defaultdict, deque
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from itertools import count

from econode.errors import ActorFailed
from node.extras.actors import pipe
from node.extras.actors.programs import TURN, TurnEffects, run_message
from node.network.links.framing import FRAME_BYTES_MAX, FrameSplitter
from protocols.extras.actors.records import Effect, Letter

LOOPS_MAX = 32
ROUND_MESSAGES_MAX = 64
HELD_UP_S = 0.02
IDLE_LOOK_S = 1.0
"""How often the watchdog thread checks the pipe while no message is being handled. It must still
check, because a background task that a method started may stall a loop.
"""
STACK_BYTES = 2 << 20

Loop = asyncio.AbstractEventLoop


class _Log(io.TextIOBase):
    """Redirects the text that an actor's method prints to the log of that actor."""

    def write(self, text: str) -> int:
        if (turn := TURN.get()) is not None:
            turn.note(text)
        return len(text)


class ActorWorker:
    def __init__(self, seconds_max: float) -> None:
        self._seconds_max = seconds_max
        self._input = os.dup(0)
        self._output = os.fdopen(os.dup(1), "wb")
        os.set_blocking(self._input, False)
        null = os.open(os.devnull, os.O_RDWR)
        for descriptor in (0, 1, 2):
            os.dup2(null, descriptor)
        sys.stdout = sys.stderr = _Log()
        threading.stack_size(STACK_BYTES)
        self._programs: dict[bytes, bytes] = {}
        self._waiting: deque[pipe.StartTurn] = deque()
        self._taken_at = 0.0
        self._loops: list[Loop] = []
        self._woken: set[Loop] = set()
        """The loops that were told to take over the pipe, and have not done so yet."""
        self._reader: Loop | None = None
        self._splitter = FrameSplitter()
        self._reading = threading.Lock()
        self._has_read = threading.Event()
        self._is_closed = False
        self._unanswered = 0
        """The number of frames in the last read from the node, minus the frames sent since. When it
        reaches 0, no further output is expected soon, so the output is flushed at once.
        """
        self._tasks: set[asyncio.Task[None]] = set()
        self._asked: dict[int, asyncio.Future[pipe.NestedCallReply]] = {}
        self._is_flush_due = False
        self._numbers = count()

    def serve(self) -> None:
        """Serve until the node closes the pipe.

        This thread is only a watchdog: it makes sure that a loop which is not stalled reads the
        pipe.
        """
        self._wake_loop()
        while not self._is_closed:
            self._has_read.clear()
            if not (self._waiting or self._tasks or self._is_flush_due):
                self._has_read.wait(IDLE_LOOK_S)
            time.sleep(HELD_UP_S)
            self._flush()  # the loop that scheduled the flush may be stalled
            if time.monotonic() - self._taken_at > HELD_UP_S and (self._read() or self._waiting):
                self._wake_loop()

    def _read(self, own: Loop | None = None) -> bool:
        """Read the node's pipe; False if it was empty. `own` is the calling thread's loop."""
        with self._reading:
            try:
                data = os.read(self._input, 1 << 16)
            except BlockingIOError:
                return False
            self._is_closed = not data
            replies = self._take(self._splitter.feed(data))
        for loop, each in replies.items():
            if loop is own:
                self._hand_out(each)
            else:
                with suppress(RuntimeError):  # a method made this loop, and has closed it
                    loop.call_soon_threadsafe(self._hand_out, each)
        return True

    def _take(self, frames: Iterable[bytes]) -> dict[Loop, list[pipe.NestedCallReply]]:
        replies = defaultdict(list)
        self._unanswered = 0
        for told in map(pipe.read_of_node, frames):
            self._unanswered += 1
            if isinstance(told, pipe.StartTurn):
                self._programs.update(told.programs)
                self._waiting.append(told)
            elif future := self._asked.get(told.number):
                replies[future.get_loop()].append(told)
        return replies

    def _hand_out(self, replies: list[pipe.NestedCallReply]) -> None:
        for reply in replies:
            if (future := self._asked.get(reply.number)) and not future.done():
                future.set_result(reply)

    def _wake_loop(self) -> None:
        loop = next((each for each in self._loops if each not in self._woken), None)
        if loop is None and len(self._loops) < LOOPS_MAX:
            self._loops.append(loop := asyncio.new_event_loop())
            threading.Thread(target=loop.run_forever, daemon=True).start()
        if loop is not None:
            self._woken.add(loop)
            loop.call_soon_threadsafe(self._take_over, loop)

    def _take_over(self, loop: Loop) -> None:
        self._woken.discard(loop)
        self._reader = loop
        loop.add_reader(self._input, self._on_readable, loop)
        self._begin_next(loop)

    def _on_readable(self, loop: Loop) -> None:
        if self._reader is not loop or self._is_closed:
            loop.remove_reader(self._input)
            return
        self._taken_at = time.monotonic()
        self._read(loop)
        self._begin_next(loop)
        if not self._has_read.is_set():
            self._has_read.set()

    def _begin_next(self, loop: Loop) -> None:
        waiting = len(self._waiting)
        for _ in range(min(waiting, ROUND_MESSAGES_MAX)):
            task = loop.create_task(self._run_next())
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        if waiting > ROUND_MESSAGES_MAX:
            loop.call_soon(self._begin_next, loop)

    async def _run_next(self) -> None:
        """Run the next queued message. The message is taken from the queue only when this task
        starts, so that another loop can take it if this one stalls before then.
        """
        try:
            start = self._waiting.popleft()
        except IndexError:
            return
        self._taken_at = time.monotonic()
        turn = TurnEffects(start.run, partial(self._ask, start.number))
        async with asyncio.timeout(self._seconds_max) as limit:
            effect = await run_message(start.run, self._programs, turn)
        if limit.expired():
            effect = Effect("failed", pipe.tell_late(self._seconds_max), effect.printed)
        if not self._tell(pipe.TurnEnded(start.number, effect)):
            too_large = Effect("failed", b"its state, reply and messages are too large")
            self._tell(pipe.TurnEnded(start.number, too_large))

    async def _ask(self, run: int, letter: Letter) -> bytes:
        number = next(self._numbers)
        future = self._asked[number] = asyncio.get_running_loop().create_future()
        try:
            if not self._tell(pipe.ActorCallRequest(number, run, letter)):
                raise ActorFailed(
                    letter.to.name, "the arguments are too large for a message between actors"
                )
            reply: pipe.NestedCallReply = await future
        finally:
            del self._asked[number]
        if not reply.is_done:
            raise ActorFailed(letter.to.name, reply.value.decode(errors="replace"))
        return reply.value

    def _tell(self, told: pipe.TurnEnded | pipe.ActorCallRequest) -> bool:
        """Send a message to the node; False if it is too large.

        The messages of one iteration of an event loop are flushed together.
        """
        data = pipe.frame(told)
        if len(data) > FRAME_BYTES_MAX:
            return False
        self._output.write(data)
        self._unanswered -= 1
        if self._unanswered == 0:
            self._output.flush()
        elif not self._is_flush_due:
            self._is_flush_due = True
            asyncio.get_running_loop().call_soon(self._flush)
        return True

    def _flush(self) -> None:
        self._is_flush_due = False
        self._output.flush()
