"""Makes the operations for an `EconomyState` that is driven without consensus.

`EconomyState` executes a committee's operations. Simulators that need no signatures or network use
this module to build its batches, and to play honest sellers.
"""

from collections import Counter
from collections.abc import Callable, Iterable

from msgspec import UNSET, UnsetType

from protocols.auction.commit_reveal import compute_bid_commitment, compute_work_commitment
from protocols.ledger.operations import operation as op
from protocols.ledger.state import EconomyState, OrderedOperation

SALT = bytes(32)


def make_batch(
    state: EconomyState,
    said: Iterable[tuple[bytes, op.AnyBody]],
    digest: Callable[[bytes, op.Operation], bytes],
) -> list[OrderedOperation]:
    """Make a batch from (signer, body) pairs, giving each body its signer's next nonce.

    `digest` computes an operation's digest. Callers supply it because the results of their seeded
    runs depend on it.
    """
    ahead = Counter[bytes]()
    batch = []
    for key, body in said:
        operation = op.Operation(state.next_nonce(key) + ahead[key], body)
        ahead[key] += 1
        batch.append(OrderedOperation(digest(key, operation), key, operation))
    return batch


def answer_duties(
    state: EconomyState,
    key: bytes,
    price: int,
    output: bytes,
    slots: int | UnsetType = UNSET,
    read_run_us: Callable[[], int | UnsetType] = lambda: UNSET,
    has_run: Callable[[bytes, bytes], bool] = lambda key, task: True,
) -> list[op.AnyBody]:
    """Make the operations that the honest seller `key` owes now, at most one of each kind.

    The seller bids `price` and reports the result `output`; it first commits to each by a hash, and
    later reveals it. It commits to a result only if `has_run` says that the run has ended, and then
    calls `read_run_us` for the run's duration.
    """
    who = (state.committee.network, state.committee.id)
    bids = []
    opens = []
    works = []
    shows = []
    for duty in state.duties(key):
        at = (duty.task, duty.round)
        if duty.kind == "bid":
            seal = compute_bid_commitment(*who, *at, key, price, SALT)
            bids.append(op.BidCommitment(*at, seal, slots))
        elif duty.kind == "reveal_bid":
            opens.append(op.BidOpening(*at, price, SALT))
        elif duty.kind == "work" and has_run(key, duty.task):
            seal = compute_work_commitment(*who, *at, key, output, 10, SALT)
            works.append(op.WorkCommitment(*at, seal, None, read_run_us()))
        elif duty.kind == "reveal_work":
            shows.append(op.WorkOpening(*at, output, 10, SALT))
    return [
        *([op.CommitBids(tuple(bids[: op.ITEMS_MAX]))] if bids else ()),
        *([op.RevealBids(tuple(opens[: op.ITEMS_MAX]))] if opens else ()),
        *([op.CommitWork(tuple(works[: op.ITEMS_MAX]))] if works else ()),
        *([op.RevealWork(tuple(shows[: op.ITEMS_MAX]))] if shows else ()),
    ]
