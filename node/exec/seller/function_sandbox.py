"""The sandbox of a function in a container, with the working folder at the buyer's path."""

import json
import math
import os
import signal
import sys
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import trio

import econode
import node
from econode.agents.calling import RunFailed
from econode.exec.formats.container_paths import HOME, find_mount_obstacle, is_within
from node.agents.work.limits import NO_CPU_LIMIT, CallLimits
from node.agents.work.runners.native import WITHDRAWN
from node.exec.environments import pythons
from node.native.sandbox import CHECK_INTERVAL_S, Bounds, Sandbox, make_variables
from node.sandbox.access_watch import ContainerWatch
from node.sandbox.containers import granted_folders
from node.sandbox.containers.container import Container, open_container
from node.sandbox.containers.script import PROXY_PORT
from node.sandbox.containers.spec import Grants, ListHosts, Mount, Spec
from node.sandbox.packages.interpreters import OWN, Interpreter
from node.sandbox.tether import Tether

_MOUNT_ROOT = "/run/function"
_FALLBACK_WORK_PATH = f"{_MOUNT_ROOT}/work"
"""The working folder's path in the container, if the buyer's path overlaps another mount."""
_EXIT_SECONDS = 5.0
_SIGNAL_EXIT_BASE = 128


@dataclass(frozen=True, slots=True)
class FunctionContainers:
    """Makes one buyer's sandboxes, which end once `read_grants` no longer covers their `grants`."""

    grants: Grants
    read_grants: Callable[[], Grants | None] = field(compare=False)
    list_own_hosts: ListHosts = field(default=tuple, compare=False)

    def make_sandbox(
        self, path: str, nursery: trio.Nursery, folder: Path, bounds: Bounds
    ) -> Sandbox:
        return ContainedSandbox(folder, bounds, path, self, nursery)


