"""Reads polls as one account sees them, from a full node's state and ledger."""

from heapq import nsmallest
from pathlib import Path

import trio
from msgspec.structs import replace

from crdt.facts import decode_fact
from crdt.facts.polls import PollEnded
from identity.keys import compute_peer_id
from node.extras.polls import schemas
from node.ledger.file import open_readonly
from node.ledger.rows import compute_id_range
from node.place import Place
from protocols.ledger.books import Books
from protocols.ledger.polls.model import NO_BALLOT, Poll, count

POLLS_LISTED_MAX = 100
"""The most open polls in one response, and also the most ended ones."""


async def read_polls(place: Place, account: bytes, prefix: str) -> list[schemas.Poll]:
    """The open and ended polls whose ids begin with the hex digits `prefix`."""
    books = place.chain.state.books
    found = dict[str, schemas.Poll]()
    matching = (each for each in books.polls.values() if each.id.hex().startswith(prefix))
    for poll in nsmallest(
        POLLS_LISTED_MAX, matching, lambda x: (x.find(account) is None, x.ends_ms)
    ):
        found[poll.id.hex()] = _describe_open(books, poll, account)
        await trio.lowlevel.checkpoint()
    await place.flush()
    ended = await trio.to_thread.run_sync(
        _read_ended, place.node.home.ledger_path, place.id, prefix
    )
    return [*(found | {each.id: each for each in ended}).values()]


def _read_ended(path: Path, committee: bytes, prefix: str) -> list[schemas.Poll]:
    with open_readonly(path) as connection:
        rows = connection.execute(
            "SELECT data FROM records INDEXED BY records_by_kind WHERE committee = ? "
            "AND kind = 'poll_ended' AND task BETWEEN ? AND ? ORDER BY position DESC, item LIMIT ?",
            (committee, *compute_id_range(prefix), POLLS_LISTED_MAX),
        )
        return [_describe(x) for (data,) in rows if isinstance(x := decode_fact(data), PollEnded)]


def _describe_open(books: Books, poll: Poll, account: bytes) -> schemas.Poll:
    number = poll.find(account)
    choice = NO_BALLOT if number is None else poll.choices[number]
    return replace(
        _describe(count(poll, books.delegates)),
        state="open" if poll.has_all_voters else "naming",
        winner=None,
        opened_ms=poll.opened_ms,
        ends_ms=poll.ends_ms,
        own_weight=0 if number is None else poll.get_weight(number),
        ballot=None if choice == NO_BALLOT else schemas.OwnBallot(poll.terms.options[choice], True),
    )


def _describe(ended: PollEnded) -> schemas.Poll:
    terms = ended.terms
    return schemas.Poll(
        id=ended.poll.hex(),
        opener=compute_peer_id(ended.opener),
        question=terms.question,
        options=terms.options,
        by="name" if terms.voters else "bond",
        threshold_ppm=terms.threshold_ppm,
        turnout_ppm=terms.turnout_ppm,
        state="ended",
        roll=ended.roll.hex(),
        voters=ended.voters,
        weight=ended.weight,
        ballots=ended.ballots,
        delegated=ended.delegated,
        tally=ended.tally,
        winner=None if ended.winner is None else terms.options[ended.winner],
        withdrawn=bool(ended.withdrawn),
    )
