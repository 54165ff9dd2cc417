"""A simulated market (a town), in which `devnet.experiments.ask` compares ways to verify results.

One buyer sends requests for jobs to the members of one committee, who are the sellers. A job is a
type of work with a price. It is offered in several verification modes: "exact" (checkers run it
again and compare bytes), "votes" (the majority of several sellers), "judged" (a panel scores it)
and "accepted" (the buyer alone decides). Every request has one right answer among `ANSWERS`.

Auctions, draws of checkers, vote counts and payments use the ledger's real rules, and sellers use
the real `Planner` to choose their operations; there is no consensus. Only the sellers' accuracy is
made up. Whether a seller knows a request's answer depends on the seed, and not on the mode.
"""

import hashlib
from dataclasses import dataclass
from functools import partial
from random import Random

from msgspec import UNSET

from crdt.facts import OfferedCapability, TaskTerms, Verification
from crdt.facts.votes import AnswerForm
from crdt.tasks import TaskRow, fold_task, get_task
from devnet.sim.bare import make_batch
from identity.keys import PrivateKey, compute_peer_id
from protocols.agents.findings import Findings, HeldOutput
from protocols.agents.plan import Planner
from protocols.agents.strategies import Cost, cost_plus
from protocols.extras.ask.choice import AskRequest
from protocols.extras.ask.rules import STAKES
from protocols.genesis import PPM, Allotment, Genesis, Member, Parameters, compute_committee_id
from protocols.ledger.operations.operation import (
    AnyBody,
    Offer,
    OpenTasks,
    StorageReceipt,
    TaskSpec,
)
from protocols.ledger.operations.receipts import compute_digest_with_files
from protocols.ledger.operations.tasks import AcceptWork
from protocols.ledger.semantics import SUPPORTED
from protocols.ledger.state import EconomyState
from protocols.ledger.task_model import Task
from protocols.pbft.committee import Committee
from protocols.tasks.asking import plan_asking
from protocols.tasks.quotes import QuotedSeller, SellerSupply
from protocols.tasks.votes.answers import read_output

ANSWERS = ("a", "b", "c", "d")
FORM = AnswerForm("choice", ANSWERS)
MODES: dict[str, tuple[Verification, ...]] = {
    "computation": ("exact", "votes", "judged", "accepted"),
    "unsteady": ("exact", "judged", "accepted"),
    "label": ("votes", "judged", "accepted"),
    "text": ("judged", "accepted"),
}
"""The verification modes in which each kind of work may be offered.

Honest sellers always get both kinds of computation right, but an "unsteady" one gives different
bytes at each seller. They get a "label" or a "text" right only as often as their skill allows.
"""
KINDS = ("computation", "computation", "unsteady", "label", "label", "text")
OFFERED_SHARE = 0.75
"""The probability that a job is offered in each of its kind's modes."""
BOND = 20_000
FREE = 10**9
BATCHES_MAX = 200


def _digest(*parts: object) -> bytes:
    return hashlib.sha256(repr(parts).encode()).digest()


def _agree(me: bytes, other: bytes) -> bytes:
    return _digest(sorted((me, other)))


def _check_receipt(data: bytes) -> tuple[bytes, StorageReceipt]:
    """Read a simulated storage receipt: a member's key and a blob's digest, with no signature."""
    return data[:32], StorageReceipt((data[32:], compute_digest_with_files(data[32:])))


@dataclass(slots=True)
class TownJob:
    name: str
    kind: str
    price: int
    offered: tuple[OfferedCapability, ...]


@dataclass(frozen=True, slots=True)
class TownSeller:
    """A seller. `skill` is the probability that it labels, writes or judges correctly.

    Its price is `rate` times the job's price. Sellers that cheat are cheap, and all give the same
    wrong answer, except in the mode "exact", where a wrong result could cost their bond. As judges
    they give high scores only to wrong results.
    """

    planner: Planner
    costs: dict[bytes, Cost]
    skill: float
    rate: float
    cheats: bool


