"""The benchmark scenario `crowd`: a buyer runs very many small inputs (items), and then long ones
on a growing number of invited sellers.

The invited sellers, called workers here, are not members of the committee.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import econode
from devnet.bench.jobs.batch import (
    ASK,
    NAMES,
    PRICE_RATIO_MAX,
    SELLERS,
    Progress,
    SleepingInput,
    describe_naps,
    read_free,
)
from devnet.bench.jobs.lab import Lab, open_lab
from devnet.bench.jobs.result import ScenarioPart
from econode.work import Terms

SMALL = "devnet.bench.work.others:empty"
SMALL_S_LEAST = 1e-4
"""The ideal time of a small item: one round trip to the function's process at its seller, and one
at its checker.
"""
SPEED_UP_MIN = 12 * 0.85
"""The least speed-up of 16 workers over one, at full size."""
MEMBERS_ASK = 2 * ASK
LONG: Terms = {"checks": "spot", "budget": int(PRICE_RATIO_MAX * ASK)}
"""The task settings of the long items. The budget is below the members' price, so only workers run
the items, and the members check them.
"""


def run_crowd(full: bool, directory: Path | None, progress: Progress) -> Iterator[ScenarioPart]:
    """Run the scenario on a new network. Raises Problem if the network does not start."""
    progress("founding a network of four")
    with open_lab(NAMES, directory) as lab:
        lab.sell(SELLERS, SMALL, "--verification", "exact")
        count = 100_000 if full else 10_000
        progress(f"crowd: {count} small items")
        small = [b"%d" % number for number in range(count)]
        yield _map(lab, "small", "empty", small, {}, count * SMALL_S_LEAST)
        lab.stop_selling()
        yield from _run_workers(lab, full, progress)


def _run_workers(lab: Lab, full: bool, progress: Progress) -> Iterator[ScenarioPart]:
    offer = describe_naps(lab)
    workers = list[str]()
    rates = list[float]()
    lab.sell(SELLERS, *offer, "--price", str(MEMBERS_ASK))
    item, each = (SleepingInput(5), 30) if full else (SleepingInput(1), 4)

    def run(name: str, working: int, halfway: Callable[[], None] | None = None) -> ScenarioPart:
        progress(f"crowd, {name}: {each * len(workers)} items of {item.seconds} s")
        inputs = [item.make_input(time.time_ns()) for _ in range(each * len(workers))]
        least_s = len(inputs) * (item.seconds or 0) * (1 / len(workers) + 1 / working) / 2
        return _map(lab, name, "nap", inputs, LONG, least_s, halfway)

    for count in (1, 4, 16) if full else (1, 3):
        invited = [f"worker-{number}" for number in range(len(workers), count)]
        lab.invite(invited)
        lab.sell(invited, *offer)
        workers += invited
        part = run(f"{count} workers" if count > 1 else "1 worker", count)
        rates.append(part.tasks / part.seconds)
        if count == 16 and rates[-1] < SPEED_UP_MIN * rates[0]:
            part = part.add_fault(f"only {rates[-1] / rates[0]:.1f} times as fast as one worker")
        yield part
    leaving = workers[: len(workers) // 3]

    def kill() -> None:
        for name in leaving:
            lab.kill(name)

    yield run("a third killed", len(workers) - len(leaving), kill)


def _map(
    lab: Lab,
    name: str,
    capability: str,
    inputs: Sequence[bytes],
    terms: Terms,
    least_s: float,
    halfway: Callable[[], None] | None = None,
) -> ScenarioPart:
    """Run the inputs through `map`, and check that each comes back exactly once.

    `halfway`, if given, is called after half of the results and kills workers. Only then may
    credits be burned as fines.
    """
    burned = lab.count_burned()
    faults = []
    price_max = 0
    missing = set(range(len(inputs)))
    with lab.connect() as node:
        free = read_free(lab, node)
        began_s = time.monotonic()
        for done in node.map(capability, inputs, **terms):
            missing.remove(done.number)
            if isinstance(done.outcome, econode.TaskFailed) or done.outcome != done.input:
                faults.append(f"item {done.number}: {done.outcome!s:.300}")
            else:
                price_max = max(price_max, done.outcome.price)
            if halfway and len(missing) == len(inputs) // 2:
                halfway()
        seconds = time.monotonic() - began_s
        cost = free - read_free(lab, node)
    failed = len(faults) + len(missing)
    burned = lab.count_burned() - burned
    faults = faults[:3] + ([f"{len(missing)} items have no outcome"] if missing else [])
    if burned and not halfway:
        faults.append(f"{burned} credits burned")
    if price_max > PRICE_RATIO_MAX * ASK:
        faults.append(f"an item cost {price_max} credits, where sellers ask {ASK}")
    return ScenarioPart(
        job="crowd",
        name=name,
        tasks=len(inputs),
        seconds=seconds,
        least_s=least_s,
        cost=cost,
        price_max=price_max,
        failed=failed,
        burned=burned,
        faults=tuple(faults),
    )
