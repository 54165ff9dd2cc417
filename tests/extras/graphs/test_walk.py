"""Random graphs under random failures, with restarts at any point: each task's result counts once,
the budget is never passed, and everything ends."""

from random import Random

import msgspec
from hypothesis import given, settings
from hypothesis import strategies as st

from protocols.extras.graphs.graph import choose_budget, count_most, read_graph
from protocols.extras.graphs.walk import ENDED, FEES, TOO_DEAR, GraphWalk, Opening, WalkProgress

FEE = 1
ROUNDS_MAX = 2_000


def draw_graph(random):
    steps = {}
    for number in range(random.randint(1, 5)):
        before = [name for name in steps if random.random() < 0.5]
        step = {"capability": "c", "budget": random.randint(1, 30), "retries": random.randint(0, 2)}
        if before:
            step["from"] = before
            step["each"] = random.choice(["line", "output", None])
        if not before:
            step |= random.choice([{"text": "t"}, {"text": "a\nb", "each": "line"}])
        if step.get("each") == "line":
            step["most"] = random.randint(1, 6)
        steps[f"s{number}"] = {key: value for key, value in step.items() if value is not None}
    return {"step": steps} | random.choice([{}, {"retries": random.randint(0, 3)}])


class World:
    """What really happens, and what it costs; it forgets nothing at a restart."""

    def __init__(self, random, trouble):
        self.random, self.trouble = random, trouble
        self.paid, self.accepted, self.tasks = 0, {}, {}
        self.opened = {}

    def is_bad(self):
        return self.random.random() < self.trouble

    def carry_out(self, opening):
        """The outcome of an operation, the same whenever it is asked for."""
        if opening.statement not in self.opened:
            outcome = self.random.choice(["refused", "lost"]) if self.is_bad() else "opened"
            self.paid += 0 if outcome == "lost" else FEE
            self.opened[opening.statement] = outcome
        return self.opened[opening.statement]

    def work(self, place, task, most):
        if task not in self.tasks:
            price = self.random.randint(0, most)
            self.paid += price
            self.tasks[task] = (price, self.is_bad())
            if not self.tasks[task][1]:
                assert place not in self.accepted, "paid for twice"
                self.accepted[place] = task
        return self.tasks[task]


class WalkDriver:
    def __init__(self, random, trouble, extra):
        self.random, self.world = random, World(random, trouble)
        self.graph = read_graph(draw_graph(random))
        self.counts = count_most(self.graph, {})
        self.costs = {name: 2 * step.budget for name, step in self.graph.step.items()}
        most = {name: cost + FEES * FEE for name, cost in self.costs.items()}
        budget = choose_budget(self.graph, self.counts, most) + extra
        self.walk = GraphWalk(self.graph, self.counts, WalkProgress(budget))
        self.nonce = 0

    def restart(self):
        data = msgspec.msgpack.encode(self.walk.progress)
        progress = msgspec.msgpack.decode(data, type=WalkProgress)
        self.walk = GraphWalk(self.graph, self.counts, progress)
        self.walk.resume()

    def perhaps_restart(self):
        if self.random.random() < 0.1:
            self.restart()
            return True
        return False

    def step(self):
        walk, random = self.walk, self.random
        for name in walk.grow():
            walk.set_count(name, random.randint(0, self.counts[name] + (random.random() < 0.05)))
        taken = walk.take(self.costs, FEE)
        assert walk.progress.spent + walk.held <= walk.progress.budget
        if self.perhaps_restart():
            return
        while taken:
            size = random.randint(1, len(taken))
            pack, taken = taken[:size], taken[size:]
            if random.random() < 0.1:
                walk.put_back(pack)
                continue
            self.nonce += 1
            opening = Opening(b"%d" % self.nonce, 0, FEE, tuple(pack))
            walk.sign(opening, [b"i"] * size)
        if self.perhaps_restart():
            return
        for opening in list(walk.progress.openings):
            match self.world.carry_out(opening):
                case "refused":
                    walk.refuse(opening, "refused")
                case "lost":
                    walk.lose(opening)
                case "opened":
                    ids = [b"%s/%d" % (opening.statement, n) for n in range(len(opening.places))]
                    walk.open(opening, ids)
        self.end_some()
        self.perhaps_restart()

    def end_some(self):
        walk = self.walk
        for place, item in list(walk.list_items()):
            if item.state == "open" and self.random.random() < 0.6:
                paid, is_bad = self.world.work(place, item.task, self.costs[place[0]])
                if self.perhaps_restart():
                    return  # it ended, and the node did not note it
                if is_bad:
                    walk.fail(place, paid, "bad", is_final=self.random.random() < 0.2)
                else:
                    walk.end(place, paid, item.task)
            assert self.world.paid <= walk.progress.budget
            assert walk.progress.spent + walk.held <= walk.progress.budget


@settings(max_examples=250, deadline=None)
@given(
    seed=st.integers(0, 2**32),
    trouble=st.sampled_from([0.0, 0.05, 0.4]),
    extra=st.sampled_from([0, 50, 1_000]),
    cancels=st.booleans(),
)
def test_every_walk_ends_within_its_budget_and_pays_once(seed, trouble, extra, cancels):
    random = Random(seed)
    run = WalkDriver(random, trouble, extra)
    for _ in range(ROUNDS_MAX):
        run.step()
        if cancels and random.random() < 0.1:
            run.walk.cancel()
        if run.walk.state in ENDED:
            break
    walk = run.walk
    assert walk.state in ENDED
    assert walk.progress.spent == run.world.paid <= walk.progress.budget
    done = {place: item.output for place, item in walk.list_items() if item.state == "done"}
    assert done == run.world.accepted
    if walk.state == "done":
        assert set(walk.progress.items) == set(run.graph.step)
    if walk.state == "failed" and not trouble:
        assert "elements" in walk.progress.failure


def make(document, budget):
    graph = read_graph(document)
    return GraphWalk(graph, count_most(graph, {}), WalkProgress(budget))


def test_a_retry_that_the_budget_has_no_room_for_ends_the_graph():
    walk = make({"step": {"a": {"capability": "c", "text": "t", "retries": 5}}}, 25)
    costs = {"a": 20}
    for number in range(2):
        walk.grow()
        opening = Opening(b"%d" % number, 0, FEE, tuple(walk.take(costs, FEE)))
        if not opening.places:
            break
        walk.sign(opening, [b"i"])
        walk.open(opening, [b"t"])
        walk.fail(("a", 0), 10, "it burned", is_final=False)
    assert (walk.state, walk.progress.failure) == ("failed", f"step a: it burned; {TOO_DEAR}")
    assert walk.progress.spent == 11


def test_a_task_follows_its_own_source_alone():
    texts = {"capability": "c", "text": "1\n2", "each": "line", "most": 2}
    then = {"capability": "c", "from": "a", "each": "output"}
    walk = make({"step": {"b": then, "a": texts, "c": {"capability": "c", "from": "b"}}}, 1_000)
    costs = dict.fromkeys("abc", 10)
    assert walk.grow() == ["a"]
    walk.set_count("a", 2)
    walk.grow()
    opening = Opening(b"1", 0, FEE, tuple(walk.take(costs, FEE)))
    assert opening.places == (("a", 0), ("a", 1))
    walk.sign(opening, [b"i", b"j"])
    walk.open(opening, [b"s", b"t"])
    walk.end(("a", 1), 5, b"o")
    assert walk.take(costs, FEE) == [("b", 1)]
