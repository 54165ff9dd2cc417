"""Verifies simulated spot checks with independent code: samples, disputes, fees and fines.

In a spot check, a checker repeats only a sample of a task's inputs.

An item is one input, and a leaf is an item's entry in the result's Merkle tree. To seal is to
commit by a hash, and to open is to reveal. A strike is the record of a party's first wrong result.
Codes such as A2 or W5 name the invariants of docs/development/testing.md.
"""

import hashlib
from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from crdt.facts import (
    Accepted,
    DeliveryBegan,
    Fact,
    ItemsDisputed,
    OutputHeld,
    Outvoted,
    RecheckOpened,
    SampleOpened,
    Settled,
    SpotChecked,
    VerifiersDrawn,
    WorkRevealed,
)
from crdt.subjects import RoundFact
from devnet.sim.market.packs.parties import PackParty, make_leaf
from devnet.sim.market.referee.blame import STRIKES, UNFINED, Blame
from devnet.sim.market.referee.fold import Breach, LoggedTask
from devnet.sim.market.referee.referee import MarketReferee
from identity import cbor
from protocols.ledger.operations.samples import OpenSamples

if TYPE_CHECKING:
    from devnet.sim.market.world import MarketWorld

FOUND = "V3 a sampled lie is found"
SECRET = "A4 sealed before opened"


@dataclass
class _Checks:
    """The spot checks of one round, as the referee reads them from the log."""

    is_held: bool = False
    disputed: tuple[int, ...] = ()
    runs: Counter[bytes] = field(default_factory=Counter)
    leaves: dict[tuple[int, bytes], bytes] = field(default_factory=dict)
    """The revealed leaves, by item and party."""
    is_seen: bool = False
    """Whether an honest checker's sample includes an item that the seller faked."""
    fines: dict[bytes, int] = field(default_factory=dict)
    """The fines that the log must still show, by party."""


class _PackBlame(Blame):
    """The referee's `Blame`, adapted to spot-checked tasks. For those it checks only the strikes,
    and leaves the fines to `PackReferee`.
    """

    def check(self, fact: Fact) -> None:
        if not isinstance(fact, Outvoted | Settled) or not self.fold.jobs[fact.task].is_spot:
            super().check(fact)
        elif isinstance(fact, Outvoted):
            key = (fact.party, fact.capability)
            if fact.strike == (key in self._strikes):
                raise Breach(STRIKES, "a first wrong result is no strike, or a later one is")
            self._strikes.setdefault(key, None)
            self._struck_ms.setdefault(key, self.world.state.time_ms)


