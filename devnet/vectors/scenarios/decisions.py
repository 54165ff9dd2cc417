"""Scenarios (stories) for the test vectors: polls, parameter changes by vote, and allowances.

Each plays operations in a `VectorVillage` (a small committee), and its docstring is published as
the description of a test trace. An allowance is a recurring payment.

"Version 6" means that version of the ledger's rules. A ballot is a signed vote, which any account
may carry (submit) to the committee. In a poll by bond, votes are weighted by the voters' bonds.
"""

from collections.abc import Callable

from msgspec.structs import replace

from crdt.facts.amendments import AllowanceTerms, Amendment, NewValue
from crdt.facts.polls import PollTerms
from devnet.vectors.scenarios.stories import RIGHT
from devnet.vectors.scenarios.successors import successor
from devnet.vectors.scenarios.village import VectorVillage
from protocols.ledger.operations.amendments import ConsentAmendment, SetAllowance
from protocols.ledger.operations.polls import (
    CarryBallots,
    NameDelegate,
    NameVoters,
    OpenPoll,
    WithdrawPoll,
)
from protocols.ledger.polls.model import sign_ballot

_DAY_MS = 86_400_000


def polls() -> VectorVillage:
    """Version 6: four voters are named in two operations. One ballot is carried twice, one is
    altered, and one voter follows its delegate. A poll by bond ends once all have voted."""
    village = VectorVillage(semantics=6)
    books = village.chain.state.books
    names = ("alice", "bob", "m1", "m2")
    keys = tuple(sorted(village.keys[name].public for name in names))
    terms = PollTerms("Raise the fee?", ("yes", "no"), 600_000, 500_000, len(keys))
    village.act(("alice", OpenPoll(terms, _DAY_MS, keys[:2])))
    (poll,) = books.polls
    village.act(
        ("alice", NameVoters(poll, keys[2:])), ("m2", NameDelegate(village.keys["bob"].public))
    )
    one, two, three = (
        sign_ballot(village.keys[name], village.committee, poll, choice)
        for name, choice in (("alice", 1), ("bob", 0), ("m1", 0))
    )
    village.act(("m3", CarryBallots(poll, (one,))), ("m4", CarryBallots(poll, (one,))))
    village.act(("m4", CarryBallots(poll, (one, two, replace(three, choice=1)))))
    village.act(wait_ms=_DAY_MS)
    village.act(("bob", OpenPoll(replace(terms, voters=0), _DAY_MS, ())))
    (poll,) = books.polls
    ballots = (sign_ballot(village.keys[x], village.committee, poll, 1) for x in village.members)
    village.act(("bob", CarryBallots(poll, tuple(ballots))), ("m2", NameDelegate(None)))
    return village


def withdrawn_poll() -> VectorVillage:
    """Version 7: only its opener withdraws a poll, and gets the deposit back. A second poll has a
    ballot, and runs on."""
    village = VectorVillage(semantics=7)
    books = village.chain.state.books
    terms = PollTerms("Raise the fee?", ("yes", "no"), 0, 0, 0)
    village.act(("alice", OpenPoll(terms, _DAY_MS, ())))
    (poll,) = books.polls
    village.act(("bob", WithdrawPoll(poll)), ("alice", WithdrawPoll(poll)))
    village.act(("alice", OpenPoll(terms, _DAY_MS, ())))
    (poll,) = books.polls
    ballot = sign_ballot(village.keys["m1"], village.committee, poll, 1)
    village.act(("m1", CarryBallots(poll, (ballot,))), ("alice", WithdrawPoll(poll)))
    return village


def amendments() -> VectorVillage:
    """Version 6: three members raise the bonus and the fees while a task is open, which keeps its
    rates. They also grant an allowance, for which the treasury saves. A fine cannot be changed."""
    village = VectorVillage(semantics=6)
    village.offer()
    village.open_task()
    values = {"bonus_ppm": 200_000, "operation_fee": 20, "verifier_fee_ppm": 500_000}
    granted = AllowanceTerms(village.keys["bob"].public, 30, _DAY_MS, 0, 1_000_000)
    wanted = Amendment(tuple(NewValue(*pair) for pair in values.items()), (granted,))
    for name in village.members:
        village.act((name, ConsentAmendment(wanted, True)))
    village.play(dict.fromkeys(village.members, RIGHT))
    village.act(("m1", ConsentAmendment(Amendment((NewValue("timeout_slash_ppm", 1),), ()), True)))
    village.act(wait_ms=_DAY_MS)
    return village


def allowances() -> VectorVillage:
    """Version 6: each day an account passes on a fifth of its credits above a threshold. Days
    without a batch are not made up. Then it ends that."""
    village = VectorVillage(semantics=6)
    terms = AllowanceTerms(village.keys["bob"].public, 1_800, _DAY_MS, 90_000, 200_000)
    village.act(("alice", SetAllowance(terms)))
    village.act(wait_ms=3 * _DAY_MS)
    village.act(("alice", SetAllowance(replace(terms, amount=0))))
    village.act(wait_ms=_DAY_MS)
    return village


DECISION_STORIES: dict[str, Callable[[], VectorVillage]] = {
    "polls": polls,
    "amendments": amendments,
    "allowances": allowances,
    "withdrawn-poll": withdrawn_poll,
    "successor": successor,
}