class AskTown:
    """One committee whose members offer all jobs, and one buyer (`requester`)."""

    def __init__(self, seed: int) -> None:
        self._seed = seed
        self._rng = Random(f"town {seed}")
        self._number = 0
        count = self._rng.choice((4, 7, 10))
        self.requester, *keys = (PrivateKey(_digest(seed, n)).public for n in range(count + 1))
        genesis = Genesis(
            name="town",
            created_ms=1_700_000_000_000,
            members=tuple(Member(compute_peer_id(key), "", BOND, FREE) for key in sorted(keys)),
            accounts=(Allotment(compute_peer_id(self.requester), FREE),),
            parameters=Parameters(),
            semantics=SUPPORTED,
        )
        # The random draws depend on the network's id. So derive the id from the seed: the hash of
        # the genesis would change whenever the genesis gets another field.
        network = _digest("network", seed)
        members = genesis.get_member_keys()
        committee = Committee(
            network, compute_committee_id(network, "main"), 0, members, semantics=SUPPORTED
        )
        self.state = EconomyState(genesis, committee, _check_receipt)
        self.rows: dict[bytes, TaskRow] = {}
        self.jobs = [self._make_job(f"{kind}-{n}", kind) for n, kind in enumerate(KINDS)]
        cheats = self._rng.randint(0, committee.f)
        self.agents = {key: self._make_agent(key, n < cheats) for n, key in enumerate(keys)}
        for job in self.jobs:
            self._set_price(job, job.price)
        offered = sorted((each for job in self.jobs for each in job.offered), key=lambda o: o.id)
        self._execute([(key, Offer(tuple(offered))) for key in keys])

    def draw_request(self) -> tuple[TownJob, AskRequest]:
        """Draw a job and a request for it. With a chance of 2 %, the job's price jumps or falls.

        The budget is 20 to 100 times the price, since the buyer must also lock the fees of all
        possible checkers in advance.
        """
        rng = self._rng
        job = rng.choice(self.jobs)
        if rng.random() < 0.02:
            self._set_price(job, max(5, round(job.price * rng.choice((0.4, 2.5)))))
        self._number += 1
        budget = round(job.price * rng.uniform(20, 100))
        size = rng.randint(1, 4_096)
        return job, AskRequest(
            self.requester, budget, 60_000, size, rng.choices(STAKES, (1, 2, 1))[0]
        )

    def list_hints(self) -> dict[bytes, int]:
        """The lowest price that each seller asks for any work, as it would advertise it."""
        return {key: min(c.base for c in each.costs.values()) for key, each in self.agents.items()}

    def get_supply(self, capability: bytes) -> SellerSupply:
        """The sellers of a capability, with their prices."""
        return SellerSupply(
            [QuotedSeller(key, True, a.costs[capability]) for key, a in self.agents.items()]
        )

    def run(
        self, job: TownJob, request: AskRequest, terms: TaskTerms, budget: int
    ) -> tuple[bool, int]:
        """Submit the latest request as a task with these terms, and run the task to its end.

        Returns whether its result was right, and the credits that the buyer paid.
        """
        state = self.state
        blob = _digest("input", self._number)
        free = state.stake.get(self.requester, "free")
        (id_,) = (each.id for each in job.offered if each.verification == terms.verification)
        spec = TaskSpec(id_, blob, request.input_bytes, budget, request.duration_ms, terms)
        self._execute([(self.requester, OpenTasks((spec,), self._make_receipts(blob)))])
        if not state.books.tasks:
            raise RuntimeError(f"the committee refused {spec}")
        (task,) = state.books.tasks.values()
        for _ in range(BATCHES_MAX):
            self._execute([(key, b) for key in task.waiting for b in self._act(key, job, task)])
            if not state.books.tasks:
                row = self.rows[task.id]
                is_right = row.state == "settled" and self._is_right(row.output)
                return is_right, free - state.stake.get(self.requester, "free")
        raise RuntimeError(f"no end of {spec}")

    def _make_job(self, name: str, kind: str) -> TownJob:
        modes = [mode for mode in MODES[kind] if self._rng.random() < OFFERED_SHARE]
        offered = tuple(
            OfferedCapability(
                _digest(self._seed, name, mode),
                name,
                mode,
                mode,
                FORM if mode == "votes" else UNSET,
            )
            for mode in modes or MODES[kind]
        )
        return TownJob(name, kind, self._rng.randint(10, 60), offered)

    def _make_agent(self, key: bytes, cheats: bool) -> TownSeller:
        costs: dict[bytes, Cost] = {}
        agree = partial(_agree, key)
        planner = Planner(self.state.committee, key, _digest(key), cost_plus, costs, agree=agree)
        rate = self._rng.uniform(0.6, 1.0) if cheats else self._rng.uniform(0.7, 1.3)
        return TownSeller(planner, costs, self._rng.uniform(0.7, 0.95), rate, cheats)

    def _set_price(self, job: TownJob, price: int) -> None:
        job.price = price
        for agent in self.agents.values():
            agent.costs.update({o.id: Cost(round(price * agent.rate), 1) for o in job.offered})

    def _make_receipts(self, blob: bytes) -> tuple[bytes, ...]:
        committee = self.state.committee
        return tuple(key + blob for key in committee.members[: committee.f + 1])

    def _get_answer(self, off_by: int = 0) -> bytes:
        return ANSWERS[(self._number + off_by) % len(ANSWERS)].encode()

    def _is_right(self, output: bytes | None) -> bool:
        spellings = (self._get_answer() + key for key in (b"", *self.agents))
        return any(hashlib.sha256(each).digest() == output for each in spellings)

    def _act(self, key: bytes, job: TownJob, task: Task) -> list[AnyBody]:
        """Return the next operations of the account `key`, for which the task is waiting.

        A seller bids, answers or judges. The buyer cannot tell right from wrong, and accepts every
        result.
        """
        if key == self.requester:
            asking = plan_asking(self.state, key, partial(_agree, key))
            return [asking or AcceptWork(task.id, task.round, PPM)]
        agent = self.agents[key]
        place = (task.id, task.round)
        if task.stage in ("bid_commit", "bid_reveal"):
            return agent.planner.plan_operations(self.state, {})
        luck = Random(_digest(self._number, key))
        knows = luck.random() < agent.skill or job.kind in ("computation", "unsteady")
        off_by = 0 if knows else luck.randrange(1, len(ANSWERS))
        if agent.cheats and task.verification != "exact":
            knows = False
            off_by = 1
        answer = self._get_answer(off_by) + key * (job.kind == "unsteady")
        output = HeldOutput(hashlib.sha256(answer).digest(), len(answer))
        findings = Findings(
            scores={place: 90 if knows == self._is_right(self.rows[task.id].output) else 10},
            receipts={task.id: self._make_receipts(output.digest)},
            answers={place: read_output(task.terms.votes, answer)} if task.terms.votes else {},
        )
        return agent.planner.plan_operations(self.state, {task.id: output}, findings=findings)

    def _execute(self, said: list[tuple[bytes, AnyBody]]) -> None:
        """Execute one batch, with at most one operation of each account, and update `rows`, the
        summaries of the tasks.
        """
        state = self.state
        position = self.state.position + 1
        ordered = make_batch(state, said, lambda key, _: _digest(position, key))
        seed = _digest(self._seed, position)
        for fact in state.execute(position, state.time_ms + 100, seed, ordered):
            task = get_task(fact)
            if task and (row := fold_task(self.rows.get(task), fact, state.time_ms)):
                self.rows[task] = row
