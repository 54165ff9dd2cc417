"""The buyer's rule for awarding work: one score of cost, expected finish and reputation.

The score is a product, so it needs no exchange rate between credits and seconds. A seller that
costs four times as much must finish in half the time.
"""

import math
from collections import defaultdict
from collections.abc import Iterable
from typing import NamedTuple

LATE_FACTOR, LATE_SECONDS = 10, 600.0
"""A start is late after LATE_FACTOR times the wait that was bid, and LATE_SECONDS more."""
_IMPATIENCE_SECONDS = 60.0
"""Added to each finish, so that a few seconds cannot outweigh a price."""
_LEAST_RATE = 0.01
"""Added to each rate, in credits a second. Otherwise a free machine would win with any queue."""
_UNKNOWN_MARKUP = 0.25
_LOSS_EXPONENT = 10.0
"""A seller that loses every third run must be about thirty times as attractive otherwise."""
_UNCONFIRMED_LOSS = 0.01
"""One buyer's report adds less than this. A checked command ignores so much: a lie cannot harm it,
and only checks can confirm the report."""
_URGENT_WAIT_WEIGHT = 8
_MOVE_GAIN = 1.5
_SPEED_SECONDS_MIN = 10.0
_SPEED_RATIO_MAX = 4.0


class CommandDemand(NamedTuple):
    """The work to place: its core-seconds at speed 1, and the most cores that it keeps busy."""

    core_s: float = 3_600.0
    cores: float = 4.0
    is_urgent: bool = False
    is_checked: bool = False


class AssessedBid(NamedTuple):
    """A seller's bid, with what the buyer knows of that seller.

    `rate` is in credits for a second on one core, and `cores` are those that the work would get.
    `reputation` is its score, and `loss` its share of lost, late or wrong runs; both from 0 to 1.
    """

    rate: float
    wait_s: float = 0.0
    cores: float = 1.0
    speed: float = 1.0
    upload_s: float = 0.0
    reputation: float = 0.0
    loss: float = 0.0


_REASONS = {
    "it is cheaper": ("rate",),
    "it can start sooner": ("wait_s",),
    "it has more idle cores": ("cores",),
    "it has been faster": ("speed",),
    "it has your files": ("upload_s",),
    "it has a better record": ("reputation", "loss"),
}


def compute_score(bid: AssessedBid, demand: CommandDemand) -> float:
    """Lower is better."""
    run_s = demand.core_s / (bid.speed * max(1.0, min(bid.cores, demand.cores)))
    wait_s = bid.wait_s * (_URGENT_WAIT_WEIGHT if demand.is_urgent else 1)
    finish_s = _IMPATIENCE_SECONDS + bid.upload_s + wait_s + run_s
    markup = 1 + _UNKNOWN_MARKUP * (1 - bid.reputation)
    cost = markup * (bid.rate + _LEAST_RATE) / bid.speed
    loss = max(0.0, bid.loss - _UNCONFIRMED_LOSS) if demand.is_checked else bid.loss
    return finish_s * math.sqrt(cost) * math.exp(_LOSS_EXPONENT * loss)


def explain_win(winner: AssessedBid, rival: AssessedBid, demand: CommandDemand) -> str:
    """The advantage without which the winner's score would suffer most."""

    def score_without(reason: str) -> float:
        fields = {name: getattr(rival, name) for name in _REASONS[reason]}
        return compute_score(winner._replace(**fields), demand)

    reason = max(_REASONS, key=score_without)
    return reason if score_without(reason) > compute_score(winner, demand) else "the bids are equal"


def is_worth_moving(current: AssessedBid, other: AssessedBid, demand: CommandDemand) -> bool:
    """Whether a waiting command should give up its place in line for another seller."""
    is_better = _MOVE_GAIN * compute_score(other, demand) < compute_score(current, demand)
    return is_better and other.wait_s == 0


def is_late(bid_s: float, waited_s: float) -> bool:
    return waited_s > LATE_FACTOR * bid_s + LATE_SECONDS


def learn_speeds(runs: Iterable[tuple[object, str, float]]) -> dict[str, float]:
    """Each seller's speed, about 1, from the command, seller and core-seconds of past runs.

    Only a command that has run at several sellers says anything. Its input may have changed in
    between, so few runs move the estimate little.
    """
    by_command = defaultdict[object, list[tuple[str, float]]](list)
    for command, seller, core_s in runs:
        if core_s >= _SPEED_SECONDS_MIN:
            by_command[command].append((seller, math.log(core_s)))
    compared = [each for each in by_command.values() if len({seller for seller, _ in each}) > 1]
    bound = math.log(_SPEED_RATIO_MAX)
    logs: dict[str, float] = {}
    for _ in range(3):  # estimate the commands' sizes and the sellers' speeds in turn
        samples = defaultdict[str, list[float]](list)
        for times in compared:
            size = sum(time + logs.get(seller, 0) for seller, time in times) / len(times)
            for seller, time in times:
                samples[seller].append(max(-bound, min(bound, size - time)))
        logs = {seller: sum(values) / (len(values) + 1) for seller, values in samples.items()}
    return {seller: math.exp(value) for seller, value in logs.items()}
