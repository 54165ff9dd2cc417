"""Says where a single command runs, at which price, and why there."""

from econode.exec.job import OpenJob
from econode.exec.place.auction import Ranking
from econode.exec.place.candidates import Candidate
from econode.exec.run.orders import borrows_cores, count_cores_to_buy
from econode.machine.machine_size import count_cores
from econode.schemas.commands import CommandBid
from econode.text.quantities import format_count
from econode.text.wording import Text, flag, join

_CLEARLY_BIGGER = 2


def announce_award(job: OpenJob, ranking: Ranking, winner: Candidate, starts_later: bool) -> None:
    options = job.options
    bid, name = winner.bid, winner.seller.name
    cores = count_cores_to_buy(options, bid)
    where = f"will run at {name}, which is busy," if bid.wait_s else f"runs at {name}"
    where = f"will run at {name}" if starts_later else where
    terms = _describe_terms(bid, cores, borrows_cores(options), starts_later)
    parts = [f"job {job.short_id} {where} " + terms, ranking.explain_win(bid)]
    is_intended = options.on is not None or winner.terms.gpus
    if not is_intended and (own_cores := count_cores()) >= _CLEARLY_BIGGER * bid.cores:
        parts.append(f"this machine has {own_cores} cores, and may be quicker than {name}")
    job.display.print_status(join("; ", [*parts, winner.describe_limits(options)]))
    job.note_award(ranking, bid)


def _describe_terms(bid: CommandBid, cores: int, borrows: bool, starts_later: bool = False) -> Text:
    rate = bid.rate
    size: Text = format_count(cores, "core")
    price = f"{3_600 * rate * cores:,.0f} credits an hour"
    if borrows and cores > 1:
        size = _describe_borrowing(bid, starts_later)
        price = f"{3_600 * rate:,.0f} credits an hour for each busy one"
    return "on " + size + f", for {price if rate else 'free'}"


def _describe_borrowing(bid: CommandBid, starts_later: bool) -> Text:
    """A command starts on the cores that other work leaves, whether that gave a number or not."""
    if starts_later or bid.wait_s or not bid.free_cores:
        return f"those of its {bid.cores} cores that are then free"
    size = "1 core" if bid.free_cores == 1 else f"up to {bid.free_cores} cores"
    if bid.free_cores < bid.cores:
        waiting = flag("--cores", bid.cores) + " waits for all"
        return f"{size} (other work is using the rest; " + waiting + ")"
    return size
