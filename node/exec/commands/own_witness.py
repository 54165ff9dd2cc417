"""Lets the user's own machine check a command, in a container like a seller's.

The container has a copy of the files that the seller got. In place of a rebuilt environment it sees
the user's own, read-only.
"""

import os
import shutil
import tempfile
from collections.abc import Collection, Iterator
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from functools import cache
from itertools import chain
from math import inf
from pathlib import Path

import trio

from econode.agents.calling import RunFailed
from econode.exec.checks.comparison import WitnessResult
from econode.exec.checks.witnesses import SharedInput, WitnessTask, make_output
from econode.exec.describe.options import Options
from econode.exec.environments.choosing import choose
from econode.exec.folders.chunking import batch_keys
from econode.exec.folders.receiving.delivery import Delivery
from econode.exec.folders.receiving.placing import UMASK, DeliveryReport
from econode.exec.formats.container_paths import HOME, is_system_path, is_within
from econode.exec.formats.messages import STDERR, STDOUT, Outcome
from econode.exec.pack import includes
from econode.functions.termination import start_thread
from econode.machine.machine_size import count_cores, read_memory_bytes
from econode.text.wording import Text, flag
from node.agents.work.limits import NO_CPU_LIMIT, CallLimits
from node.exec.folders.checkout import Checkout
from node.exec.folders.chunk_store import ChunkStore
from node.exec.folders.surroundings import create_surroundings
from node.machine.priority import NORMAL
from node.problem import Problem
from node.sandbox import folders
from node.sandbox.containers import fitness
from node.sandbox.containers.container import Container, open_container
from node.sandbox.containers.spec import (
    SYSTEM_PATH,
    Mount,
    Spec,
    get_container_uid_gid,
    has_program,
)

_OPEN_FILES_MAX = 4_096
_FILE_BYTES_MAX = 1 << 50


@cache
def _find_obstacle() -> str:
    with tempfile.TemporaryDirectory() as scratch:
        return trio.run(fitness.find_obstacle, Path(scratch))


