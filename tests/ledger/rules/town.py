"""A committee under version 5 whose agents have a worker, a queue and run times."""

from dataclasses import replace

from crdt import facts
from crdt.facts import COMMON
from crdt.tasks import fold_task
from protocols.agents.findings import HeldOutput
from protocols.agents.plan import Planner
from protocols.agents.strategies import Cost, cost_plus
from protocols.agents.workload import CapabilityLoad
from protocols.ledger.state import EconomyState
from tests.ledger.rules.world import CAPABILITY, World, check_receipt, digest

HOUR_MS = 3_600_000
RIGHT = HeldOutput(digest("right"), 7)


class Town(World):
    """Agents with one worker each, which takes `run_ms` for a run, and asks 10 credits."""

    def __init__(self, sellers=("m1", "m2", "m3"), run_ms=5_000, semantics=5, **more):
        super().__init__(semantics=semantics, **more)
        self.run_ms, self.gone, self.finds = run_ms, set(), {}
        self.queues = {name: [] for name in self.members}
        self.done = {name: {} for name in self.members}
        self.timed = dict.fromkeys(self.members, ())
        for name in self.members:
            self.ask(name, 10)
        self.run(*self.offer(*sellers))

    def ask(self, name, price):
        costs = {CAPABILITY: Cost(price)}
        self.planners[name] = Planner(
            self.committee, self.keys[name], digest(name), cost_plus, costs
        )

    def submit(self, count=1, budget=15, **terms):
        usual = {"duration_ms": HOUR_MS}
        if self.state.committee.semantics >= 5:
            usual["check_fee"] = 11
        return self.run(self.open("alice", count, budget, **usual | terms))

    def step(self, wait_ms=100):
        pairs = []
        for name in self.queues:
            if name not in self.gone:
                pairs += [(name, body) for body in self.act(name)]
        made = self.run(*self.sign_all(pairs), wait_ms=wait_ms)
        if self.state.position % 7 == 0:  # a node that loads this state goes on alike
            data = self.state.dump()
            self.state = EconomyState.load(data, self.genesis, self.committee, check_receipt)
            assert self.state.dump() == data
        return made

    def act(self, name):
        key, queue, done = self.keys[name], self.queues[name], self.done[name]
        wanted = [d.task for d in self.state.duties(key) if d.kind == "work" and d.task not in done]
        queue[:] = [run for run in queue if run[0] in wanted]
        queue += [[task, None] for task in wanted if all(task != run[0] for run in queue)]
        if queue and queue[0][1] is not None and self.time_ms >= queue[0][1]:
            done[queue.pop(0)[0]] = self.finds.get(name, RIGHT)
            self.timed[name] = (self.run_ms,)
        if queue and queue[0][1] is None:
            queue[0][1] = self.time_ms + self.run_ms
        load = CapabilityLoad(1, self.timed[name], len(queue), len(queue) * sum(self.timed[name]))
        findings = replace(self.find(name, "right"), loads={CAPABILITY: load})
        return self.planners[name].plan_operations(self.state, done, findings=findings)

    def until(self, kind=None, wait_ms=100):
        """Play until a fact of this kind, or until no task is left; the milliseconds it took."""
        began_ms = self.time_ms
        for _ in range(20_000):
            made = self.step(wait_ms)
            if any(isinstance(f, kind) for f in made) if kind else not self.state.books.tasks:
                return self.time_ms - began_ms
        raise AssertionError("it never happens")

    def of(self, kind):
        return [fact for fact in self.log if isinstance(fact, kind)]

    def outcomes(self):
        return [fact.outcome for fact in self.of(facts.TaskEnded)]

    def burned(self):
        return self.state.stake.get(COMMON, "burned")

    def gain(self, name):
        """Without the fees of operations, and without the members' share of them."""
        key, moves = self.keys[name], [m for f in self.log if f.topic == "task" for m in f.moves]
        moves = [move for move in moves if move.target_bucket != "treasury"]
        return sum(m.amount * ((m.target == key) - (m.source == key)) for m in moves)

    def row(self):
        row = None
        for fact in self.log:
            row = fold_task(row, fact, 0) if fact.topic == "task" else row
        return row
