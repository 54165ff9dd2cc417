"""A baseline for the consensus benchmark: transfers through PySyncObj, a Raft library.

Each member is one process. Raft tolerates crashes but not lies, so nothing is signed or encrypted.
Its journal is not synced to disk either.
"""

import multiprocessing
import threading
import time
from collections import Counter
from contextlib import suppress
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf, replicated

from devnet.bench.ledger.consensus import WARM_UP_SHARE
from devnet.manifest import choose_ports
from node.problem import Problem

PERIOD_S = 0.002
"""The period of PySyncObj's ticks and batches. With its defaults an operation takes about 200
ms."""
ANSWER_S_MAX = 120.0

Figures = dict[tuple[str, str], float]


class _Bank(SyncObj):
    def __init__(self, own: str, others: list[str], journal: Path, outstanding: int) -> None:
        batched = {"autoTickPeriod": PERIOD_S, "appendEntriesPeriod": PERIOD_S}
        settings = SyncObjConf(
            journalFile=str(journal),
            connectionRetryTime=0.1,
            raftMinTimeout=2.0,  # a busy machine must not cause elections
            raftMaxTimeout=3.0,
            **(batched if outstanding > 1 else {"appendEntriesUseBatch": False}),  # the faster one
        )
        super().__init__(own, others, settings)
        self.balances = Counter[int]()

    @replicated
    def transfer(self, payer: int, payee: int, amount: int) -> None:
        self.balances[payer] -= amount
        self.balances[payee] += amount


def _keep_busy(bank: _Bank, outstanding: int, seconds: float) -> Figures:
    """Keep `outstanding` transfers pending for `seconds`, and return the figures."""
    start = time.perf_counter()
    warm = start + seconds * WARM_UP_SHARE
    end = start + seconds
    taken = list[float]()
    failed = list[int]()
    ended = threading.Semaphore(0)

    def submit(payer: int) -> None:
        bank.transfer(payer, -1, 1, callback=partial(note, payer, time.perf_counter()))

    def note(payer: int, began: float, _: None, reason: int) -> None:
        now = time.perf_counter()
        if reason != FAIL_REASON.SUCCESS:
            failed.append(reason)
        elif now >= warm:
            taken.append(1000 * (now - began))
        if now < end:
            submit(payer)
        else:
            ended.release()

    for payer in range(outstanding):
        submit(payer)
    for _ in range(outstanding):
        ended.acquire()
    rate = len(taken) / (time.perf_counter() - warm)
    times = sorted(taken) or [0.0]
    return {
        ("throughput", "operations/s"): rate,
        ("latency_p50", "ms"): times[len(times) // 2],
        ("latency_p99", "ms"): times[len(times) * 99 // 100],
        ("faults_and_drops", "count"): len(failed),
    }


def _serve(own: str, others: list[str], journal: Path, outstanding: int, pipe: Connection) -> None:
    bank = _Bank(own, others, journal, outstanding)
    bank.transfer(0, 0, 0, sync=True)  # waits for the election
    status = bank.getStatus()
    pipe.send(status["leader"] == status["self"])
    pipe.send(_keep_busy(bank, outstanding, pipe.recv()))


def measure_raft(nodes: int, outstanding: int, seconds: float, folder: Path) -> Figures:
    """Measure `nodes` members, with the load at one that is not the leader. Raises Problem."""
    context = multiprocessing.get_context("spawn")
    addresses = [f"127.0.0.1:{port}" for port in choose_ports(nodes)]
    members = []
    pipes = []
    try:
        for number, own in enumerate(addresses):
            ours, theirs = context.Pipe()
            others = [each for each in addresses if each != own]
            told = (own, others, folder / str(number), outstanding, theirs)
            member = context.Process(target=_serve, args=told)
            member.start()
            members.append(member)
            pipes.append(ours)
        follower, *_ = (pipe for pipe in pipes if not _receive(pipe, 0))
        follower.send(seconds)
        return _receive(follower, seconds)
    finally:
        for member in members:
            member.kill()
            member.join()


def _receive(pipe: Connection, seconds: float) -> Any:
    with suppress(EOFError):
        if pipe.poll(seconds + ANSWER_S_MAX):
            return pipe.recv()
    remedy = "run it again when the machine is less busy"
    raise Problem("bench-peers", "a member of PySyncObj gave no answer", remedy=remedy)
