"""Starts a container, watches it, and ends it."""

import os
import signal
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, suppress
from functools import partial
from typing import ClassVar
from weakref import WeakSet

import trio

from econode.agents.calling import RunFailed, make_timeout_failure
from econode.machine.machine_size import count_memory_kills
from node.machine.priority import Priority, apply_priority
from node.machine.process_accounting import PROCESS_GONE_ERRORS
from node.sandbox import folders
from node.sandbox.containers import granted_folders, proxy
from node.sandbox.containers.bubblewrap import Bubblewrap
from node.sandbox.containers.cores import CpuLease
from node.sandbox.containers.disk import DiskQuota
from node.sandbox.containers.layout import ContainerLayout
from node.sandbox.containers.owners_files import OWNERS_FILES
from node.sandbox.containers.placement import CpuPlacement
from node.sandbox.containers.ports import Ports
from node.sandbox.containers.processes import Processes
from node.sandbox.containers.script import PROXY_PORT
from node.sandbox.containers.shells import Shells
from node.sandbox.containers.spec import Spec
from node.sandbox.containers.steps import Steps
from node.sandbox.containers.usage import ContainerUsage

START_SECONDS_MAX = 60.0
_POLL_S = 0.1
_DISK_POLL_S = 1.0
_LINGER_S = 0.5
_FIRST_PAUSE_S = 0.001
_POLL_SHARE = 0.003
"""The share of a core that polls may take."""
_UNCROWDED_CONTAINERS = 8
"""More containers than this share the polls and the surveys that this many would get."""
_SLOWEST_POLL_S = 0.5
"""The longest interval between two polls."""
_INIT_PID = 1
_FROZEN_CPU_S = 1.0
"""The CPU time for each core after which a container that runs during a pause is ended."""
_SIGNAL_ROUNDS = 8
_KILLED = 128 + signal.SIGKILL
_COMMAND_PID = 2
"""The command's process id inside the container."""


