"""An executor that offers `native`, with a store of files as a task's context would give it."""

import hashlib
import pickle
import sys
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import cloudpickle
import pytest
import trio

from econode import values
from econode.agents.calling import RunFailed
from econode.formats.file_list import NamedFile, decode_with_files, encode_with_files
from econode.machine.environments import Lock, Package, make_lock
from econode.machine.package_index import MACHINE, PYTHON
from econode.runtime.function_call import RETURNED
from econode.runtime.sandbox import append_folder
from node.agents.work.context import RunContext
from node.agents.work.executor import CallLimits, CapabilityExecutor, FailedRun
from node.home.built_in import NATIVE
from node.home.capability import make_spec
from node.sandbox.confinement import LANDLOCK_ABI_MIN, read_landlock_abi

SPEC = make_spec(NATIVE)
LIMITS = CallLimits(wall_s=60.0, memory_bytes=256 << 20)
ALICE, BOB = b"a" * 32, b"b" * 32
needs_landlock = pytest.mark.skipif(read_landlock_abi() < LANDLOCK_ABI_MIN, reason="no Landlock")


class Seller:
    def __init__(self, home: Path, executor: CapabilityExecutor) -> None:
        self.home, self.executor = home, executor
        self.store = home / "store"
        self.buyers_folder = ""
        self.store.mkdir(parents=True, exist_ok=True)

    def put(self, data: bytes, name: str = "file") -> NamedFile:
        file = NamedFile(hashlib.sha256(data).digest(), len(data), name)
        if not self.find(file).exists():
            self.find(file).write_bytes(data)
        return file

    def find(self, file: NamedFile) -> Path:
        return self.store / file.root.hex()

    def make_context(self, buyer: bytes = ALICE) -> RunContext:
        async def fetch(file):
            if not self.find(file).exists():
                raise RunFailed("refused", f"nobody has {file.name}")
            return self.find(file)

        async def keep(path):
            file = NamedFile(hashlib.sha256(path.read_bytes()).digest(), path.stat().st_size, "")
            path.rename(self.find(file))
            return file._replace(name=path.name)

        return RunContext(buyer, fetch=fetch, keep=keep)

    def _lock(self, packages) -> bytes:
        """Most tests need only the cloudpickle of the fixture `index`, which needs no resolver."""
        wheel = next(self.home.parent.glob("wheels/cloudpickle-*"), None)
        if packages or wheel is None:
            return make_lock(packages)
        digest = hashlib.sha256(wheel.read_bytes()).hexdigest()
        package = Package("cloudpickle", cloudpickle.__version__, (digest,))
        return Lock(PYTHON, MACHINE, (package,)).encode()

    def make_items(self, function, calls, packages=(), files=(), lock=None) -> list[bytes]:
        cloudpickle.register_pickle_by_value(sys.modules[function.__module__])
        pickled = cloudpickle.dumps(function)
        if self.buyers_folder:
            pickled = append_folder(pickled, self.buyers_folder)
        code = [self.put(lock or self._lock(packages)), self.put(pickled)]
        return [encode_with_files([*code, *files], pickle.dumps((each, {}))) for each in calls]

    async def execute(self, item: bytes, buyer: bytes = ALICE):
        return await self.executor.execute(SPEC.id, item, b"task", 0, self.make_context(buyer))

    async def run(self, function, *arguments, buyer=ALICE, **more):
        """What the function returned, or the run's failure."""
        outcome = await self.execute(self.make_items(function, [arguments], **more)[0], buyer)
        return outcome if isinstance(outcome, FailedRun) else read_result(outcome.output)

    def list_environments(self) -> set[str]:
        """The packages that are installed, beside cloudpickle."""
        return {path.stem for path in sorted(self.home.glob("native/environments/*/packages/*.py"))}

    def read_log(self) -> str:
        return self.executor.logs.get(b"task").errors.read(0)[1].decode()


def read_result(output: bytes):
    files, body = decode_with_files(output)
    kind, *parts = values.decode(body, files)
    assert kind == RETURNED, parts[-1]
    return parts[0]


@asynccontextmanager
async def selling(folder: Path, workers=1, quota=1 << 30, programs=True, **limits):
    home = folder / "home"
    home.mkdir(mode=0o700, exist_ok=True)
    spec = replace(SPEC, programs=programs)
    executor = CapabilityExecutor(
        [spec], replace(LIMITS, **limits), workers, home / "scratch", home, quota
    )
    async with trio.open_nursery() as nursery:
        await nursery.start(executor.run)
        yield Seller(home, executor)
        assert executor.health.can_run(SPEC.id)
        nursery.cancel_scope.cancel()
    assert list(home.glob("native/runs/*")) == []
