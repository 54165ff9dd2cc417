"""Checks a simulated network's membership history from its log, without trusting its state.

Nobody may become a member without a quorum's consent. A lost key may be replaced (a succession)
only by its owner's new key (its heir), after a week in which the old key could veto. Some networks
have a greedy owner, who tries to take over the committee with many machines.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Literal

import msgspec

from crdt.facts import AccountSucceeded, EpochBegan, Fact
from crdt.facts.members import SuccessionBegan, SuccessionCancelled
from crdt.facts.seats import SeatConsented, SeatsVoted
from devnet.sim.groups.accidents import Accidents
from devnet.sim.groups.plan import HOURS, PlannedMachine
from protocols.ledger.books import Books
from protocols.pbft.committee import Committee, compute_quorum

_VETO_HOURS = 7 * 24


class GroupVerdict(msgspec.Struct, frozen=True):
    """The result of one simulated network. `ordering_hours` counts the hours with a quorum;
    `founder_hours` those in which a committee of the founder alone would have had one."""

    seed: int
    has_laptop_founder: bool
    has_greedy_owner: bool
    ordering_hours: int
    founder_hours: int
    members_max: int
    replaced_keys: int
    vetoes: int
    greedy_quorum: Literal["", "handed over", "won"]
    """How the greedy owner's machines became a quorum, if they ever did. `handed over`: a
    committee's only member gave its membership to one of them. `won`: in any other way.
    """
    violations: tuple[str, ...]
    accidents: dict[str, int] = {}


class GroupReferee:
    """Checks each batch. It counts consents itself, and knows which machines have the same
    owner."""

    def __init__(
        self,
        seed: int,
        machines: Mapping[bytes, PlannedMachine],
        heirs: Mapping[bytes, PlannedMachine],
    ) -> None:
        self._seed = seed
        self._machines = machines
        self._heirs = heirs
        self._consents: dict[bytes, set[bytes]] = defaultdict(set)
        self._admitted: set[bytes] = set()
        self._votes: dict[bytes, tuple[bytes, ...]] = {}
        self._replaced_since: dict[bytes, int] = {}
        self._last_served: dict[bytes, int] = {}
        """For each machine, the last hour in which it was connected to a committee with
        a quorum.
        """
        self._successors: set[bytes] = set()
        self._violations: list[str] = []
        self._ordering_hours = self._vetoes = 0
        self._members_max = 1
        self._greedy_quorum: Literal["", "handed over", "won"] = ""

    def note_hour(self, hour: int, is_available: bool, linked: Iterable[bytes]) -> None:
        if is_available:
            self._ordering_hours += 1
            self._last_served |= dict.fromkeys(linked, hour)

    def note_batch(self, hour: int, committee: Committee, facts: Iterable[Fact]) -> None:
        """Check the facts (log records) of a batch that `committee` has ordered."""
        for fact in facts:
            match fact:
                case SeatConsented(consents=True):
                    self._consents[fact.applicant].add(fact.account)
                    self._admit(committee.members)
                case SeatsVoted():
                    self._votes[fact.account] = fact.joining
                case SuccessionBegan():
                    self._replaced_since[fact.account] = hour
                case SuccessionCancelled():
                    self._vetoes += fact.vetoed
                case AccountSucceeded() if fact.successor not in self._successors:
                    self._check_succession(hour, fact)
                case EpochBegan():
                    self._check_epoch(committee, fact)

    def judge(self, books: Books, accidents: Accidents) -> GroupVerdict:
        founder = next(iter(self._machines.values()))
        if not books.stake.is_conserved():
            self._violations.append("the credits do not add up")
        return GroupVerdict(
            seed=self._seed,
            has_laptop_founder=founder.is_laptop,
            has_greedy_owner=any(each.is_greedy for each in self._machines.values()),
            ordering_hours=self._ordering_hours,
            founder_hours=sum(founder.is_on[:HOURS]),
            members_max=self._members_max,
            replaced_keys=len(self._successors),
            vetoes=self._vetoes,
            greedy_quorum=self._greedy_quorum,
            violations=(*self._violations, *accidents.violations),
            accidents=dict(accidents.counts),
        )

    def _admit(self, members: tuple[bytes, ...]) -> None:
        for applicant, consenting in self._consents.items():
            if len(consenting.intersection(members)) >= compute_quorum(len(members)):
                self._admitted.add(applicant)

    def _check_succession(self, hour: int, fact: AccountSucceeded) -> None:
        self._successors.add(fact.successor)
        since = self._replaced_since.get(fact.account, hour)
        if hour - since < _VETO_HOURS:
            self._violations.append("a key was replaced before its week was over")
        if self._last_served.get(fact.account, -1) > since:
            self._violations.append("a running owner lost its credits")
        heir = self._heirs.get(fact.account)
        if heir is None or heir.key != fact.successor:
            self._violations.append("credits went to another owner")

    def _check_epoch(self, former: Committee, began: EpochBegan) -> None:
        for key in set(began.joined) - self._successors:
            votes = sum(key in self._votes.get(member, ()) for member in former.members)
            if key not in self._admitted or votes < former.q:
                self._violations.append("a seat was given without a quorum's consent")
            if self._machines[key].is_laptop:
                self._violations.append("a laptop got a seat by itself")
        if former.n < len(began.members) < 4:
            self._violations.append("the committee grew to two or three members")
        greedy = sum(self._machines[key].is_greedy for key in began.members)
        if greedy >= compute_quorum(len(began.members)) and not self._greedy_quorum:
            self._greedy_quorum = "handed over" if former.n == len(began.members) == 1 else "won"
        self._admitted.update(former.members)  # a removed member needs no new consent to return
        self._admit(began.members)
        self._votes, self._members_max = {}, max(self._members_max, len(began.members))
