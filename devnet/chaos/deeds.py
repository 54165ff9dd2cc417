"""Applies faults to a devnet node's process, clock, databases and disk, and undoes them."""

import contextlib
import random
import shutil
import signal
import sqlite3
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from devnet.chaos.disks import empty_disk, fill_disk
from devnet.chaos.plan import ChaosFault
from devnet.processes import NodeProcess
from econode.machine.syncing import write_atomic
from node.home.folder import Home
from node.machine.clock import CLOCK_FILE_VARIABLE

CLOCK_NAME = "clock"
CRASH = "Traceback (most recent call last)"


def make_clock(home: Home) -> Mapping[str, str]:
    """Create a node's clock offset file; return the environment variable that makes it use the
    file.
    """
    _set_clock(home, 0)
    return {CLOCK_FILE_VARIABLE: str(home.path / CLOCK_NAME)}


def _set_clock(home: Home, ahead_s: float) -> None:
    """Write the clock's offset atomically, since the node may read the file at any time."""
    write_atomic(home.path / CLOCK_NAME, str(ahead_s).encode())


class Deeds:
    """Starts (`begin`) and undoes (`finish`) a fault on one node.

    `down` names the nodes that may be stopped right now. `tell` receives a line on how a node
    reacted to a damaged file or a full disk, and `faults` lists the reactions that were wrong.
    """

    def __init__(
        self,
        processes: Sequence[NodeProcess],
        homes: Sequence[Home],
        seed: int,
        tell: Callable[[str], None],
    ) -> None:
        self.down: set[str] = set()
        self.faults: list[str] = []
        self._processes = processes
        self._homes = homes
        self._tell = tell
        self._rng = random.Random(f"econode/deeds/{seed}")

    def begin(self, fault: ChaosFault, number: int) -> None:
        process = self._processes[number - 1]
        home = self._homes[number - 1]
        match fault.what:
            case "kill":
                self._end(process)
            case "pause":
                process.send(signal.SIGSTOP)
            case "clock":
                _set_clock(home, fault.ahead_s)
            case "rollback":
                self._end(process)
                _keep(home)
                self._start(process)
            case "truncate" | "flip":
                self._end(process)
                _keep(home)
                self._spoil(fault, home)
                process.start()  # it may exit because of the damage
            case "fill":
                self.down.add(process.name)
                fill_disk(home.path)

    def finish(self, fault: ChaosFault, number: int) -> None:
        process = self._processes[number - 1]
        home = self._homes[number - 1]
        match fault.what:
            case "kill":
                self._start(process)
            case "pause":
                process.send(signal.SIGCONT)
            case "clock":
                _set_clock(home, 0)
            case "rollback" | "truncate" | "flip":
                if fault.what != "rollback":
                    self._judge(fault, process)
                self._end(process)
                _restore(home)
                self._start(process)
            case "fill":
                self._judge(fault, process)
                empty_disk(home.path)
                self._start(process)

    def _end(self, process: NodeProcess) -> None:
        self.down.add(process.name)
        process.kill()

    def _start(self, process: NodeProcess) -> None:
        if not process.is_running():
            process.start()
        self.down.discard(process.name)

    def _spoil(self, fault: ChaosFault, home: Home) -> None:
        """Damage a database file: cut off its second half, or flip one bit."""
        path = home.ledger_path if fault.file == "ledger" else home.votes_path
        with contextlib.closing(sqlite3.connect(path)) as database:
            database.execute("PRAGMA wal_checkpoint(TRUNCATE)")  # move all data into the main file
        size = path.stat().st_size
        with open(path, "r+b") as file:
            if fault.what == "truncate":
                file.truncate(size // 2)
                return
            file.seek(at := self._rng.randrange(size))
            (byte,) = file.read(1)
            file.seek(at)
            file.write(bytes([byte ^ (1 << self._rng.randrange(8))]))

    def _judge(self, fault: ChaosFault, process: NodeProcess) -> None:
        """Check a node after a disk fault: it must still run, or have exited with a clear error."""
        if process.is_running():
            self._tell(f"{process.name} went on ({fault.what})")
            return
        log = process.read_log_end()
        last = next((line for line in log.splitlines() if line.startswith("error: ")), "")
        self._tell(f"{process.name} ended with {process.exit_code} ({fault.what}): {last}")
        if CRASH in log or not last:
            self.faults.append(f"{process.name} ended without a clear word ({fault.what})")


def _list_databases(home: Home) -> list[Path]:
    """A node's database files, including their write-ahead logs."""
    stems = (home.ledger_path.name, home.votes_path.name)
    return [path for path in home.path.iterdir() if path.name.startswith(stems)]


def _find_copy(home: Home) -> Path:
    return home.path.with_name(f"{home.path.name}.kept")


def _keep(home: Home) -> None:
    copy = _find_copy(home)
    shutil.rmtree(copy, ignore_errors=True)
    copy.mkdir()
    for path in _list_databases(home):
        shutil.copy2(path, copy)


def _restore(home: Home) -> None:
    for path in _list_databases(home):
        path.unlink()
    copy = _find_copy(home)
    for path in copy.iterdir():
        shutil.copy2(path, home.path)
    with contextlib.suppress(OSError):
        shutil.rmtree(copy)