class OwnWitness:
    """Raises Problem if this machine cannot run the task inside a seller's walls."""

    peer = ""
    name = "this machine"
    owner = ""

    def __init__(self, options: Options, task: WitnessTask) -> None:
        self._options = options
        self._task = task
        self._container: Container | None = None
        self._prefixes = self._list_prefixes()
        self._system = next(
            filter(None, (x.candidate.system for x in task.packed_job.payloads)), None
        )
        if obstacle := self._find_lack() or _find_obstacle():
            raise Problem("unchecked", "this machine cannot check it: " + obstacle)

    def _list_prefixes(self) -> list[str]:
        """The folders of the command's environment and its Python, except the system's."""
        scope = self._task.shipment.scope
        program, *arguments = self._task.argv
        folder, root = map(os.fsdecode, (scope.working_folder, scope.root))
        variables = os.environ | self._options.variables
        if (choice := choose(folder, variables, program, root, arguments)) is None:
            return []
        pythons = [choice.python, os.path.realpath(choice.python)] if choice.python else []
        tops = [choice.conda, *(os.path.dirname(os.path.dirname(x)) for x in pythons)]
        # A version manager's shim lies in no installation, so the system's Python stands in.
        return [
            top
            for top in dict.fromkeys(filter(None, tops))
            if not is_system_path(top) and top != "/" and _is_installation(Path(top))
        ]

    def _find_lack(self) -> Text:
        options = self._options
        if options.tools or options.image or options.gpus:
            return "it brings no programs for " + flag("--with") + ", no image and no GPU"
        program = self._task.argv[0]
        is_found = has_program(program) or any(
            Path(x, "bin", program).exists() for x in self._prefixes
        )
        return "" if is_found or "/" in program or self._system else f"it lacks {program}"

    def cancel(self) -> None:
        if self._container is not None:
            self._container.kill()

    def run(self) -> WitnessResult:
        folder = Path(tempfile.mkdtemp(dir=self._task.folder))
        output = make_output(self._task.folder)
        entries = {**self._task.common, **(self._task.own or {})}
        with ExitStack() as cleanup:
            cleanup.callback(folders.remove, folder)
            store = cleanup.enter_context(closing(ChunkStore(folder / "store")))
            checkout = Checkout(folder / "project", store, get_container_uid_gid())
            checkout.prepare(entries, self._task.open_chunks(list(entries.values())).read)
            spec = self._make_spec(folder, checkout.folder)
            try:
                outcome = trio.run(self._run_container, spec, output)
            except RunFailed as failed:
                raise Problem("unchecked", f"{self.name}: {failed.detail}") from None
            prefix = f"{spec.path}/"
            inside = (x.target for x in spec.mounts if x.target.startswith(prefix))
            mounted = [os.fsencode(target.removeprefix(prefix)) for target in inside]
            changes = store.read_manifest(checkout.collect(entries, mounted, spec.disk_bytes, True))
            release = cleanup.pop_all().close

        def download(keys: Collection[bytes]) -> Iterator[bytes]:
            return chain.from_iterable(map(store.get, batch_keys(keys)))

        def fetch(delivery: Delivery) -> DeliveryReport:
            delivery.deliver(changes, download)
            delivery.close()
            return delivery.report

        return WitnessResult(outcome, output, changes, download, fetch, release)

    def _make_spec(self, folder: Path, project: Path) -> Spec:
        shipment = self._task.shipment
        options = self._options
        mounts = [Mount(Path(prefix), prefix) for prefix in self._prefixes]
        for path, target in includes.list_mounts(shipment):
            there = os.fsdecode(target)
            there = HOME + there[1:] if there.startswith("~/") else there
            source = Path(os.fsdecode(b"/" + path))
            if target == shipment.git.outer_git:  # the other run has only the stand-in, too
                source = shipment.git.write_outer(shipment.scope.root, folder / "git")
            mounts.append(Mount(source, there))
        variables = {"PATH": SYSTEM_PATH, "HF_HUB_OFFLINE": "1"}
        if self._system is not None:  # the other run has these installations, too
            parts = self._system.installations
            installations = self._system.found
            variables |= installations.list_variables(parts)
            taken = [mount.target for mount in mounts]
            pairs = (
                (os.fsdecode(x.top), os.fsdecode(y))
                for x in parts
                for y in installations.list_targets(x)
            )
            mounts += [Mount(Path(top), y) for top, y in pairs if not is_within(y, *taken)]
        variables["PATH"] = ":".join([*(f"{x}/bin" for x in self._prefixes[:1]), variables["PATH"]])
        zone, _ = includes.read_time_zone(options.variables.get("TZ", os.environ.get("TZ")))
        variables |= includes.list_cache_variables(shipment) | dict(self._task.packed_job.variables)
        variables |= self._task.variables
        limits = replace(CallLimits(), files_max=_OPEN_FILES_MAX, file_bytes_max=_FILE_BYTES_MAX)
        return Spec(
            argv=self._task.argv,
            variables={**variables, **options.variables, "TZ": zone},
            programs=shipment.find_git_programs(),
            folder=project,
            path=os.fsdecode(shipment.scope.root),
            working_folder=os.fsdecode(shipment.baseline.terms.working_folder),
            umask=UMASK & 0o077,
            scratch=folder / "scratch",
            mounts=mounts,
            caches=create_surroundings(folder / "surroundings", shipment.scope.root),
            cores=min(self._task.cores, count_cores()),
            memory_bytes=options.memory_bytes or read_memory_bytes() // 2,
            disk_bytes=shutil.disk_usage(folder).free // 4,
            limits=replace(limits, wall_s=options.time_limit_s or inf, cpu_s=NO_CPU_LIMIT),
            priority=NORMAL,
        )

    async def _run_container(self, spec: Spec, output: dict[int, Path]) -> Outcome:
        stdin, feeding = os.pipe()
        start_thread(_feed, feeding, self._task.stdin)
        began_s = trio.current_time()
        with ExitStack() as ends:
            ends.callback(os.close, stdin)
            streams = [stdin]
            copiers = []
            for stream in (STDOUT, STDERR):  # as at a seller, /dev/stdout is a pipe
                reading, writing = os.pipe()
                ends.callback(os.close, writing)
                streams.append(writing)
                copiers.append(start_thread(_save, reading, output[stream]))
            async with open_container(spec, *streams) as container:
                self._container = container
                exit_code = await container.wait(trio.current_time)
        for copier in copiers:
            await trio.to_thread.run_sync(copier.join)
        return Outcome(exit_code, run_ms=round(1_000 * (trio.current_time() - began_s)))


def _is_installation(top: Path) -> bool:
    marks = ("pyvenv.cfg", "conda-meta", "lib/python3*/os.py")
    return any(any(top.glob(mark)) for mark in marks) and not Path.home().is_relative_to(top)


def _feed(pipe: int, stdin: SharedInput | None) -> None:
    with suppress(BrokenPipeError), open(pipe, "wb") as file:
        for data in stdin.read_all() if stdin else ():
            file.write(data)
            file.flush()


def _save(pipe: int, path: Path) -> None:
    with open(pipe, "rb") as source, path.open("wb") as target:
        shutil.copyfileobj(source, target)
