"""What tasks and auctions came to, as the facts of their ends tell it."""

import sqlite3

from crdt import facts
from crdt.auctions import AuctionRow
from crdt.facts import COMMON, Move, encode_fact
from crdt.tasks import TaskRow
from node.ledger.history import read_paid

ME, EXECUTOR, JUDGE = b"m" * 32, b"e" * 32, b"j" * 32
TASK, OPEN, SALE, PLAIN, VOTED = (bytes([n]) * 32 for n in range(5))
COMMITTEE = bytes(16)


def make_row(kind, **known):
    return kind(**(dict.fromkeys(kind.__struct_fields__) | known))


def test_all_that_left_the_escrow_counts_and_what_came_back_does_not():
    settled = facts.Settled(
        task=TASK,
        round=1,
        executor=EXECUTOR,
        grade="satisfactory",
        price=14,
        rater=ME,
        allowance=0,
        moves=(
            Move(ME, "escrow", EXECUTOR, "free", 14),
            Move(ME, "escrow", COMMON, "burned", 2),
            Move(EXECUTOR, "locked", EXECUTOR, "free", 50),
        ),
    )
    rest = (Move(ME, "escrow", JUDGE, "free", 5), Move(ME, "escrow", ME, "free", 79))
    ended = facts.TaskEnded(task=TASK, outcome="settled", output=None, moves=rest)
    delivered = facts.DeliveryEnded(
        auction=SALE, winner=ME, outcome="accepted", price=80, paid=40, moves=()
    )
    counted = facts.AnswersCounted(
        task=VOTED,
        round=1,
        result="yes",
        sure_ppm=500_000,
        seats=(),
        output=bytes(32),
        moves=(Move(ME, "escrow", JUDGE, "free", 3), Move(ME, "escrow", COMMON, "burned", 4)),
    )
    connection = sqlite3.connect(":memory:")
    connection.execute("CREATE TABLE records (committee, position, item, kind, task, data)")
    connection.execute(
        "CREATE INDEX records_by_task ON records (committee, task, position, item) "
        "WHERE task IS NOT NULL"
    )
    told = [(TASK, settled), (TASK, ended), (SALE, delivered), (VOTED, counted)]
    for item, (id_, fact) in enumerate(told):
        row = (COMMITTEE, 0, item, fact.__struct_config__.tag, id_, encode_fact(fact))
        connection.execute("INSERT INTO records VALUES (?, ?, ?, ?, ?, ?)", row)
    rows = [
        make_row(TaskRow, task=TASK, requester=ME, ended_ms=1),
        make_row(TaskRow, task=OPEN, requester=ME),
        make_row(TaskRow, task=VOTED, requester=ME, ended_ms=1),
        make_row(AuctionRow, auction=SALE, state="sold", price=80),
        make_row(AuctionRow, auction=PLAIN, state="sold", price=30),
    ]
    assert read_paid(connection, COMMITTEE, rows) == {TASK: 21, VOTED: 7, SALE: 40, PLAIN: 30}
    connection.close()
