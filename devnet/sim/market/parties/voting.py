"""Honest behaviour in simulated votes on results.

In a vote, several sellers answer the same multiple-choice questions, and the majority decides.
Honest voters are mostly right, and buyers ask for more voters while the outcome is unclear. A party
is a simulated account, and a duty is an action that a task awaits from it.
"""

import hashlib
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from crdt.facts.votes import AnswerForm, VoteTerms
from devnet.sim.market.parties.machine import OUT_OF_TIME, Ending
from protocols.agents.findings import RunFailure
from protocols.ledger.duties import Duty
from protocols.ledger.operations.operation import AnyBody, Operation
from protocols.tasks.asking import plan_asking

if TYPE_CHECKING:
    from devnet.sim.market.parties.party import MarketParty
    from devnet.sim.market.world import MarketWorld

TERMS = VoteTerms(AnswerForm("choice", ("a", "b", "c", "d")), 12)
ERRORS_ONE_IN = 10
"""An honest seller is wrong about one in this many questions."""


def make_truth(blob: bytes) -> bytes:
    """The right answers to the questions of the input `blob`. Over half are the first option, so a
    voter that always picks it is often right.
    """
    dice = hashlib.sha256(b"market truth" + blob).digest()[: TERMS.questions]
    return bytes(max(0, number % 8 - 4) for number in dice)


def answer_honestly(party: MarketParty, duty: Duty) -> bytes:
    """The party's answers: the right ones, except for its own occasional mistakes."""
    luck = hashlib.sha256(party.key + duty.input).digest()
    options = len(TERMS.form.options)
    return bytes(
        (right + 1) % options if luck[place] % ERRORS_ONE_IN == 0 else right
        for place, right in enumerate(make_truth(duty.input))
    )


def make_agree(me: bytes) -> Callable[[bytes], bytes]:
    """A stand-in for key agreement: gives the secret that `me` shares with another account. It is a
    hash of both public keys, since no simulated party tries to find it."""
    return lambda other: hashlib.sha256(b"".join(sorted((me, other)))).digest()


def look(party: MarketParty, duty: Duty, share: int = 1) -> Ending | None:
    """Queue a voter's or judge's run, which takes a full run's time divided by `share`; return how
    it ended, or None if it has not. In plain worlds (without queues) it ends at once."""
    world = party.world
    if world.plan.is_plain or party.trader is None:
        return "done"
    run_ms = party.trader.compute_run_ms(world.errands[duty.input])
    return party.queue_run(world, duty, run_ms // share)


def find_answers(
    party: MarketParty, world: MarketWorld, duties: Sequence[Duty]
) -> dict[tuple[bytes, int], bytes | RunFailure]:
    """The party's votes that are ready, by task and round. The cost of answering is charged to the
    party only once for each task.
    """
    found: dict[tuple[bytes, int], bytes | RunFailure] = {}
    for duty in duties:
        if duty.kind != "answer" or not party.planner.is_paid_enough(duty):
            continue
        works = party.trader is not None and party.votes_after_work(duty)
        if works and party.trader and world.once(party, ("answer", duty.task)):
            party.work_spent += party.trader.compute_cost(duty.input)
        ending = look(party, duty) if works else "done"
        if ending is not None:
            is_done = ending == "done"
            found[duty.task, duty.round] = party.vote(world, duty) if is_done else OUT_OF_TIME
    return found


def plan_asking_more(
    party: MarketParty, world: MarketWorld, duties: Sequence[Duty], pending: Sequence[Operation]
) -> list[AnyBody]:
    """As a buyer, ask more sellers to vote on tasks whose outcome is still unclear."""
    if not any(duty.kind == "ask" for duty in duties):
        return []
    asking = plan_asking(world.state, party.key, make_agree(party.key), pending)
    return [] if asking is None else [asking]
