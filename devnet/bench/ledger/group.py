"""A committee of real node processes in temporary homes, controlled by a benchmark."""

import subprocess
import tempfile
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

import msgspec
import trio

from devnet.bench.ledger.member import make_client_key
from devnet.bench.ledger.member_protocol import (
    Command,
    LoadOrder,
    Meet,
    MemberReading,
    MemberReady,
    ReadingRequest,
)
from devnet.founding import found, generate_keys, write_home
from node.home.folder import Home
from node.machine.installation import make_command
from node.problem import Problem

START_SECONDS_MAX = 60.0
ANSWER_SECONDS_MAX = 60.0
STOP_SECONDS_MAX = 10.0
LINE_BYTES_MAX = 64 * 1024 * 1024
CREDITS = 10**12


class MemberProcess:
    """A handle on one committee member's process, which answers one command at a time."""

    def __init__(self, process: trio.Process, home: Home, started_at_s: float) -> None:
        """`started_at_s` is the value of `time.monotonic` before the process was started."""
        self._process = process
        self.home = home
        self.started_at_s = started_at_s
        self._buffer = bytearray()

    async def receive[Answer: (MemberReady, MemberReading)](
        self, kind: type[Answer], seconds: float = ANSWER_SECONDS_MAX
    ) -> Answer:
        """Read the process's next line as `kind`. Raises Problem if it has ended or is late."""
        assert self._process.stdout is not None
        with trio.move_on_after(seconds):
            while b"\n" not in self._buffer:
                chunk = await self._process.stdout.receive_some()
                if not chunk or len(self._buffer) > LINE_BYTES_MAX:
                    break
                self._buffer += chunk
        line, found, rest = bytes(self._buffer).partition(b"\n")
        if not found:
            raise self._make_problem()
        self._buffer = bytearray(rest)
        return msgspec.json.decode(line, type=kind)

    async def ask(self, command: Command) -> MemberReading:
        assert self._process.stdin is not None
        try:
            await self._process.stdin.send_all(msgspec.json.encode(command) + b"\n")
        except trio.BrokenResourceError:
            raise self._make_problem() from None
        return await self.receive(MemberReading)

    async def stop(self) -> None:
        """End the process, and kill it if it does not end in time."""
        with trio.CancelScope(shield=True):
            assert self._process.stdin is not None
            await self._process.stdin.aclose()
            with trio.move_on_after(STOP_SECONDS_MAX):
                await self._process.wait()
            if self._process.returncode is None:
                self._process.kill()
                await self._process.wait()

    async def kill(self) -> None:
        """Kill the process with SIGKILL, and wait for it."""
        self._process.kill()
        await self._process.wait()
        assert self._process.stdin is not None
        await self._process.stdin.aclose()

    def _make_problem(self) -> Problem:
        lines = (self.home.path / "stderr").read_text(errors="replace").splitlines()
        # Strip the borders that tracebacks of exception groups draw.
        said = [words for line in lines if (words := line.strip(" |+-"))]
        code = self._process.returncode
        silent = "it did not answer in time" if code is None else f"it ended with code {code}"
        detail = said[-1] if said else silent
        return Problem("bench-member", f"a node of the benchmark failed: {detail}")


class MemberProcesses:
    """The member processes, in the committee's order: the first is the initial primary."""

    def __init__(self, members: list[MemberProcess], addresses: dict[str, str]) -> None:
        self.members = members
        self.addresses = addresses
        """Each member's address, by PeerId."""
        self.loaded = members[-1]
        """The member that generates the load: a backup (not the primary), if there is one."""

    async def ask_all(self, command: Command) -> list[MemberReading]:
        return [await member.ask(command) for member in self.members]

    async def read(self) -> list[MemberReading]:
        return await self.ask_all(ReadingRequest())

    async def restart(self, index: int, *flags: str) -> MemberProcess:
        """Start a member that was killed, and connect it to the others as soon as it listens."""
        member = self.members[index] = await _start(self.members[index].home, *flags)
        ready = await member.receive(MemberReady, START_SECONDS_MAX)
        self.addresses[ready.peer] = ready.address
        await member.ask(Meet(self.addresses))
        return member

    async def set_load(self, outstanding: int, bundle: int = 1, together: bool = False) -> None:
        await self.loaded.ask(LoadOrder(outstanding, bundle, together))


@asynccontextmanager
async def open_group(
    nodes: int, accounts: int, directory: Path | None
) -> AsyncIterator[MemberProcesses]:
    """Run a committee of `nodes` connected members until the block ends.

    Its genesis also funds `accounts` accounts, from which the load is generated.
    """
    keys = generate_keys(nodes)
    genesis = found("bench", keys, (), CREDITS, CREDITS, map(make_client_key, range(accounts)))
    with tempfile.TemporaryDirectory(prefix="econode-bench-", dir=directory) as folder:
        members: list[MemberProcess] = []
        try:
            for number, key in enumerate(keys):
                home = Home(Path(folder, f"node{number}"))
                write_home(home, key, genesis)
                members.append(await _start(home))
            addresses = await _introduce(members)
            yield MemberProcesses(members, addresses)
        finally:
            for member in members:
                await member.stop()


async def _start(home: Home, *flags: str) -> MemberProcess:
    command = [*make_command("devnet.bench.ledger.member"), str(home.path), *flags]
    started_at_s = time.monotonic()
    with open(home.path / "stderr", "wb") as errors:
        process = await trio.lowlevel.open_process(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors
        )
    return MemberProcess(process, home, started_at_s)


async def _introduce(members: Sequence[MemberProcess]) -> dict[str, str]:
    """Connect all members to each other; returns their addresses by PeerId."""
    ready = [await member.receive(MemberReady, START_SECONDS_MAX) for member in members]
    meet = Meet({item.peer: item.address for item in ready})
    for member in members:
        await member.ask(meet)
    with trio.move_on_after(START_SECONDS_MAX):
        for member in members:
            while (await member.ask(ReadingRequest())).connected < len(members) - 1:
                await trio.sleep(0.05)
        return meet.addresses
    raise Problem("bench-links", f"{len(members)} nodes were not linked in {START_SECONDS_MAX} s")
