"""What waits at a border is found however many transfers left for other committees since."""

from types import SimpleNamespace

from crdt.facts import Exported, encode_fact
from node.ledger.crossings.carrier import EXPORTS_MAX, list_exports

HERE, THERE, ELSEWHERE = (bytes([n]) * 16 for n in (1, 2, 3))
ACCOUNT = bytes(32)


def make_row(position, committee, number):
    fact = Exported(committee, number, position.to_bytes(32), ACCOUNT, ACCOUNT, 1, bytes(32))
    return SimpleNamespace(position=position, item=0, data=encode_fact(fact))


class Ledger:
    def __init__(self, rows):
        self.rows = rows

    async def read_facts(self, committee, *, count_max, after, kind, newest_first):
        assert (committee, kind, newest_first) == (HERE, "exported", True)
        older = [r for r in self.rows if after is None or (r.position, r.item) < after]
        return sorted(older, key=lambda row: -row.position)[:count_max]


def make_places(rows):
    source = SimpleNamespace(id=HERE, node=SimpleNamespace(ledger=Ledger(rows)))
    return source, SimpleNamespace(id=THERE)


async def test_a_transfer_is_found_behind_many_that_went_elsewhere():
    waiting = [make_row(position, THERE, position) for position in range(1, 5)]
    newer = [make_row(9 + n, ELSEWHERE, n + 1) for n in range(3 * EXPORTS_MAX)]
    found = await list_exports(*make_places([*waiting, *newer]), 3)
    assert [(position, fact.number) for position, fact in found] == [(3, 3), (4, 4)]


async def test_of_many_that_wait_the_newest_are_listed():
    rows = [make_row(number, THERE, number) for number in range(1, 3 * EXPORTS_MAX)]
    found = await list_exports(*make_places(rows), 2)
    assert len(found) == EXPORTS_MAX
    assert found[-1][1].number == 3 * EXPORTS_MAX - 1
