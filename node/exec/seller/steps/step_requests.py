"""Answers a buyer's requests about steps (`econode.exec.formats.steps`), and ends idle
workspaces."""

import os
import signal
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from itertools import accumulate

import trio
from msgspec.structs import replace

from econode.agents.calling import RunFailed
from econode.exec.formats.manifest import EntryKind, ManifestEntry
from econode.exec.formats.messages import Done, Order, Outcome
from econode.exec.formats.states import RunState
from econode.exec.formats.steps import (
    CONFLICTS_MAX,
    STEPS_MAX,
    TEXT_CHARS_MAX,
    CloseOutput,
    FeedStep,
    PollStep,
    Signal,
    StartStep,
    StepProgress,
    StepRequest,
)
from econode.text.quantities import render_duration
from identity.errors import InvalidBytes
from node.exec.queue.hosted import HostedRun
from node.exec.queue.selling import HostedSales
from node.exec.seller.steps.edits import (
    add_content,
    drop_unchanged,
    list_below,
    list_conflicts,
    summarize_paths,
    write_edits,
)
from node.exec.seller.steps.hosted_steps import HostedStep
from node.exec.seller.storage import CommandStorage
from node.exec.seller.streams import close_reading_end
from node.machine import open_files
from node.place import NodeContext
from node.sandbox.containers.container import Container

_FIRST_POLL_SECONDS = 0.25
"""A buyer learns soon that its step has started. Most short steps still take one round trip."""
_POLL_SECONDS = 10.0
_IDLE_POLL_SECONDS = 0.5
_CLOSE_SECONDS = 5.0
_OUTCOME_SECONDS = 10.0
_KILLED = 128 + signal.SIGKILL
_KEPT_SECONDS = 150.0
"""How long the steps of an ended run can still be read."""
_ENDED_RUNS_KEPT = 4
_STEPS_KEPT, _KEPT_LOG_BYTES = 64, 16 << 20
_READERS_MAX = 64
_SIGNALS_KEPT = 64
_to_thread = trio.to_thread.run_sync


class CommandEnded(Exception):
    """A step cannot start, since its command or workspace has ended."""


class _Host:
    """The steps of one start of a run."""

    def __init__(
        self, run: HostedRun, order: Order, container: Container, log_bytes_max: int
    ) -> None:
        self.run = run
        self.order = order
        self.container = container
        self.outputs: Mapping[int, int] = {}
        """The node's end of each of the command's own output streams."""
        self.steps: dict[int, HostedStep] = {}
        self.starting = trio.Lock()
        self.signals = deque[int](maxlen=_SIGNALS_KEPT)
        self.nursery: trio.Nursery | None = None
        self.ending = ""
        self.ended_at: float | None = None
        self.was_used = False
        self._log_bytes_max = log_bytes_max

    def log_late(self, stream: int, data: bytes) -> bool:
        """Nobody waits for a background process's output, so what finds no room is dropped."""
        with suppress(OSError):
            if self.run.log_bytes < self._log_bytes_max:
                self.run.append_log(stream, data)
                if self.run.log_bytes >= self._log_bytes_max:
                    self.run.warn("the log is full, so background output is slowed and dropped")
                return True
        return False

    def explain_kills(self, step: HostedStep) -> str:
        """Why an ended step, or a background process, was ended for its memory."""
        untold = {other.leader for other in self.steps.values() if not other.is_explained}
        remarks = []
        for ended in list(sessions := self.container.ended_sessions):
            if ended.leader == step.leader or ended.leader not in untold:
                sessions.remove(ended)
                victim = "this step" if ended.leader == step.leader else "a background process"
                remarks.append(f"{victim} was ended, since {ended.reason}")
        return "; ".join(dict.fromkeys(remarks))[:TEXT_CHARS_MAX]

    async def await_idleness(self, read_clock_s: Callable[[], float]) -> None:
        """Time does not count while the run is frozen, since no step could run then."""
        used_s = read_clock_s()
        while read_clock_s() - used_s < self.order.idle_s:
            await trio.sleep(_IDLE_POLL_SECONDS)
            is_busy = self.starting.locked() or any(x.is_active for x in self.steps.values())
            has_shells = self.container.shells is not None and self.container.shells.has_terminals
            if self.was_used or is_busy or has_shells:
                self.was_used = False
                used_s = read_clock_s()


