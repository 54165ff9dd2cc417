"""Simulates polls and allowances (regular grants of credits), and cheats on them.

Voters publish signed ballots, and members take turns as the representative (`carrier`) that submits
them to the committee. A voter whose ballot was left out submits it itself. The nodes' real planning
code does the submitting, and the real rules count. The result is compared with a separate count of
the ballots that were cast.
"""

import hashlib
import random
from collections import Counter

import msgspec

from crdt.facts import Fact, TaskEnded, TaskTerms
from crdt.facts.amendments import AllowanceTerms
from crdt.facts.polls import PollEnded, PollTerms
from devnet.sim.market.crowd import HonestMarket
from identity.keys import PrivateKey
from protocols.extras import ballots
from protocols.ledger.operations.amendments import SetAllowance
from protocols.ledger.operations.operation import AnyBody, JoinCommittee, Transfer
from protocols.ledger.operations.polls import NAMED_MAX, Ballot, CarryBallots, NameVoters, OpenPoll
from protocols.ledger.polls.model import sign_ballot

CHEATS = ("silent", "omits", "alters", "replays")
"""The ways in which a third of the representatives cheat in their turns."""
_DAY_MS = 86_400_000
_MEMBERS = 6


class PollVerdict(msgspec.Struct, frozen=True):
    """The result of one poll. `operations` counts those of honest parties, including the one that
    opened the poll. `cheats_gain` is in credits."""

    cheat: str
    counted: int
    is_right: bool
    operations: int
    cheats_gain: int


class _Election:
    """A poll that lasts one day. Its voters cast their ballots at random times."""

    def __init__(self, seed: int, voters: int, cheat: str) -> None:
        self.crowd = HonestMarket(seed=seed)
        self.cheat = cheat
        rng = random.Random(seed)
        crowd = self.crowd
        state = self.crowd.state
        for key in crowd.hire([(10_000, 1)] * (_MEMBERS - len(crowd.members))):
            crowd.run([(key, JoinCommittee(0, state.committee.semantics))])
        self.cheats = rng.sample(state.committee.members, _MEMBERS // 3)
        secrets = [PrivateKey(hashlib.sha256(b"voter %d" % n).digest()) for n in range(voters)]
        keys = tuple(sorted(each.public for each in secrets))
        crowd.run([(crowd.buyer, Transfer(key, 1)) for key in keys])
        self.operations = 0
        self.published = dict[bytes, bytes]()
        terms = PollTerms("Which?", ("a", "b", "c"), 0, 0, voters)
        self.order(crowd.buyer, OpenPoll(terms, _DAY_MS, keys[:NAMED_MAX]))
        (self.poll,) = state.books.polls.values()
        for start in range(NAMED_MAX, voters, NAMED_MAX):
            self.order(crowd.buyer, NameVoters(self.poll.id, keys[start:][:NAMED_MAX]))
        last_ms = self.poll.ends_ms - ballots.CLOSING_MS
        self.cast = [
            (
                rng.randint(state.time_ms, last_ms),
                sign_ballot(x, state.committee, self.poll.id, rng.randrange(3)),
            )
            for x in secrets
        ]
        self._secrets = {each.public: each for each in secrets}

    def order(self, signer: bytes, body: AnyBody) -> None:
        self.operations += signer not in self.cheats
        self.crowd.run([(signer, body)])

    def run(self) -> None:
        state = self.crowd.state
        times = (self.poll.opened_ms, self.poll.ends_ms)
        turn = None
        coming = sorted(self.cast, key=lambda each: -each[0])
        own = [
            (ballots.choose_self_submit_ms(*times, len(coming), at_ms), x) for at_ms, x in coming
        ]
        while poll := state.books.polls.get(self.poll.id):
            while coming and coming[-1][0] <= state.time_ms:
                ballot = coming.pop()[1]
                self.published[ballot.voter] = ballots.encode_ballot(ballot)
            former = turn
            turn = ballots.find_turn(poll, state.time_ms)
            if turn is not None and turn != former:
                carrier = ballots.choose_carrier(state.committee, poll.id, turn)
                for body in ballots.batch_uncounted_ballots(
                    state.books, poll, lambda x: self.published.get(x, b"")
                ):
                    carried = body.ballots if body else ()
                    if carried := self._spoil(carried) if carrier in self.cheats else carried:
                        self.order(carrier, CarryBallots(poll.id, carried))
            waiting = set(state.books.polls.get(poll.id, poll).list_waiting())
            while own and own[-1][0] <= state.time_ms and poll.id in state.books.polls:
                if (ballot := own.pop()[1]).voter in waiting:
                    self.order(ballot.voter, CarryBallots(poll.id, (ballot,)))
            left_ms = poll.ends_ms - ballots.CLOSING_MS - state.time_ms
            self.crowd.run([], wait_ms=min(600_000, max(1_000, left_ms)))

    def _spoil(self, carried: tuple[Ballot, ...]) -> tuple[Ballot, ...]:
        """The ballots that a cheating representative submits in place of `carried`, to favour the
        first option.
        """
        match self.cheat:
            case "omits":
                return tuple(each for each in carried if not each.choice)
            case "alters":
                return tuple(msgspec.structs.replace(each, choice=0) for each in carried)
            case "replays":  # what the voters signed in another poll
                committee = self.crowd.state.committee
                return tuple(
                    sign_ballot(self._secrets[x.voter], committee, bytes(32), 0) for x in carried
                )
        return ()


def run_poll(seed: int, voters: int, cheat: str) -> PollVerdict:
    election = _Election(seed, voters, cheat)
    facts = list[Fact]()
    stake = election.crowd.state.stake
    election.crowd.on_facts = facts.extend
    before = sum(stake.get(key, "free") for key in election.cheats)
    election.run()
    (ended,) = (fact for fact in facts if isinstance(fact, PollEnded))
    wanted = Counter(ballot.choice for _, ballot in election.cast)
    is_right = ended.tally == tuple(wanted[n] for n in range(3)) and stake.is_conserved()
    gain = sum(stake.get(key, "free") for key in election.cheats) - before
    return PollVerdict(cheat, ended.ballots, is_right, election.operations, gain)


def run_pure_buyer(*, has_allowance: bool) -> int:
    """Simulate a buyer that sells nothing and wants 100 tasks a day for 14 days; return how many it
    gets.

    With `has_allowance`, each day every seller gives the buyer a fifth of its credits above a
    threshold, which is 1,000 below its starting balance.
    """
    crowd = HonestMarket()
    facts = list[Fact]()
    stake = crowd.state.stake
    buyer = crowd.buyer
    terms = TaskTerms(check_fee=11)
    crowd.prices = dict.fromkeys(crowd.members, 10)
    crowd.on_facts = facts.extend
    # Enough for 400 tasks (price, check fee and operation fee), and the last one's escrow.
    own = 400 * (10 + 11 + 1) + 50
    crowd.run([(buyer, Transfer(crowd.members[0], stake.get(buyer, "free") - own))])
    for seller in crowd.members if has_allowance else ():
        passed = AllowanceTerms(buyer, own, _DAY_MS, stake.get(seller, "free") - 1_000, 200_000)
        crowd.run([(seller, SetAllowance(passed))])
    for _ in range(14 * 100):
        if stake.get(buyer, "free") > 60:
            crowd.open(1, 15, terms)
            crowd.finish()
        crowd.run([], wait_ms=_DAY_MS // 100)
    return sum(isinstance(fact, TaskEnded) and fact.outcome == "settled" for fact in facts)
