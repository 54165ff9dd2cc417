"""Simulates sweeps with the real `SweepSupervisor`, among full disks and dead machines.

    python -m devnet.sim.queues.sweeps SEEDS

Messages get lost, and the buyer's node crashes, also between a write and its request.
"""

import random
import sys
from collections import Counter
from statistics import mean
from typing import Any, NamedTuple, cast

import msgspec
import trio
from trio.testing import MockClock

from devnet.sim.queues.sweep_sellers import JOB, NEVER, SweepSeller
from econode.exec.formats import messages
from econode.exec.formats.queue_messages import Add, ArrayMember
from econode.exec.formats.sweep_rules import deal
from econode.schemas.sweeps import SweepInput, SweepPlace, SweepResult, SweepRun, SweepTurn
from node.exec.buyer import turns
from node.exec.buyer.supervisor import SweepSupervisor
from node.exec.queue.store import RunStore
from protocols.exec.placing import SweepPlacement
from protocols.exec.sweeps import Array, SweepRecord

_HORIZON_S = 50_000.0


class SimulatedSweepResult(NamedTuple):
    """`lost` inputs are counted as neither done nor failed, or as done without having succeeded."""

    done: int
    failed: int
    lost: int
    repeated: int
    seconds: float


class _Crash(Exception):
    pass


class _BlindPlacement(SweepPlacement):
    """The control: as in release 0.5.0, a seller that fails every input at once just looks fast."""

    def is_failing(self, array: Array) -> bool:
        return False

    def has_only_failed(self, array: Array) -> bool:
        return False


class _BlindSupervisor(SweepSupervisor):
    def look(self) -> SweepPlacement:
        return _BlindPlacement(self.sweep, self.views, trio.current_time())


class SweepWorld:
    """The buyer's disk and line. `trouble` scales the chances of a crash and of a lost message."""

    def __init__(
        self, dice: random.Random, sellers: list[SweepSeller], sweep: SweepRecord, trouble: float
    ) -> None:
        self._dice = dice
        self.sellers = {b"%d" % number: seller for number, seller in enumerate(sellers)}
        self.sweep = sweep
        self._trouble = trouble
        self._disk = msgspec.msgpack.encode(sweep)
        self.step_s = 1.0
        self.supervisor_class = SweepSupervisor

    def put(self, key: object, sweep: SweepRecord) -> None:
        """The sweep is the only record, and `flush` writes it as it is then."""

    async def flush(self) -> None:
        if self._dice.random() < 0.03 * self._trouble:
            raise _Crash
        self._disk = msgspec.msgpack.encode(self.sweep)

    async def read(self, key: object) -> bytes:
        inputs = [SweepInput((b"%d" % x,), (), b"", "", True) for x in range(self.sweep.count)]
        return msgspec.msgpack.encode(inputs)

    async def ask(self, name: bytes, request: messages.Request) -> messages.Response | None:
        seller = self.sellers[name]
        if not isinstance(request, messages.Poll):
            await trio.sleep(self._dice.uniform(0, 0.2))
        seller.advance(trio.current_time())
        if seller.is_off(trio.current_time()) or self._dice.random() < 0.05 * self._trouble:
            return None
        response = seller.serve(request)
        return None if self._dice.random() < 0.1 * self._trouble else response

    async def run(self) -> None:
        """Run the buyer's node until the sweep has ended, and restart it after each crash."""
        while True:
            self.sweep = msgspec.msgpack.decode(self._disk, type=SweepRecord)
            supervisor = self.supervisor_class(
                self.sweep, cast(RunStore, self), self.ask, trio.current_time
            )
            try:
                async with trio.open_nursery() as nursery:
                    for array in self.sweep.arrays:
                        if not array.is_direct:
                            nursery.start_soon(self._tend, supervisor, array)
                    await self.attend(supervisor, nursery)
            except* _Crash:
                await trio.sleep(self._dice.choice((1, 5, 200)))
            else:
                return

    async def attend(self, supervisor: SweepSupervisor, nursery: trio.Nursery) -> None:
        """Nobody attends a detached sweep."""

    async def _tend(self, supervisor: SweepSupervisor, array: Array) -> None:
        seller = self.sellers[array.seller]
        while not array.has_ended or self.sweep.list_unfinished(array):
            await supervisor.step(array)
            if array.is_abandoned and not array.has_ended:
                await supervisor.save()
                array.has_ended = True
            if seller.is_over and not seller.is_off(trio.current_time()):
                array.has_ended = True
                array.tally = seller.tally()
            await trio.sleep(self.step_s)


