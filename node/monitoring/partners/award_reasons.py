"""Says why a seller has won a command or a call."""

from collections.abc import Sequence

from econode.exec.place import award
from econode.exec.place.auction import assess_bid
from econode.schemas.commands import CommandBid, CommandBids
from econode.text.peer_names import format_peer_name
from protocols.calls.routing import FIRST_BYTE_US_FLOOR, CallExperience

ONLY_BIDDER = "it is the only bidder"
SWEEP = "a sweep's inputs are spread over the sellers that can run them"
EXECUTOR = "an Executor spreads its calls over the sellers with free cores"
MOVED = "the job was still waiting at another seller, and could start here"
FAMILIAR = "it has answered this conversation before"
_CHECKS = "it checks the result of another seller"
_PASSED_OVER = "the better bidders could not take it then"


def explain_command(winner: CommandBid, found: CommandBids, notes: Sequence[str]) -> str:
    """`econode exec` knows more than the node, such as who has the project's files. So the reason
    in its job's `notes` goes first."""
    opening = f"winning bid of {format_peer_name(winner.peer, winner.name)}: "
    for note in notes:
        if note.startswith(opening) and (reason := note.partition("; ")[2]):
            return reason
    if any(note.startswith("winning bid of ") for note in notes):
        return _CHECKS
    rivals = [assess_bid(x, None) for x in found.bids if x is not winner and not x.obstacle]
    if not rivals:
        return "you chose it" if found.on else ONLY_BIDDER
    demand = award.CommandDemand(found.core_s, found.busy_cores)
    offer = assess_bid(winner, None)
    rival = min(rivals, key=lambda other: award.compute_score(other, demand))
    if award.compute_score(rival, demand) < award.compute_score(offer, demand):
        return _PASSED_OVER
    return award.explain_win(offer, rival, demand)


def explain_call(
    winner: CallExperience, priced: Sequence[tuple[CallExperience, int]], now_ms: int
) -> str:
    """The winner's greatest advantage over the best other seller."""
    rivals = [pair for pair in priced if pair[0] is not winner]
    if not rivals:
        return ONLY_BIDDER
    price = next(price for record, price in priced if record is winner)
    rival, rival_price = min(rivals, key=lambda pair: pair[0].rank(pair[1], now_ms))

    def estimate_wait(record: CallExperience) -> float:
        return record.estimate_finish_ppm(now_ms) * (1 + record.under_way / max(1, record.slots))

    advantages = {
        "it is cheaper": (rival_price + 1) / (price + 1),
        "it has a better record": rival.weigh(0, now_ms) / winner.weigh(0, now_ms),
        "it is less busy": estimate_wait(rival) / estimate_wait(winner),
    }
    if winner.first_byte_us and rival.first_byte_us:
        rival_us, own_us = (FIRST_BYTE_US_FLOOR + (x.first_byte_us or 0) for x in (rival, winner))
        advantages["it has answered faster"] = rival_us / own_us
    reason = max(advantages, key=advantages.__getitem__)
    if advantages[reason] > 1:
        return reason
    return "the bids are equal" if min(advantages.values()) == 1 else _PASSED_OVER