class Container:
    """A running command. Its limits are enforced, and its proxy answers, only during `wait`."""

    _watched: ClassVar[WeakSet[Container]] = WeakSet()

    def __init__(
        self,
        spec: Spec,
        bubblewrap: Bubblewrap,
        processes: Processes,
        disk: DiskQuota,
        lease: CpuLease,
        placement: CpuPlacement,
    ) -> None:
        self._lease = lease
        self._placement = placement
        self._spec = spec
        self._bubblewrap = bubblewrap
        self._processes = processes
        self._disk = disk
        self.pid = bubblewrap.process.pid
        """The process from which all the container's processes descend."""
        self.programs = bubblewrap.programs
        self.services: list[Callable[[], Awaitable[None]]] = [self._watch_disk]
        self.last_checks: list[Callable[[], None]] = []
        """They raise RunFailed for what a service may have missed just before the end."""
        self.ports = Ports(processes, PROXY_PORT if spec.has_network else None)
        self.shells: Shells | None = None
        self.steps: Steps | None = None
        self.ended_programs: list[str] = []
        """The names of the processes that still ran when the command had exited."""
        self._usage = ContainerUsage(spec, processes)
        self.ended_sessions = self._usage.ended_sessions
        """Whoever tells the buyer of one removes it."""
        self.is_killed = False
        self._threads = trio.CapacityLimiter(2)  # the node's other work must not delay a poll
        self._is_frozen = self._has_ended = False
        self._frozen_at_cpu_s: float | None = None
        self._failure: RunFailed | None = None
        self._memory_kills = count_memory_kills()

    @property
    def memory_bytes(self) -> int:
        return 0 if self._has_ended else self._usage.memory_bytes

    @property
    def peak_memory_bytes(self) -> int:
        return self._usage.peak_memory_bytes

    @property
    def cpu_s(self) -> float:
        return self._usage.cpu_s

    def count_runnable(self) -> int:
        return self._usage.runnable

    def read_cpus(self) -> frozenset[int]:
        return self._lease.read_cpus()

    def displace(self, cpus: frozenset[int] | None) -> None:
        """Run on these CPUs instead of the usual ones, until a call with None."""
        if not self._has_ended and cpus != self._placement.displaced_to:
            self._placement.displaced_to = cpus
            self._placement.follow()

    def kill(self) -> None:
        if not self._has_ended:
            self._kill_all()

    def _kill_all(self) -> None:
        self.is_killed = True
        self._processes.kill()
        if self._spec.supply is not None:
            # A process that waits for a file may not die until the server closes. That gives it an
            # error, on which it must not act, so its signal cannot wait for the end of process 1.
            with suppress(*PROCESS_GONE_ERRORS):
                self._signal_all(signal.SIGKILL)
            self._spec.supply.server.close()

    def set_frozen(self, is_frozen: bool) -> None:
        """Stop or resume all processes."""
        if self._has_ended or is_frozen == self._is_frozen:
            return
        self._is_frozen = is_frozen
        self._frozen_at_cpu_s = None
        if is_frozen:
            self._signal_all(signal.SIGSTOP)
            self._lease.release()
            return
        self._lease.hold()
        self._placement.follow()
        # Children resume first, so that a shell does not see its job stopped.
        for pid in sorted(self._processes.list_ids(), reverse=True):
            self._processes.send_signal(pid, signal.SIGCONT)

    def _signal_all(self, number: int) -> None:
        reached = {_INIT_PID}
        for _ in range(_SIGNAL_ROUNDS):  # processes may fork meanwhile
            if not (running := self._processes.list_ids() - reached):
                return
            for pid in sorted(running):
                self._processes.send_signal(pid, number)
            reached |= running

    def send_signal(self, number: int) -> None:
        """Signal the command's process group. SIGCONT does not end a pause."""
        if self._has_ended or (self._is_frozen and number == signal.SIGCONT):
            return
        with suppress(*PROCESS_GONE_ERRORS):
            self._processes.signal_group(_COMMAND_PID, number)

    async def wait(self, read_clock_s: Callable[[], float]) -> int:
        """Return the command's exit code as a shell gives it, or raise RunFailed at a limit.

        Either way all processes are dead by then. `wall_s` counts from this call, on that clock.
        """
        self._watched.add(self)
        watch = partial(self._enforce_limits, read_clock_s, read_clock_s())
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._kill_on_failure, watch)
            for service in self.services:
                nursery.start_soon(self._kill_on_failure, service)
            await self._bubblewrap.wait_for_command()
            await self._note_remaining()
            code = await self._bubblewrap.wait()
            nursery.cancel_scope.cancel()
        await self.end()
        if self._failure is None:
            await self._kill_on_failure(partial(trio.to_thread.run_sync, self._disk.check, None))
        if self._failure is not None:
            raise self._failure
        for check in self.last_checks:
            check()
        if code == _KILLED and self.has_seen_memory_kill():
            detail = (
                f"the seller ran out of memory, and its kernel killed {self._spec.subject}, which"
                f" was last seen with {self._usage.memory_bytes >> 20} of its"
                f" {self._spec.memory_bytes >> 20} MiB"
            )
            raise RunFailed("crashed", detail)
        return code

    async def _note_remaining(self) -> None:
        """Helpers such as `tee` or a pool's workers get a moment to end by themselves."""

        def have_all_ended() -> bool:
            self.ended_programs = []
            with suppress(*PROCESS_GONE_ERRORS):
                self.ended_programs = self._processes.list_names(self._bubblewrap.shell_output)
            return not self.ended_programs

        with trio.move_on_after(_LINGER_S):
            await _poll_until(have_all_ended)

    def has_seen_memory_kill(self) -> bool:
        """Whether the kernel has killed a process since the start. It does not say whose."""
        return count_memory_kills() > self._memory_kills

    async def end(self) -> None:
        """Kill all processes and wait for their end, even if cancelled."""
        self._has_ended = True
        self._watched.discard(self)
        self.ports.close()
        self._kill_all()
        with trio.CancelScope(shield=True):
            await _poll_until(self._processes.have_ended)

    async def _kill_on_failure(self, service: Callable[[], Awaitable[None]]) -> None:
        try:
            await service()
        except RunFailed as failure:
            self._failure = self._failure or failure
        except OSError as error:
            detail = f"the container cannot be watched: {error.strerror}"
            self._failure = self._failure or RunFailed("crashed", detail)
        self._kill_all()

    def _poll(self, crowding: float) -> float:
        """Check the limits, and return the CPU time that this took. Blocks."""
        began_s = time.thread_time()
        self._usage.poll(crowding)
        self._disk.check_reserve()
        return time.thread_time() - began_s

    async def _enforce_limits(self, read_clock_s: Callable[[], float], began_s: float) -> None:
        pause_s = _POLL_S
        while True:
            await trio.sleep(pause_s)
            crowding = max(1.0, len(self._watched) / _UNCROWDED_CONTAINERS)
            cost_s = await trio.to_thread.run_sync(self._poll, crowding, limiter=self._threads)
            pause_s = min(max(_POLL_S * crowding, cost_s / _POLL_SHARE), _SLOWEST_POLL_S)
            if self.memory_bytes > self._spec.memory_bytes:  # the excess awaits confirmation
                pause_s = _POLL_S
            if read_clock_s() - began_s > self._spec.limits.wall_s:
                raise make_timeout_failure(self._spec.limits.wall_s)
            if self._is_frozen:
                self._keep_frozen()
            else:
                self._placement.follow()

    def _keep_frozen(self) -> None:
        self._signal_all(signal.SIGSTOP)
        if self._frozen_at_cpu_s is None:
            self._frozen_at_cpu_s = self._usage.cpu_s
        if self._usage.cpu_s - self._frozen_at_cpu_s > _FROZEN_CPU_S * self._spec.cores:
            raise RunFailed(
                "crashed", f"{self._spec.subject} kept running while the seller had paused it"
            )

    async def _watch_disk(self) -> None:
        await trio.sleep(_POLL_S)
        while True:
            unlinked = self._usage.unlinked_files
            await trio.to_thread.run_sync(self._disk.check, unlinked, limiter=self._threads)
            await trio.sleep(_DISK_POLL_S)