class AttendedWorld(SweepWorld):
    """Adds the command, which outlives its node. The last array is its own machine."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.endings: dict[int, bool] = {}
        self.starts_here: list[int] = []
        self._taken: set[tuple[bool, SweepRun]] = set()
        self._sent: list[list[SweepRun]] = [[] for _ in self.sweep.arrays]
        self._results: list[list[SweepResult]] = [[] for _ in self.sweep.arrays]

    async def attend(self, supervisor: SweepSupervisor, nursery: trio.Nursery) -> None:
        sweep = self.sweep
        while True:
            news = zip(sweep.arrays, self._sent, self._results, strict=True)
            places = tuple(SweepPlace(None, None, x.slots, tuple(a), tuple(b)) for x, a, b in news)
            turns.apply(supervisor, SweepTurn(b"", 1, sweep.count, 0, False, places))
            supervisor.look().decide()
            duties = turns.list_duties(supervisor)
            await supervisor.save()
            if duties.is_finished:
                nursery.cancel_scope.cancel()
                return
            for number, place in enumerate(duties.places):
                self._sent[number] = []
                self._results[number] = []
                for is_fetch, runs in ((False, place.to_start), (True, place.to_fetch)):
                    for run in runs:
                        if (is_fetch, run) not in self._taken:
                            self._do(number, run, is_fetch)
            await trio.sleep(self.step_s)

    def _do(self, number: int, run: SweepRun, is_fetch: bool) -> None:
        array = self.sweep.arrays[number]
        outcome = messages.Outcome(0)
        if array.is_direct:
            self.starts_here.append(run.index)
        elif (seller := self.sellers[array.seller]).is_off(trio.current_time()):
            outcome = messages.Outcome(failure="it cannot be reached", has_begun=False)
        elif is_fetch:
            outcome = seller.outcomes[run.id]
        else:
            seller.serve(Add(b"", (ArrayMember(run.id, (b"%d" % run.index,), {}, b""),), False))
            self._taken.add((False, run))
            self._sent[number].append(run)
            return
        self._taken.add((is_fetch, run))
        if outcome.exit_code is not None:
            assert run.index not in self.endings, "an input was delivered twice"
            self.endings[run.index] = outcome.exit_code == 0
        result = SweepResult(
            run, outcome.exit_code, outcome.failure, False, outcome.has_begun, 0, 0
        )
        self._results[number].append(result)


def _make_sweep(
    sellers: list[SweepSeller], count: int, may_repeat: bool, pinned: set[int]
) -> SweepRecord:
    arrays = [Array(b"%d" % number, bytes(16), (b"",)) for number in range(len(sellers))]
    sweep = SweepRecord(JOB, b"", count, 1, 8, arrays, pinned, may_repeat=may_repeat)
    places = deal(count, [seller.cores for seller in sellers], [count] * len(sellers))
    for place, array in enumerate(arrays):
        sweep.assign(array, [index for index in range(count) if places[index] == place])
    return sweep


def _run(world: SweepWorld) -> float:
    async def run() -> float:
        with trio.fail_after(_HORIZON_S):
            await world.run()
        return trio.current_time()

    return trio.run(run, clock=MockClock(autojump_threshold=0))


def _judge(world: SweepWorld, seconds: float) -> SimulatedSweepResult:
    sweep = world.sweep
    starts = Counter(index for seller in world.sellers.values() for index in seller.starts)
    done, failed = sweep.count_results()
    lost = abs(sweep.count - done - failed)
    for index, ending in sweep.endings.items():
        seller = world.sellers[sweep.arrays[ending.array].seller]
        lost += seller.outcomes[sweep.compute_run_id(index)].exit_code != ending.exit_code
    # An input may stay unplaced only if a seller has refused it.
    if not any(array.has_refused for array in sweep.arrays):
        lost += sweep.count - len(sweep.endings)
    repeated = 0 if sweep.may_repeat else sum(count > 1 for count in starts.values())
    return SimulatedSweepResult(done, failed, lost, repeated, seconds)


def _draw_sellers(dice: random.Random, may_retry: bool) -> list[SweepSeller]:
    def draw_span(chance: float) -> tuple[float, float]:
        begin_s = dice.uniform(0, 60)
        return (begin_s, begin_s + dice.choice((20, 150, 900))) if dice.random() < chance else NEVER

    return [
        SweepSeller(
            dice=dice,
            cores=dice.randint(1, 4),
            run_s=dice.choice((2, 10, 30)),
            fails_everything=dice.random() < 0.1,
            full=draw_span(0.3),
            off=draw_span(0.3),
            is_old=dice.random() < 0.15,
            has_files=dice.random() < 0.9,
            room=dice.choice((12, *[1 << 30] * 9)),
            may_retry=may_retry,
        )
        for _ in range(dice.randint(2, 3))
    ]


def simulate_accidents(seed: int) -> SimulatedSweepResult:
    """A detached sweep among sellers that have accidents. One in three has `--retry`."""
    dice = random.Random(seed)
    may_retry = seed % 3 == 0
    sellers = _draw_sellers(dice, may_retry)
    count = dice.randint(5, 40)
    pinned = set(dice.sample(range(count), dice.choice((0, 0, 3))))
    world = SweepWorld(dice, sellers, _make_sweep(sellers, count, may_retry, pinned), trouble=1.0)
    world.step_s = 10.0
    return _judge(world, _run(world))


def simulate_attended(seed: int) -> SimulatedSweepResult:
    """Simulate an attended sweep with failing sellers. No input fails on the buyer's machine."""
    dice = random.Random(seed)
    sellers = _draw_sellers(dice, may_retry=False)
    count = dice.randint(5, 60)
    sweep = turns.make_record(JOB, SweepTurn(b"", 1, count, dice.randint(0, 3), False, ()))
    for number, seller in enumerate(sellers):
        seller.awaits_recovery = False
        seller.room = 1 << 30
        sweep.arrays.append(Array(b"%d" % number, bytes(16), (), slots=seller.cores))
    sweep.arrays.append(Array(b"", b"", (), slots=1, is_direct=True))
    world = AttendedWorld(dice, sellers, sweep, 1.0)
    world.step_s = 5.0
    seconds = _run(world)
    done = sum(world.endings.values())
    strays = [x for seller in sellers for x in seller.starts if x < sweep.home_only]
    repeated = len(world.starts_here) - len(set(world.starts_here))
    lost = count - len(world.endings) + len(strays)
    return SimulatedSweepResult(done, len(world.endings) - done, lost, repeated, seconds)


