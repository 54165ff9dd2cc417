"""Prefers bidders that hold a task's largest file, from version 5 of the rules on.

A holder is a seller that was awarded a task of the same buyer with the same file. Other buyers'
tasks do not count: a seller could award those to itself.
"""

from collections.abc import Callable

from protocols.auction.commit_reveal import compute_draw
from protocols.ledger.books import Books
from protocols.ledger.sellers import IndexedSeller
from protocols.ledger.task_model import Task

LARGE_FILE_BYTES = 1 << 20
"""Files smaller than this are ignored: fetching one takes less time than an auction."""
HELD_FILES_MAX = 128
HOLDERS_MAX = 16
HOLDER_SEATS = 2


def _make_file_key(task: Task) -> bytes | None:
    """The key in `Books.holders`: buyer plus root of the task's largest file, if that is large."""
    if not task.terms.files:
        return None
    size, root = max((file.size, file.root) for file in task.terms.files)
    return task.requester + root if size >= LARGE_FILE_BYTES else None


def list_holders(books: Books, task: Task) -> tuple[bytes, ...]:
    file_key = _make_file_key(task)
    return () if file_key is None else books.holders.get(file_key, ())


def note_holder(books: Books, task: Task, key: bytes) -> None:
    """Record an awarded seller as a holder. Beyond the limits, the oldest records are dropped."""
    if (file_key := _make_file_key(task)) is None:
        return
    others = (holder for holder in books.holders.pop(file_key, ()) if holder != key)
    books.holders[file_key] = (*others, key)[-HOLDERS_MAX:]
    if len(books.holders) > HELD_FILES_MAX:
        del books.holders[next(iter(books.holders))]


def forget_holder(books: Books, task: Task, key: bytes) -> None:
    """Remove a seller that failed the task from the holders: it may not have the file."""
    file_key = _make_file_key(task)
    if file_key is not None and file_key in books.holders:
        books.holders[file_key] = tuple(
            holder for holder in books.holders[file_key] if holder != key
        )


def seat_holders(
    holders: tuple[bytes, ...],
    drawn: list[IndexedSeller],
    find_invitable: Callable[[bytes], IndexedSeller | None],
    seed: bytes,
) -> list[IndexedSeller]:
    """Return the `drawn` bidders, with some replaced by holders of the file until `HOLDER_SEATS` of
    them are holders.

    The order depends on seed and key alone, and the draw by bond is made before. So nobody can
    displace another bidder by changing a bond, or by being busy.
    """

    def rank(key: bytes) -> bytes:
        return compute_draw(seed, b"holders", key)

    seated = [bidder for bidder in drawn if bidder.key in holders]
    others = sorted(
        (bidder for bidder in drawn if bidder.key not in holders),
        key=lambda bidder: rank(bidder.key),
    )
    for key in sorted(set(holders).difference(bidder.key for bidder in seated), key=rank):
        if len(seated) >= HOLDER_SEATS:
            break
        if (seller := find_invitable(key)) is not None:
            seated.append(seller)
    return [*seated, *others][: len(drawn)]