async def _poll_until(is_done: Callable[[], bool]) -> None:
    pause_s = _FIRST_PAUSE_S
    while not is_done():
        await trio.sleep(pause_s)
        pause_s = min(1.5 * pause_s, _POLL_S)


async def _close_in_thread(cleanup: ExitStack) -> None:
    with trio.CancelScope(shield=True):
        await trio.to_thread.run_sync(cleanup.close)


def _prepare(
    spec: Spec, placement: CpuPlacement, cleanup: ExitStack
) -> tuple[ContainerLayout, DiskQuota]:
    spec.scratch.mkdir(parents=True, exist_ok=True)
    spec.scratch.chmod(0o700)
    cleanup.callback(folders.remove, spec.scratch)
    layout = ContainerLayout(spec, placement.render_files(), cleanup)
    return layout, DiskQuota(spec, [*layout.temporary, *(cache.source for cache in spec.caches)])


def _set_priority(priority: Priority, init_pid: int) -> int:
    """Apply the priority to the waiting command, the only other process in `init_pid`'s session.

    Doing so this late keeps a busy machine from delaying the container's start. Returns its id.
    """
    for pid in map(int, filter(str.isdigit, reversed(os.listdir("/proc")))):
        with suppress(ProcessLookupError):
            if pid != init_pid and os.getsid(pid) == init_pid:
                apply_priority(priority, pid)
                return pid
    raise RunFailed("crashed", "the container did not start: its command's process is missing")


def _reap(init_pid: int) -> None:
    """Reap a container's process 1, in case the node adopts orphans."""
    with suppress(ChildProcessError):
        os.waitpid(init_pid, os.WNOHANG)


async def _start(spec: Spec, streams: Sequence[int], stack: AsyncExitStack) -> Container:
    if spec.cores < 1:
        raise RunFailed("crashed", f"expected at least 1 core, got {spec.cores}")
    cpus = spec.priority.cpus
    own_count = 1 if spec.borrows_up_to else spec.cores
    lease = CpuLease(own_count if spec.is_pinned else 0, cpus, spec.borrows_up_to, spec.reserves)
    lease.hold()
    stack.callback(lease.release)
    placement = CpuPlacement(spec, lease)
    if spec.is_pinned:
        cpus = tuple(sorted(placement.cpus))
    cleanup = ExitStack()
    stack.push_async_callback(_close_in_thread, cleanup)
    layout, disk = await trio.to_thread.run_sync(_prepare, spec, placement, cleanup)
    bubblewrap = Bubblewrap(spec, layout, placement, streams, cleanup)
    stack.push_async_callback(bubblewrap.end)
    placement.init_pid = init_pid = await bubblewrap.wait_ready()
    cleanup.callback(_reap, init_pid)
    processes = Processes(init_pid, cleanup)
    container = Container(spec, bubblewrap, processes, disk, lease, placement)
    stack.push_async_callback(container.end)
    # Once process 1 sleeps, it has asked the kernel to kill it with its parent.
    await _poll_until(lambda: processes.read(_INIT_PID).state == b"S")
    priority = spec.priority._replace(cpus=cpus)
    command_pid = await trio.to_thread.run_sync(_set_priority, priority, init_pid)
    if spec.has_network:
        listener = await stack.enter_async_context(await proxy.listen_inside(processes))
        container.services.append(partial(proxy.serve, listener, spec.list_own_hosts))
    if bubblewrap.shell_control is not None:
        container.shells = Shells(spec, bubblewrap.shell_control, processes, cleanup)
        container.steps = Steps(spec, container.shells, processes)
        container.services.append(container.shells.watch)
    for guard in (spec.supply, layout.stayed):
        if guard is not None:
            container.services.append(guard.watch)
            container.last_checks.append(guard.check)
    if layout.unshielded:
        container.services.append(partial(granted_folders.watch, layout.unshielded))
    bubblewrap.release(command_pid, cleanup)
    return container


@asynccontextmanager
async def open_container(
    spec: Spec, stdin: int, stdout: int, stderr: int
) -> AsyncIterator[Container]:
    """Start a command on these pipes or terminals, which the caller may then close.

    Call `Container.wait` at once. After the block all processes are dead, and the scratch folder
    and the mount points in the buyer's folder are removed. Raises RunFailed.
    """
    if spec.has_host_system:  # the first survey of a large system may outlast a start's limit
        await trio.to_thread.run_sync(OWNERS_FILES.survey, abandon_on_cancel=True)
    async with AsyncExitStack() as stack:
        try:
            with trio.fail_after(START_SECONDS_MAX):
                container = await _start(spec, (stdin, stdout, stderr), stack)
        except OSError as error:
            raise RunFailed("crashed", f"the container did not start: {error.strerror}") from error
        except trio.TooSlowError:
            detail = f"the container did not start within {START_SECONDS_MAX:.0f} s"
            raise RunFailed("timeout", detail, is_passing=True) from None
        yield container
