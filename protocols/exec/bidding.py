"""A seller's bid for a command: a rate that follows its load, and the time until a start."""

from statistics import fmean

from protocols.calls.messages import RunBid
from protocols.sharing.queue import FairQueue, ResourceClaim

_FULL_PRICE_LOAD = 2.0
"""The rate reaches its ceiling when as many cores are waited for as the machine has."""
_UNKNOWN_LENGTH_SECONDS = 60.0


def compute_load(queue: FairQueue) -> float:
    """The cores that are used or waited for, as a multiple of the machine's."""
    _, cores, _ = queue.capacity
    _, unclaimed, _ = queue.count_unclaimed()
    return (cores - unclaimed + _count_borrowed(queue)) / max(1, cores)


def compute_rate(floor: int, ceiling: int, load: float) -> int:
    return floor + round((ceiling - floor) * min(1.0, load / _FULL_PRICE_LOAD))


def make_bid(queue: FairQueue, buyer: bytes, rate: int, now: float) -> RunBid:
    """Nobody knows how long a run takes, so the waits assume the lengths of recent ones."""
    _, cores, _ = queue.capacity
    _, free_cores, _ = queue.count_free()
    usual_s = fmean(queue.lengths or [_UNKNOWN_LENGTH_SECONDS])
    turn_s = usual_s * queue.count_cores_ahead(buyer) / max(1, cores)
    running = [claim for claim in queue.started if claim.has_cores]
    endings = sorted((_estimate_rest_s(queue, claim, now), claim.cores) for claim in running)
    waits = [(max(0, free_cores), 0)]
    wait_s = 0.0
    ends_per_s = sum(1 / rest_s for rest_s, _ in endings)
    for rest_s, freed_cores in endings:
        wait_s += 1 / ends_per_s  # the mean time until any of the remaining runs ends
        ends_per_s -= 1 / rest_s
        free_cores += freed_cores
        last_cores, _ = waits[-1]
        if free_cores >= min(cores, max(1, 2 * last_cores)):
            waits.append((free_cores, max(1, round(wait_s))))
    idle_cores = max(0, waits[0][0] - _count_borrowed(queue))
    return RunBid(rate, idle_cores, tuple(waits), round(turn_s))


def _count_borrowed(queue: FairQueue) -> int:
    running = (claim for claim in queue.started if claim.has_cores)
    return round(sum(max(0.0, (claim.used_cores or 0) - claim.cores) for claim in running))


def _estimate_rest_s(queue: FairQueue, claim: ResourceClaim, now: float) -> float:
    age_s = now - claim.started_at
    rests = [length_s - age_s for length_s in queue.lengths if length_s > age_s]
    return fmean([*rests, max(age_s, _UNKNOWN_LENGTH_SECONDS)])


def find_wait_s(bid: RunBid, cores: int, is_urgent: bool) -> int:
    """The wait that a bid states for so many cores."""
    _, longest_s = bid.waits[-1]
    wait_s = next((wait_s for free, wait_s in bid.waits if free >= cores), longest_s)
    return wait_s + bid.turn_s if wait_s and not is_urgent else wait_s
