"""A committee under version 5 whose agents run packs and spot checks, and may cheat."""

from dataclasses import replace

from crdt import facts
from crdt.facts import OfferedCapability
from crdt.log import compute_root
from econode.formats.pack_format import LEFT_OUT, OUTPUT
from identity.keys import PrivateKey
from protocols.agents import spot
from protocols.agents.findings import HeldOutput, RunFailure
from protocols.ledger.operations.operation import Bond, Transfer
from protocols.ledger.task_rules.packs import summarize_leaves
from tests.ledger.rules.town import HOUR_MS, Town
from tests.ledger.rules.world import CAPABILITY, digest, make_receipt

PRICE = 10
"""What every agent asks for an item, but for m4 and w1: they ask less, and win."""


def make_leaf(number, word="right", status=OUTPUT):
    payload = digest("") if status == LEFT_OUT else digest(f"{word} {number}")
    return bytes([status]) + digest(f"input {number}") + payload


class SpotTown(Town):
    """`results[name](number)` is an agent's leaf for an item. `delivered` replaces the leaves that
    the executor's output holds. Agents in `mute` submit no operation of the kind given there,
    and `slow` ones have no receipts for their outputs yet."""

    def __init__(self, sellers=("m1", "m2", "m3", "m4"), **more):
        super().__init__((), run_ms=0, **more)
        self.offered = OfferedCapability(CAPABILITY, "stats", "1", packs=True)
        self.results, self.mute, self.ran, self.delivered = {}, {}, {}, None
        self.outputs, self.unable, self.slow = {}, set(), set()
        self.ask("alice", PRICE)
        self.queues["alice"] = []
        self.ask("m4", PRICE // 2 if "m4" in sellers else PRICE)
        for name in sellers:
            if name not in self.members:
                self.hire(name)
        self.run(*self.offer(*sellers))

    def hire(self, name, bond=1_000):
        self.keys[name] = key = PrivateKey(digest(name)).public
        self.names[key], self.queues[name] = name, []
        self.run(self.sign("alice", Transfer(key, bond + 6_000)))
        self.run(self.sign(name, Bond(bond)))
        self.ask(name, PRICE // 2 if name == "w1" else PRICE)

    def buy(self, items=320, count=1, **terms):
        terms = {"checks": "spot", "check_fee": 11 * items, "duration_ms": HOUR_MS} | terms
        terms |= {"items": items} if items > 1 else {}
        return self.run(self.open("alice", count, 15 * items, **terms))

    def step(self, wait_ms=100):
        assert self.state.position < 500, "it never happens"
        return super().step(wait_ms)

    def act(self, name):
        planner, outcomes, samples, receipts = self.planners[name], {}, {}, {}
        for duty in self.state.duties(self.keys[name]):
            task = self.state.books.tasks[duty.task]
            if duty.kind in ("work", "deliver"):
                outcomes[task.id] = output = self.execute(name, task)
                receipts[task.id] = tuple(
                    make_receipt(self.keys[each], output.digest) for each in self.members[:2]
                )
            elif duty.kind in ("sample", "open_sample", "accept"):
                samples[spot.make_run_key(task)] = self.sample(name, task, duty)
        findings = replace(
            self.find(name, ""), receipts={} if name in self.slow else receipts, samples=samples
        )
        bodies = planner.plan_operations(self.state, outcomes, findings=findings)
        return [body for body in bodies if not isinstance(body, self.mute.get(name, ()))]

    def execute(self, name, task):
        leaves = list(map(self.results.get(name, make_leaf), range(task.items)))
        if not task.terms.items:
            return HeldOutput(leaves[0][-32:], 7)
        root = compute_root(leaves)
        is_replaced = self.delivered is not None and name == "m4"
        self.outputs[root] = self.delivered if is_replaced else leaves
        return HeldOutput(root, 7, summarize_leaves(leaves))

    def sample(self, name, task, duty):
        if name in self.unable:
            return RunFailure("crashed")
        numbers = self.planners[name].list_sampled(self.state, duty)
        claimed, run = self.outputs.get(duty.output), self.results.get(name, make_leaf)
        self.ran.setdefault(name, set()).update(numbers)
        leaves = [run(n) if n < task.items else spot.find_form_leaf(task, claimed) for n in numbers]
        return spot.SpotSample(tuple(leaves), claimed)

    def compute_fine(self):
        """64 times the price of an item in the first award."""
        return -(
            -64 * self.of(facts.Awarded)[0].price // (self.of(facts.TaskOpened)[0].terms.items or 1)
        )

    def burned(self):
        """Without the fees of late answers."""
        moves = [move for fact in self.log if fact.topic == "task" for move in fact.moves]
        return sum(move.amount for move in moves if move.target_bucket == "burned")

    def list_fines(self):
        return [(self.names[f.party], f.fine, f.strike) for f in self.of(facts.Outvoted)]

    def list_winners(self):
        return [self.names[fact.winner] for fact in self.of(facts.Awarded)]

    def list_drawn(self):
        return [self.names[key] for f in self.of(facts.VerifiersDrawn) for key in f.verifiers]
