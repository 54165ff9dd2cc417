"""The benchmark scenarios `batch` and `takeover`: a buyer maps many inputs over a command.

Three nodes sell the command. It sleeps instead of computing, so that two cores can stand in for
three machines.
"""

import random
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import econode
from crdt.tasks import REJECTED
from devnet.bench.jobs.lab import POLL_S, Lab, open_lab
from devnet.bench.jobs.result import ScenarioPart
from econode.node import Node
from econode.work import Done

NAMES = ("buyer", "one", "two", "three")
SELLERS = NAMES[1:]
RUNS = 2
"""The number of runs of each task: one by its seller, and one by a checker."""
ASK, ASK_PER_SECOND, ASK_PER_MIB = 10, 0.1, 1
"""A seller's default prices in credits: for a run of unknown length, for a second of a run, and for
each MiB of input.
"""
PRICE_RATIO_MAX = 1.5
TIME_RATIO_MAX = 1.25
"""The most time that a part may take, as a multiple of the ideal. It applies only at full size: in
a short scenario the last task's two runs weigh too much.
"""
TAKEOVER_S_MAX = 30.0
HEARTBEAT_S = 15
"""A seller sends two heartbeats in this time, so its death is noticed after half of it at the
earliest.
"""
BAD_EXIT = 3
NAP = f"""#!/bin/sh
read -r seconds number
if [ "$seconds" = bad ]; then echo "item $number has no duration" >&2; exit {BAD_EXIT}; fi
sleep "$seconds"
echo "$seconds $number"
exec cat
"""
Progress = Callable[[str], None]


@dataclass(frozen=True, slots=True)
class SleepingInput:
    """An input whose run sleeps for `seconds` and then returns the input.

    If `seconds` is None, the input is bad and the command rejects it.
    """

    seconds: float | None
    padding_bytes: int = 0

    def make_input(self, number: int) -> bytes:
        head = f"{'bad' if self.seconds is None else self.seconds} {number}\n"
        return head.encode() + random.Random(number).randbytes(self.padding_bytes)


def run_batch(full: bool, directory: Path | None, progress: Progress) -> Iterator[ScenarioPart]:
    """Run the scenario `batch` on a new network. Raises Problem if the network does not start."""
    progress("founding a network of four")
    with open_lab(NAMES, directory) as lab:
        yield from map_batches(lab, full, progress)


def map_batches(lab: Lab, full: bool, progress: Progress) -> Iterator[ScenarioPart]:
    """Run the scenario `batch` on a running network in which nothing is sold yet."""
    sell_naps(lab)
    for name, items in _make_parts(full).items():
        progress(f"batch, {name}: {len(items)} tasks")
        yield map_items(lab, name, items, TIME_RATIO_MAX if full else None)


def run_takeover(full: bool, directory: Path | None, progress: Progress) -> Iterator[ScenarioPart]:
    """Kill the seller of a long task halfway: another seller must have the task within 30 s.

    The reported time is that until the takeover. Raises Problem if the network does not start.
    """
    item = SleepingInput(600 if full else 2)
    progress("founding a network of four")
    with open_lab(NAMES, directory) as lab:
        sell_naps(lab)
        progress(f"takeover: a task of {item.seconds} s")
        with lab.connect() as node:
            free = read_free(lab, node)
            task = node.submit("nap", item.make_input(0))
            first = _wait_executor(node, task, None)
            time.sleep((item.seconds or 0) / 2)
            lab.kill(next(name for name, peer in lab.peer_ids.items() if peer == first))
            began_s = time.monotonic()
            _wait_executor(node, task, first)
            taken_s = time.monotonic() - began_s
            faults = []
            price = 0
            try:
                price = node.wait(task).price
            except econode.TaskFailed as error:
                faults.append(str(error))
            failed = len(faults)
            cost = free - read_free(lab, node)
        if taken_s > TAKEOVER_S_MAX:
            faults.append(f"another agent had the task after {taken_s:.0f} s only")
        yield ScenarioPart(
            job="takeover",
            name="kill",
            tasks=1,
            seconds=taken_s,
            least_s=HEARTBEAT_S / 2,
            cost=cost,
            price_max=price,
            failed=failed,
            burned=lab.count_burned(),
            faults=tuple(faults),
        )


def sell_naps(lab: Lab) -> None:
    lab.sell(SELLERS, *describe_naps(lab))


