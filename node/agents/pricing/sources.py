"""The two ways to reach the owner's code for a price: in its program, or in a worker process."""

import sys
from dataclasses import asdict
from pathlib import Path
from secrets import token_hex
from typing import Protocol

import httpx
import msgspec
import trio

import node
from econode.agents import worker
from econode.agents.calling import RunFailed
from econode.agents.pricing import JobToPrice
from econode.agents.serving import PRICE_PATH
from identity.schema import U63
from node.agents.work.limits import CallLimits
from node.agents.work.services import call_service
from node.agents.work.worker_process import WorkerEnded, WorkerProcess
from node.home.folder import SCRATCH_NAME

REPLY_BYTES_MAX = 16_384
LOAD_SECONDS_MAX = 60.0
"""The time that a strategy's module has to be imported."""
RELOAD_SECONDS = 10.0
"""The pause before a strategy that could not be loaded is tried again."""
_WORKER_TARGET = "node.agents.pricing.strategy_worker:reply"


class NoPrice(Exception):
    """The owner's code gave neither a price nor a pass. The message says why."""


class _Reply(msgspec.Struct, frozen=True):
    price: U63 | None = None
    error: str = ""


class PriceSource(Protocol):
    """The owner's code for one capability. It is asked for one price at a time."""

    description: str

    async def run(self, folder: Path, limits: CallLimits) -> None:
        """Keep the code ready until cancelled. `folder` is the node's home."""

    async def wait_loaded(self) -> None:
        """Wait until the code is ready, or has failed to load."""

    async def fetch_price(self, job: JobToPrice, task: bytes) -> int | None:
        """The price, or None for a pass. `task` is empty for calls. Raises NoPrice."""


class ProgramSource:
    """The price function of the program that serves a capability at `url`."""

    description = "the price function"

    def __init__(self, url: str) -> None:
        self._url = str(httpx.URL(url).copy_with(path=PRICE_PATH))

    async def run(self, folder: Path, limits: CallLimits) -> None:
        """Nothing to do: the owner runs the program."""

    async def wait_loaded(self) -> None:
        """Nothing to do: a program listens before it makes its offer."""

    async def fetch_price(self, job: JobToPrice, task: bytes) -> int | None:
        request = msgspec.json.encode(job)
        try:
            # The URL is plain HTTP on loopback, and certificates take 30 ms to read.
            async with httpx.AsyncClient(trust_env=False, verify=False, timeout=None) as client:
                reply = await call_service(client, self._url, request, None, REPLY_BYTES_MAX)
        except RunFailed as failed:
            raise NoPrice(failed.detail) from None
        return _read_reply(reply)


class StrategySource:
    """The strategy `name` (MODULE:NAME) in a worker process, which is replaced if it hangs."""

    def __init__(self, name: str, capability: bytes, margin_ppm: int) -> None:
        self.description = f"the strategy {name}"
        self._request = {"strategy": name, "capability": capability.hex(), "margin_ppm": margin_ppm}
        self._process: WorkerProcess | None = None
        self._load_error = ""
        self._loaded, self._broken = trio.Event(), trio.Event()

    async def run(self, folder: Path, limits: CallLimits) -> None:
        while True:
            try:
                await self._run_process(folder, limits)
            except (NoPrice, OSError) as error:
                self._load_error = f"it cannot be loaded: {error}"
                self._loaded.set()
                await trio.sleep(RELOAD_SECONDS)

    async def _run_process(self, folder: Path, limits: CallLimits) -> None:
        path = (str(Path(node.__file__).parents[1]), str(folder.absolute()), *sys.path)
        process = await WorkerProcess.start(
            folder.absolute() / SCRATCH_NAME / token_hex(8),
            asdict(limits),
            sys_path=[str(Path(entry).absolute()) for entry in path],
            bounds_addresses=False,
        )
        try:
            with trio.move_on_after(LOAD_SECONDS_MAX) as loading:
                _read_reply(await self._call(process, None, b""))
            if loading.cancelled_caught:
                raise NoPrice(f"its import took over {LOAD_SECONDS_MAX:.0f} s")
            self._process, self._broken = process, trio.Event()
            self._loaded.set()
            await self._broken.wait()
        finally:
            self._process = None
            await process.close()

    async def wait_loaded(self) -> None:
        await self._loaded.wait()

    async def fetch_price(self, job: JobToPrice, task: bytes) -> int | None:
        await self._loaded.wait()
        if self._process is None:
            raise NoPrice(self._load_error or "its process has ended")
        try:
            reply = await self._call(self._process, job, task)
        except BaseException:  # also a timeout: the reply may still come, or never
            self._loaded = trio.Event()
            self._broken.set()
            raise
        return _read_reply(reply)

    async def _call(self, process: WorkerProcess, job: JobToPrice | None, task: bytes) -> bytes:
        request = msgspec.json.encode({**self._request, "job": job, "task": task.hex()})
        try:
            status, reply = await process.call(_WORKER_TARGET, request, REPLY_BYTES_MAX)
        except WorkerEnded as error:
            raise NoPrice(str(error)) from None
        if status != worker.STATUS_OUTPUT:
            raise NoPrice(f"its process failed: {reply.decode(errors='replace')}")
        return reply


def _read_reply(data: bytes) -> int | None:
    try:
        reply = msgspec.json.decode(data, type=_Reply)
    except (ValueError, RecursionError) as error:
        raise NoPrice(f'expected {{"price": CREDITS}} as the reply: {error}') from None
    if reply.error:
        raise NoPrice(reply.error)
    return reply.price