class StepServer:
    """Methods raise OSError or InvalidBytes."""

    def __init__(self, node: NodeContext) -> None:
        self._storage = node.services[CommandStorage]
        self._sales = node.services[HostedSales]
        self._hosts: dict[HostedRun, _Host] = {}

    async def run(self) -> None:
        while True:
            await trio.sleep(_KEPT_SECONDS)
            oldest = trio.current_time() - _KEPT_SECONDS
            for run, host in list(self._hosts.items()):
                if host.ended_at is not None and host.ended_at < oldest:
                    del self._hosts[run]

    async def serve(
        self,
        run: HostedRun,
        order: Order,
        container: Container,
        outputs: Mapping[int, int],
        log_bytes_max: int,
        read_clock_s: Callable[[], float],
    ) -> None:
        """Take steps for a running container, until cancelled."""
        host = self._hosts[run] = _Host(run, order, container, log_bytes_max)
        host.outputs = outputs
        try:
            async with trio.open_nursery() as host.nursery:
                run.notify_change()
                if order.idle_s:
                    await host.await_idleness(read_clock_s)
                    idle = render_duration(1_000 * order.idle_s)
                    host.ending = f"the workspace has ended after {idle} without a step"
                    with suppress(OSError):  # the disk is full
                        run.warn(host.ending)
                    await self._close(host)
                await trio.sleep_forever()
        finally:
            host.nursery = None
            host.ended_at = trio.current_time()
            ended = [x for x in self._hosts.values() if x.run.buyer == run.buyer and x.ended_at]
            with_steps = sorted((x for x in ended if x.steps), key=lambda x: x.ended_at or 0)
            for old in with_steps[:-_ENDED_RUNS_KEPT]:
                old.steps.clear()

    async def _close(self, host: _Host) -> None:
        assert host.container.shells is not None
        host.container.shells.close()
        await trio.sleep(_CLOSE_SECONDS)
        host.container.kill()

    def close_workspace(self, run: HostedRun) -> bool:
        """End a run with the exit code 0. False unless it is a running workspace."""
        host = self._hosts.get(run)
        if host is None or host.nursery is None or not host.order.idle_s:
            return False
        host.nursery.start_soon(self._close, host)
        return True

    async def handle(self, run: HostedRun, request: StepRequest) -> Done | StepProgress:
        if isinstance(request, Signal):
            return Done(self._signal(run, request))
        if isinstance(request, CloseOutput):
            self._close_output(run, request)
            return Done()
        if isinstance(request, StartStep):
            with trio.move_on_after(_POLL_SECONDS):
                while not (run in self._hosts or run.container or run.state.is_over):
                    await run.news.wait()
            await trio.lowlevel.checkpoint()
        host = self._hosts.get(run)
        if host is None and run.state.is_over:
            raise CommandEnded(await _explain_end(run))
        if host is None or not run.is_paid():
            if isinstance(request, FeedStep):
                return Done(is_taken=False)
            await trio.sleep(_FIRST_POLL_SECONDS)
            return StepProgress(False, self._sales.explain_wait(run))
        host.was_used = True
        if isinstance(request, FeedStep):
            return Done(await _find_step(host, request.step).feed(request))
        if isinstance(request, PollStep):
            return await self._poll(host, request, _POLL_SECONDS)
        async with host.starting:
            if request.step not in host.steps and (refusal := await self._start(host, request)):
                return refusal
        poll = PollStep(request.run, request.step, 0, request.known_changes)
        return await self._poll(host, poll, _FIRST_POLL_SECONDS)

    def _close_output(self, run: HostedRun, request: CloseOutput) -> None:
        if (host := self._hosts.get(run)) is None or host.ended_at is not None:
            return
        outputs = host.outputs if request.step is None else _find_step(host, request.step).outputs
        if request.stream in outputs:
            close_reading_end(outputs[request.stream])

    def _signal(self, run: HostedRun, request: Signal) -> bool:
        """Whether the signal has reached its processes, or those have ended."""
        if request.name not in signal.Signals.__members__:
            raise OSError(0, f"it has no signal {request.name}")
        host = self._hosts.get(run)
        if host is None or run.state is RunState.FROZEN:
            return run.state.is_over
        if request.step is not None and request.step not in host.steps:
            return False
        if request.number not in host.signals and host.ended_at is None:
            host.signals.append(request.number)
            target = host.container if request.step is None else host.steps[request.step]
            target.send_signal(signal.Signals[request.name])
        return True

    async def _start(self, host: _Host, request: StartStep) -> StepProgress | None:
        """Start a step, or return the response that says why it has not started."""
        if host.run.state is RunState.FROZEN:
            with trio.move_on_after(_POLL_SECONDS):
                await host.run.news.wait()
            return StepProgress(False, self._sales.explain_wait(host.run))
        if host.nursery is None or host.container.is_killed:
            raise CommandEnded(await _explain_end(host.run, host.ending))
        _make_room(host)
        notice = StepProgress(has_started=True)
        assert host.container.steps is not None
        try:
            command = host.container.steps.render(
                list(map(os.fsdecode, request.argv)),
                {os.fsdecode(name): os.fsdecode(x) for name, x in request.variables.items()},
            )
            if request.edits and not (notice := await self._take_edits(host, request)).has_started:
                return notice
            started = await host.container.steps.start(
                command, request.has_input, request.is_merged
            )
        except RunFailed as failed:
            raise OSError(0, failed.detail) from None
        step = host.steps[request.step] = HostedStep(started, request.is_text, host.log_late)
        step.notice = notice
        if host.nursery is None:  # the container has just ended, so this only reads what is left
            await step.run()
        else:
            host.nursery.start_soon(step.run)
        return None

    async def _take_edits(self, host: _Host, request: StartStep) -> StepProgress:
        """Returns the conflicts, or else what the step's responses must say."""
        run = host.run
        if not host.order.idle_s:
            raise OSError(0, "only a workspace takes edits")
        space = self._storage.open_space(run.buyer)
        async with space.lock:
            await self._storage.store_chunks(space, request.chunks)
            edits = await _to_thread(space.store.read_manifest, request.edits)
        base = await _to_thread(space.read_entries, run.record.manifests, run.record.inherited)
        if request.is_whole_folder:  # such a buyer may also delete what the workspace has made
            differing = await _to_thread(drop_unchanged, edits, base)
            taken = {*request.named, *(entry.path for entry in differing)}
            edits = [
                entry for entry in edits if entry.path in taken or entry.kind is EntryKind.DELETED
            ]
        if edits and not (request.overwrites and request.known_changes is None):
            recipe = await self._storage.collect(space, run)
            changes = await _to_thread(space.store.read_manifest, recipe)
            if request.overwrites and request.known_changes:
                seen = set(await _to_thread(space.store.read_manifest, request.known_changes))
                changes = [entry for entry in changes if entry not in seen]
            if conflicts := await _to_thread(list_conflicts, edits, base, changes):
                progress = StepProgress(False, conflicts=tuple(conflicts[:CONFLICTS_MAX]))
                return await self._add_changes(run, progress, recipe, request.known_changes)
        return await self._write(host, request, await _to_thread(add_content, edits, base))

    async def _write(
        self, host: _Host, request: StartStep, edits: list[ManifestEntry]
    ) -> StepProgress:
        run = host.run
        if not edits:
            return StepProgress(has_started=True)
        if run.checkout is None:
            raise CommandEnded(await _explain_end(run, host.ending))
        assert host.container.steps is not None
        unreported = run.checkout.unreported
        steps, needs_all = host.container.steps, not request.skips_unwritable
        async with run.collecting:
            unwritten = await write_edits(self._storage, run, steps, edits, needs_all)
        if unwritten and needs_all:
            name = min(unwritten)[:200].decode(errors="replace")
            remedy = "a step without edits can make its folder writable"
            raise OSError(0, f"the workspace cannot write {name}; {remedy}")
        removed = {entry.path for entry in edits if entry.kind is not EntryKind.FOLDER} - set(
            unwritten
        )
        gone = [*removed.intersection(unreported), *list_below(unreported, removed)]
        return StepProgress(
            True, unwritten=summarize_paths(unwritten), discarded=summarize_paths(gone)
        )

    async def _poll(self, host: _Host, poll: PollStep, wait_s: float) -> StepProgress:
        run = host.run
        step = _find_step(host, poll.step)
        log, exit_code = await step.read_log(poll.offset, wait_s)
        if exit_code is not None and not step.is_explained:
            await _explain_step(host, step)
        if not run.is_paid():
            await trio.sleep(_FIRST_POLL_SECONDS)
            return replace(step.notice, phase=self._sales.explain_wait(run))
        is_frozen = run.state is RunState.FROZEN
        phase = self._sales.explain_wait(run) if is_frozen else run.phase
        progress = replace(step.notice, phase=phase, log=log, exit_code=exit_code)
        if exit_code is None or poll.known_changes is None or not host.order.idle_s:
            return progress
        with suppress(OSError, InvalidBytes):  # the buyer then asks, and gets the cause
            recipe = await self._storage.collect(self._storage.open_space(run.buyer), run)
            return await self._add_changes(run, progress, recipe, poll.known_changes)
        return progress

    async def _add_changes(
        self, run: HostedRun, progress: StepProgress, recipe: bytes, known: bytes | None
    ) -> StepProgress:
        if known is None or recipe == known:
            return replace(progress, changes=known)
        space = self._storage.open_space(run.buyer)
        return replace(progress, changes=recipe, chunks=await space.read_if_small(recipe))