def simulate_failing_seller(seed: int, is_control: bool = False) -> SimulatedSweepResult:
    """1,000 inputs at three sellers, of which one fails each at once. The buyer stays on."""
    dice = random.Random(seed)
    run_s = dice.choice((5, 20, 120))
    sellers = [SweepSeller(dice=dice, cores=dice.choice((4, 8, 16)), run_s=run_s) for _ in range(3)]
    sellers[0].fails_everything = True
    sellers[0].run_s = 0.2
    for seller in sellers:
        seller.is_old = is_control
    world = SweepWorld(dice, sellers, _make_sweep(sellers, 1_000, False, set()), trouble=0.0)
    world.step_s = max(1.0, run_s / 20)
    world.supervisor_class = _BlindSupervisor if is_control else SweepSupervisor
    return _judge(world, _run(world))


def main(seeds: int) -> int:
    """Print the figures. Returns 1 if an input was lost or repeated, or too many have failed."""
    faults = 0
    for name, simulate in (("detached", simulate_accidents), ("attended", simulate_attended)):
        results = list(map(simulate, range(seeds if name == "detached" else seeds // 5)))
        lost, repeated = sum(x.lost for x in results), sum(x.repeated for x in results)
        faults += lost + repeated
        sys.stdout.write(f"{len(results)} {name} sweeps: {lost} inputs lost, {repeated} repeated\n")
        if bad := [seed for seed, result in enumerate(results) if result.lost or result.repeated]:
            sys.stdout.write(f"their seeds: {bad}\n")
    for name, is_control in (("this rule", False), ("the rule of 0.5.0", True)):
        failed = [simulate_failing_seller(seed, is_control).failed for seed in range(20)]
        faults += not is_control and max(failed) > 50
        line = f"one of three sellers fails everything; by {name}, {mean(failed):.0f} of 1,000 fail"
        sys.stdout.write(f"{line} (at most {max(failed)})\n")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1])))
