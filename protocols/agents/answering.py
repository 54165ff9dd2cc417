"""A seller's part in voted tasks, where several sellers answer and the majority counts.

Selects the capabilities that it can offer, lists the tasks to answer, and commits to answers.
"""

from collections.abc import Container

from msgspec import UNSET
from msgspec.structs import replace

from crdt.facts import OfferedCapability
from protocols.ledger.checking import WAYS
from protocols.ledger.duties import Duty
from protocols.ledger.operations.votes import SealedAnswers
from protocols.ledger.state import EconomyState
from protocols.pbft.committee import Committee
from protocols.tasks.votes.sealing import compute_vote_commitment, hide


def select_offerable(
    state: EconomyState, capabilities: tuple[OfferedCapability, ...]
) -> tuple[OfferedCapability, ...]:
    """The capabilities (types of task) that can be offered under the committee's version of the
    rules. Options that this version lacks are removed.
    """
    if not state.committee.rules.prices_by_time:
        capabilities = tuple(replace(capability, second_price=UNSET) for capability in capabilities)
    if not state.committee.rules.packs:
        capabilities = tuple(
            replace(capability, packs=UNSET, files=UNSET)
            for capability in capabilities
            # Capabilities with a tolerance, and "native-accepted", need files. The rules gained
            # files together with packs (tasks with many inputs).
            if capability.way != "tolerance" and capability.name != "native-accepted"
        )
    if state.committee.rules.voted_results:
        return capabilities
    return tuple(
        capability for capability in capabilities if not WAYS[capability.verification].is_voted
    )


def list_answering(
    state: EconomyState, me: bytes, known: Container[tuple[bytes, int]]
) -> list[Duty]:
    """The duties of seller `me` to answer voted tasks, except those whose (task, round) is in
    `known` because the seller already has its answers.
    """
    return [
        duty
        for duty in state.duties(me)
        if duty.kind == "answer" and (duty.task, duty.round) not in known
    ]


def seal_answers(
    committee: Committee, place: tuple[bytes, int], me: bytes, answers: bytes, salt: bytes
) -> SealedAnswers:
    """Encrypt `answers` and commit to them. `place` is the task and the round."""
    context = (committee.network, committee.id, *place, me)
    commitment = compute_vote_commitment(context, answers, salt)
    return SealedAnswers(*place, commitment, hide(answers, commitment, salt))