async def _await_outcome(run: HostedRun) -> Outcome | None:
    """A run gets its outcome a moment after its processes have ended."""
    with trio.move_on_after(_OUTCOME_SECONDS):
        while run.record.outcome is None and not run.state.is_over:
            await run.news.wait()
    return run.record.outcome


async def _explain_end(run: HostedRun, ending: str = "") -> str:
    ended = "the workspace has ended" if run.record.is_workspace else "the command has ended"
    if (outcome := await _await_outcome(run)) and outcome.failure:
        return f"{ended}: {outcome.failure}"[:TEXT_CHARS_MAX]
    return ending or ended


async def _explain_step(host: _Host, step: HostedStep) -> None:
    """Add to an ended step's notice why Econode has ended it, or other processes."""
    remark, failure = host.explain_kills(step), ""
    shells = host.container.shells
    has_lost_shell = bool(host.order.idle_s and shells and shells.is_over)
    if step.exit_code == _KILLED and (host.container.is_killed or has_lost_shell):
        reason = await _explain_end(host.run, host.ending)
        if (outcome := host.run.record.outcome) and outcome.exit_code is not None:
            remark = reason
        else:
            failure = reason
    step.notice = replace(step.notice, remark=remark or step.notice.remark, failure=failure)
    step.is_explained = True


def _find_step(host: _Host, number: int) -> HostedStep:
    if number not in host.steps:
        raise OSError(0, "it no longer has this step")
    return host.steps[number]


def _make_room(host: _Host) -> None:
    """Raise OSError unless a further step may start."""
    assert host.nursery is not None
    if host.container.steps is None:
        raise OSError(0, "it lacks the program setsid, which a step needs")
    ended = [number for number, step in host.steps.items() if step.exit_code is not None]
    if len(host.steps) - len(ended) >= STEPS_MAX:
        raise OSError(0, f"a command runs at most {STEPS_MAX} steps at once")
    if len(host.nursery.child_tasks) >= _READERS_MAX or not open_files.has_room():
        remedy = "send their output to a file, or end them"
        raise OSError(0, f"too many background processes hold the outputs of steps; {remedy}")
    ended.sort(key=lambda x: (not host.steps[x].was_read, host.steps[x].ended_at), reverse=True)
    sizes = accumulate(host.steps[number].log_bytes for number in ended)
    for count, (number, size) in enumerate(zip(ended, sizes, strict=True)):
        if count >= _STEPS_KEPT or size > _KEPT_LOG_BYTES:
            del host.steps[number]