class ContainedSandbox(Sandbox):
    """Runs a function in a container. `path`, the buyer's working folder, is untrusted.

    A task in `nursery` watches the container, also between calls.
    """

    def __init__(
        self,
        folder: Path,
        bounds: Bounds,
        path: str,
        terms: FunctionContainers,
        nursery: trio.Nursery,
    ) -> None:
        super().__init__(folder, bounds, f"{_MOUNT_ROOT}/shared")
        self._path = path
        self._terms = terms
        self._nursery = nursery
        self._container: Container | None = None
        self._ended = trio.Event()
        self._exit_code = 0
        self._stamps: dict[str, int] = {}

    async def start(self, packages: Path, bytecode: Path, executable: str) -> None:
        spec = await trio.to_thread.run_sync(self._make_spec, packages, bytecode, executable)
        tether = self._cleanup.enter_context(Tether(programs=False))
        with ExitStack() as child_ends:
            pipes = self._open_pipes(child_ends)
            tether.send([pipes.requests, pipes.replies, pipes.failures])
            await self._nursery.start(self._host, spec, tether.descriptors[0], pipes.output)
            installed = [mount.target for mount in (*spec.mounts, *spec.caches)]
            reports = os.dup(pipes.reports)
            watch = ContainerWatch(spec.path, HOME, installed, reports, self.files.gate.admit)
            tether.attach(self.pid, watch)
        if not await self._replies.receive_some(1):
            await self._end()
            printed = (await self._output.receive_some()).decode(errors="replace").strip()
            detail = "its Python did not start: " + printed.rpartition("\n")[2]
            raise self._failure or RunFailed("crashed", detail)

    def _make_spec(self, packages: Path, bytecode: Path, executable: str) -> Spec:
        bounds = self._bounds
        grants = self._terms.grants
        self._stamps = granted_folders.stamp(grants.folders)
        code = self.function_path.parent
        bytecode.mkdir(mode=0o700, exist_ok=True)
        python, mounts, aliases = self._prepare_python(executable)
        for folder in (code, self.files.shared):
            folder.chmod(0o755)
            mounts.append(Mount(folder, f"{_MOUNT_ROOT}/{folder.name}"))
        for package in (econode, node):
            mounts.append(
                Mount(Path(package.__path__[0]), f"{_MOUNT_ROOT}/source/{package.__name__}")
            )
        mounts += [Mount(packages, f"{_MOUNT_ROOT}/packages"), *grants.folders]
        path = self._path
        if not _can_mount_at(path, [_MOUNT_ROOT, *(mount.target for mount in mounts)]):
            path = _FALLBACK_WORK_PATH
        for alias in aliases:
            if _can_mount_at(alias, [path, *(mount.target for mount in mounts)]):
                mounts.append(Mount(code, alias))
        config = {
            "is_container": True,
            "function": f"{_MOUNT_ROOT}/code/function",
            "packages": f"{_MOUNT_ROOT}/packages",
            "bytecode": f"{_MOUNT_ROOT}/bytecode",
            "proxy_port": PROXY_PORT if grants.has_network else None,
        }
        return Spec(
            argv=[
                python,
                "-S",
                "-P",
                f"{_MOUNT_ROOT}/source/node/native/child.py",
                json.dumps(config),
            ],
            variables=make_variables(bounds, Path(HOME)),
            folder=self.files.work,
            path=path,
            scratch=self._folder / "scratch",
            mounts=mounts,
            granted_folders=grants.folders,
            caches=[Mount(bytecode, f"{_MOUNT_ROOT}/bytecode")],
            cores=bounds.cores,
            memory_bytes=bounds.memory_bytes,
            disk_bytes=bounds.file_bytes_max,
            limits=CallLimits(
                wall_s=math.inf,  # `_check_usage` times each call
                cpu_s=NO_CPU_LIMIT,
                processes_max=bounds.processes_max,
                files_max=bounds.files_max,
                file_bytes_max=bounds.file_bytes_max,
            ),
            priority=bounds.priority,
            has_network=grants.has_network,
            list_own_hosts=self._terms.list_own_hosts,
            gpus=sorted(grants.gpus),
            is_added_by_node=self.files.is_laid_out,
            is_pinned=False,
            subject="the function",
            disk_setting="file_bytes_max",
        )

    def _prepare_python(self, executable: str) -> tuple[str, list[Mount], list[str]]:
        """Return Python's path in the container, its mounts, and the folders in which the scripts
        of packages look for it."""
        base = vars(sys)["_base_executable"] if executable == OWN.executable else executable
        real = Interpreter("", 0, os.path.realpath(base))
        inside = pythons.get_container_path(real)
        for name in {"python", "python3", inside.name, Path(executable).name}:
            self.function_path.with_name(name).symlink_to(inside)
        empty = self._folder / "empty"
        empty.mkdir()
        aliases = [os.path.dirname(path) for path in (executable, real.executable)]
        return str(inside), pythons.list_mounts(real, empty), aliases

    async def _host(self, spec: Spec, channel: int, output: int, *, task_status: Any) -> None:
        try:
            async with open_container(spec, channel, output, output) as container:
                self._container = container
                self.pid = container.pid
                task_status.started()
                try:
                    self._exit_code = await container.wait(trio.current_time)
                except RunFailed as failed:
                    self._failure = self._failure or failed
        finally:
            self._ended.set()

    async def is_outdated(self) -> bool:
        if not self._stamps:
            return False
        return await trio.to_thread.run_sync(granted_folders.has_changed, self._stamps)

    def is_alive(self) -> bool:
        return self._failure is None and not self._ended.is_set()

    def _freeze(self, is_frozen: bool) -> None:
        assert self._container is not None
        self._container.set_frozen(is_frozen)

    def _start_watching(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._enforce_periodically, self._look, CHECK_INTERVAL_S)

    async def _look(self) -> None:
        current_grants = self._terms.read_grants()
        if current_grants is None or not current_grants.covers(self._terms.grants):
            raise RunFailed("unreachable", WITHDRAWN, is_passing=True)
        self._check_usage(has_replied=False)

    def _check_usage(self, has_replied: bool) -> None:
        assert self._container is not None
        self.memory_bytes = self._container.memory_bytes
        self._check_time(self._container.cpu_s, has_replied)

    async def _finish_request(self) -> None:
        self._freeze(True)
        self._check_usage(has_replied=True)

    async def _explain_exit(self) -> RunFailed:
        with trio.move_on_after(_EXIT_SECONDS):  # killing it now would replace its exit code
            await self._ended.wait()
        return await super()._explain_exit()

    def _kill(self) -> None:
        if self._container is not None:
            self._container.kill()

    async def _end(self) -> int:
        if self._container is not None:
            self._container.kill()
            with trio.CancelScope(shield=True):
                await self._ended.wait()
        is_signal = self._exit_code - _SIGNAL_EXIT_BASE in signal.valid_signals()
        return _SIGNAL_EXIT_BASE - self._exit_code if is_signal else self._exit_code


def _can_mount_at(path: str, taken: list[str]) -> bool:
    overlaps = is_within(path, *taken) or any(is_within(other, path) for other in taken)
    return not (find_mount_obstacle(path) or overlaps)