def describe_naps(lab: Lab) -> tuple[str, ...]:
    """Write the program that sleeps; return the options of `econode serve` that offer it."""
    program = lab.folder / "nap"
    sample = lab.folder / "sample"
    program.write_text(NAP)
    program.chmod(0o755)
    sample.write_bytes(SleepingInput(0).make_input(0))
    offer = ("--command", str(program), "--name", "nap", "--verification", "exact")
    return (*offer, "--sample", str(sample))


def map_items(
    lab: Lab, name: str, items: Sequence[SleepingInput], ratio_max: float | None, ask: int = ASK
) -> ScenarioPart:
    """Run the items through `map` with default settings, and check each outcome.

    `ask` is the sellers' price for a small input.
    """
    burned = lab.count_burned()
    faults = []
    prices = [0]
    rejected = 0
    with lab.connect() as node:
        free = read_free(lab, node)
        began_s = time.monotonic()
        inputs = (item.make_input(number) for number, item in enumerate(items))
        for done in node.map("nap", inputs):
            item = items[done.number]
            if fault := _find_fault(item, done, ask):
                faults.append(f"item {done.number}: {fault}")
            elif isinstance(done.outcome, econode.TaskFailed):
                rejected += 1
            else:
                prices.append(done.outcome.price)
        seconds = time.monotonic() - began_s
        cost = free - read_free(lab, node)
    failed = len(faults)
    burned = lab.count_burned() - burned
    runs_s = [RUNS * (item.seconds or 0) for item in items]
    least_s = max(sum(runs_s) / len(SELLERS), *runs_s)
    if burned:
        faults.append(f"{burned} credits burned")
    if ratio_max is not None and seconds > ratio_max * least_s:
        faults.append(f"it took {seconds:.0f} s, more than {ratio_max} times {least_s:.0f} s")
    return ScenarioPart(
        job="batch",
        name=name,
        tasks=len(items),
        seconds=seconds,
        least_s=least_s,
        cost=cost,
        price_max=max(prices),
        rejected=rejected,
        failed=failed,
        burned=burned,
        faults=tuple(faults),
    )


def _make_parts(full: bool) -> dict[str, list[SleepingInput]]:
    rng = random.Random(0)
    count, longest_s = (200, 20.0) if full else (20, 2.0)
    mixed = [
        SleepingInput(round(0.1 * (10 * longest_s) ** rng.random() ** 2, 2)) for _ in range(count)
    ]
    large = [SleepingInput(5 if full else 1, 10_000_000)] * (20 if full else 3)
    return {
        "even": [SleepingInput(5)] * 24 if full else [SleepingInput(2)] * 6,
        "mixed": _spoil(mixed),
        "long": [SleepingInput(600 if full else 16)],
        "large": _spoil(large),
    }


def _spoil(items: Sequence[SleepingInput]) -> list[SleepingInput]:
    """Replace every tenth item with a bad input."""
    return [
        SleepingInput(None, it.padding_bytes) if at % 10 == 1 else it for at, it in enumerate(items)
    ]


def _find_fault(item: SleepingInput, done: Done, ask: int) -> str | None:
    outcome = done.outcome
    if isinstance(outcome, econode.TaskFailed):
        is_told = f"{REJECTED}exit {BAD_EXIT}" in str(outcome) and "has no duration" in str(outcome)
        return None if item.seconds is None and is_told else str(outcome)
    if item.seconds is None or outcome != done.input:
        return "the result is wrong"
    ask = max(ask, round(ASK_PER_SECOND * item.seconds)) + ASK_PER_MIB * (len(outcome) >> 20)
    is_dear = outcome.price > PRICE_RATIO_MAX * ask
    if is_dear:
        return f"it cost {outcome.price} credits, where sellers ask {ask}"
    return None


def read_free(lab: Lab, node: Node) -> int:
    found = node.ask("GET", "/v1/stake", params={"account": lab.peer_ids[NAMES[0]]})
    return int(found["accounts"][0]["free"])


def _wait_executor(node: Node, task: str, former: str | None) -> str | None:
    """Wait for the task's seller to differ from `former`, and return it; None if the task ends."""
    while (found := node.task(task))["state"] not in ("settled", "failed"):
        if found["executor"] not in (None, "", former):
            return str(found["executor"])
        time.sleep(POLL_S)
    return None
