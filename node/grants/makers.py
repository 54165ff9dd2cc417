"""Lets an API access token change only the tasks and auctions that it began.

The owner's token may change all. The holds (a token's reservations of credits) record who began
each: a hold is on disk before its operation is sent, and stays until its subject has ended.
An agent may not even read a task that its token did not begin.
"""

from contextlib import suppress

from identity.errors import InvalidBytes
from node.grants.book import GrantBook
from node.grants.purse import ASKER, get_agent
from node.grants.records import Kind
from node.grants.settler import NOTES_MAX
from node.grants.words import explain_foreign, explain_unreached
from node.ledger import funding_notes
from node.place import Place
from node.problem import Problem


def check_maker(maker: int | None, subject: str) -> None:
    """Raise Problem if the request comes with a token other than the one with the id `maker`."""
    if (asker := ASKER.get()) is not None and asker.grant.id != maker:
        raise explain_foreign(asker.grant, subject)


async def check_tasks(place: Place, tasks: list[bytes]) -> None:
    """Raise Problem if the request's token did not submit all of these open tasks."""
    if (asker := ASKER.get()) is None:
        return
    makers = _list_makers(asker.book, place, "task", set(tasks))
    if any(task not in makers for task in tasks):
        makers |= await _list_funders(asker.book, place)
    for task in tasks:
        check_maker(makers.get(task), f"task {task.hex()[:16]}")


async def is_foreign_task(place: Place, task: bytes) -> bool:
    """Whether `check_tasks` refuses this open task."""
    try:
        await check_tasks(place, [task])
    except Problem:
        return True
    return False


async def check_agent_reaches(place: Place, task: bytes) -> None:
    """Raise Problem if the request is an agent's, and its token did not submit the task."""
    if (agent := get_agent()) is None:
        return
    maker = await agent.book.find_maker(task)
    if maker is None:  # its hold is not on disk, or comes from an earlier release
        maker = _list_makers(agent.book, place, "task", {task}).get(task)
    if maker != agent.grant.id:
        raise explain_unreached("task", task.hex()[:16])


def check_auction(place: Place, auction: bytes, *, is_opener: bool) -> None:
    """Raise Problem unless the request's token may act on the auction.

    With `is_opener`, the token must have opened the auction. Otherwise it acts as a bidder, and is
    refused only if another token made the bid. A bid that no token made is open to all tokens: it
    may be the node's automatic one (`[[sell]]`, `[[want]]`), which the owner's programs complete.
    """
    if (asker := ASKER.get()) is None:
        return
    maker = _list_makers(asker.book, place, "auction", {auction}).get(auction)
    if is_opener or maker is not None:
        check_maker(maker, f"{'' if is_opener else 'the bid in '}auction {auction.hex()[:16]}")


def _list_makers(
    book: GrantBook, place: Place, kind: Kind, subjects: set[bytes]
) -> dict[bytes, int]:
    """For each of these subjects, the id of the token that made its newest hold."""
    holds = (hold for group in book.holds.values() for hold in group if hold.subject in subjects)
    fitting = (hold for hold in holds if (hold.committee, hold.kind) == (place.id, kind))
    ordered = sorted(fitting, key=lambda hold: hold.nonce)
    return {hold.subject: hold.grant for hold in ordered}


async def _list_funders(book: GrantBook, place: Place) -> dict[bytes, int]:
    """The id of the requesting token for each task that was paid with another committee's
    credits.
    """
    funders: dict[bytes, int] = {}
    for data in await place.node.ledger.read_fundings(only_open=True, count_max=NOTES_MAX):
        with suppress(InvalidBytes):  # a damaged note is reported at the start
            note = funding_notes.decode(data)
            for hold in book.holds.get(note.id, ()):
                funders |= dict.fromkeys(note.opened, hold.grant)
    return funders