class PackReferee(MarketReferee):
    """Checks a simulated market whose tasks may have many inputs, and may be spot-checked by
    members.
    """

    def __init__(self, world: MarketWorld) -> None:
        super().__init__(world)
        self.blame = _PackBlame(world, self.fold, self._shown)
        self._checks: dict[tuple[bytes, int], _Checks] = {}
        self._roots: dict[tuple[bytes, bytes], bytes] = {}
        """The Merkle root of each revealed sample, by checker and salt."""

    def take_openings(self, signer: bytes, body: object) -> None:
        super().take_openings(signer, body)
        if isinstance(body, OpenSamples):
            self._roots |= {(signer, each.salt): each.root for each in body.samples}

    def finish(self) -> None:
        super().finish()
        if any(checks.fines for checks in self._checks.values()):
            self.report(FOUND, "a wrong result is not fined")

    def check_work_fact(self, fact: Fact, digest: bytes) -> None:
        if not isinstance(fact, RoundFact) or not self.fold.jobs[fact.task].is_spot:
            super().check_work_fact(fact, digest)
            return
        place = (fact.task, fact.round)
        job = self.fold.jobs[fact.task]
        checks = self._checks.setdefault(place, _Checks())
        match fact:
            case DeliveryBegan():
                self._spared.add(place)
                self._require_checks(job, set(self._seals[place]), "a result is delivered")
                return
            case VerifiersDrawn() if checks.disputed:
                job.round.verifiers += fact.verifiers
                for key in fact.verifiers:
                    self._seals[place].pop(key, None)
                return
            case OutputHeld():
                checks.is_held = True
            case SampleOpened():
                self._check_sample(fact, job, checks)
            case ItemsDisputed():
                checks.disputed = fact.items
            case RecheckOpened():
                for number, leaf in zip(checks.disputed, fact.leaves, strict=True):
                    checks.leaves.setdefault((number, fact.party), leaf)
                self._note_runs(fact, checks, len(fact.leaves))
            case SpotChecked():
                self._check_verdict(fact, job, checks)
            case Outvoted() if fact.fine != checks.fines.pop(fact.party, None):
                raise Breach(UNFINED, f"a fine of {fact.fine} is not due")
            case Settled() if not checks.is_held and fact.executor in self._seals.get(place, ()):
                burned = sum(move.amount for move in fact.moves if move.target_bucket == "burned")
                if burned * job.items < 64 * job.round.price:
                    raise Breach(FOUND, f"a result that is not delivered costs only {burned}")
            case Accepted() if checks.is_seen:
                raise Breach(FOUND, "a result is accepted against an honest verifier's sample")
        super().check_work_fact(fact, digest)

    def _require_checks(self, job: LoggedTask, parties: set[bytes], what: str) -> None:
        count = len({job.round.executor, *parties}.intersection(self.fold.members))
        if count < max(2, self.fold.faults + 1):
            raise Breach(SECRET, f"{what} with the checks of {count} members")

    def _check_sample(self, fact: SampleOpened, job: LoggedTask, checks: _Checks) -> None:
        committee = self.world.committee
        who = [fact.task, fact.round, fact.party]
        root = self._roots[fact.party, fact.salt]
        content = ["econode/work", committee.network, committee.id, *who, root, 0, fact.salt]
        seal = self._seals[fact.task, fact.round].get(fact.party)
        if not checks.is_held or hashlib.sha256(cbor.encode(content)).digest() != seal:
            raise Breach(SECRET, "a sample is opened too early, or was not sealed")
        dice = hashlib.shake_256(b"econode/sample" + fact.salt).digest(job.items)
        sample = [number for number in range(job.items) if dice[number] < 8]
        if len(sample) != fact.sampled or bool(sample) != bool(fact.compared):
            raise Breach("A2 recomputed", f"a sample of {fact.sampled}, {len(sample)} is right")
        executor = self.world.by_key[job.round.executor or b""]
        assert isinstance(executor, PackParty)
        if self.world.by_key[fact.party].is_honest:
            checks.is_seen |= not executor.fakes[fact.task].isdisjoint(sample)
        if fact.compared:
            checks.leaves[fact.compared.item, fact.party] = fact.compared.found
            checks.leaves[fact.compared.item, executor.key] = fact.compared.claimed
        self._note_runs(fact, checks, len(sample))

    def _note_runs(self, fact: SampleOpened | RecheckOpened, checks: _Checks, count: int) -> None:
        checks.runs[fact.party] += count
        self.room.apply(
            WorkRevealed(
                task=fact.task, round=fact.round, party=fact.party, output=b"", output_bytes=0
            )
        )

    def _check_verdict(self, fact: SpotChecked, job: LoggedTask, checks: _Checks) -> None:
        """Check a spot check's outcome: work out the fine of each party with a wrong leaf for a
        disputed item, and require that the other checkers are paid for their runs.
        """
        executor = job.round.executor or b""
        leaves = checks.leaves
        disputed = {n for (n, _), leaf in leaves.items() if leaf != leaves[n, executor]}
        wrong = {
            (number, party)
            for (number, party), leaf in leaves.items()
            if number in disputed and leaf != make_leaf(job.input, job.items, number)
        }
        if not {(number, executor) for number in fact.wrong} <= wrong:
            raise Breach(UNFINED, "a right result is called wrong")
        liars = {party for _, party in wrong}
        if not fact.wrong:
            self._require_checks(job, set(checks.runs), "a result passes")
        most = min(job.items, job.items // 16 + 4)
        for party in liars:
            runs = min(most, max(1, checks.runs[party]))
            earned = -(-min(job.fee, job.round.price) * runs // job.items)
            fine = -(-64 * job.round.price // job.items)
            checks.fines[party] = fine if party == executor else 2 * earned
        due = Counter(
            {
                party: -(-job.fee * min(runs, most) // job.items)
                for party, runs in checks.runs.items()
                if party not in liars
            }
        )
        if Counter({move.target: move.amount for move in fact.moves}) != +due:
            raise Breach("W4 checks pay", "verifiers are not paid for their runs")
