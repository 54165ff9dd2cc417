"""The vote log is a journal: the newest row of a place counts, and the others do not pile up."""

import sqlite3
from contextlib import closing

import pytest

from node.pbft.vote_log import VoteLog
from protocols.step import Persist

ONE, OTHER = b"1" * 16, b"2" * 16


@pytest.fixture
def path(tmp_path):
    return tmp_path / "votes.sqlite3"


def open_log(path):
    return closing(VoteLog(path, bytes(32), bytes(32)))


def count_rows(path):
    with closing(sqlite3.connect(path)) as db:
        return db.execute("SELECT count(*) FROM rows").fetchone()[0]


async def test_the_newest_row_of_a_place_counts_after_a_restart(path):
    kept = [
        Persist(ONE, "accepted", 1, 7, b"again", 0),
        Persist(ONE, "prepared", 0, 7, b"prepared", 0),
        Persist(ONE, "accepted", 0, 7, b"next epoch", 1),
    ]
    others = Persist(OTHER, "accepted", 0, 7, b"another committee", 0)
    with open_log(path) as log:
        for row in (Persist(ONE, "accepted", 0, 7, b"first", 0), *reversed(kept), others):
            await log.append([row])
    with open_log(path) as log:
        assert await log.read_rows(ONE) == kept
        assert await log.read_rows(OTHER) == [others]


async def test_views_that_change_without_a_checkpoint_take_no_more_room(path):
    prepared = Persist(ONE, "prepared", 0, 7, b"prepared", 0)
    with open_log(path) as log:
        await log.append([prepared])
        for view in range(20):
            last = [
                Persist(ONE, "view", view, 0, b"", 0),
                Persist(ONE, "accepted", view, 7, b"", 0),
            ]
            for row in last:
                await log.append([row])
        assert await log.read_rows(ONE) == [*last, prepared]
    assert count_rows(path) == 4


async def test_a_stable_checkpoint_takes_all_copies_below_it_away(path):
    stable, beyond = Persist(ONE, "stable", 0, 10, b"", 0), Persist(ONE, "accepted", 1, 11, b"", 0)
    with open_log(path) as log:
        await log.append([Persist(ONE, "accepted", view, 7, b"", 0) for view in (0, 1)])
        await log.append([beyond, stable])
        assert await log.read_rows(ONE) == [stable, beyond]
    assert count_rows(path) == 2
