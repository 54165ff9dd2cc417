"""A requester gives the keys of its encrypted inputs without delay."""

from types import SimpleNamespace

import trio.testing

from crdt.facts import Awarded
from node.tasks import key_giver
from protocols.ledger.operations.operation import Operation
from protocols.ledger.operations.tasks import TaskKey
from tests.ledger.rules.town import Town


async def test_keys_beyond_one_operation_do_not_wait_for_the_next_look(nursery, monkeypatch):
    monkeypatch.setattr(key_giver, "ITEMS_MAX", 1)
    town, pending = Town(), []
    town.submit(3, sealed=True)
    while len(town.of(Awarded)) < 3:
        town.until(Awarded)

    def submit(body):
        pending.append(Operation(len(pending), body))
        return pending[-1]

    async def box(wanted):
        return TaskKey(wanted.task, wanted.round, wanted.reader, b"box")

    place = SimpleNamespace(
        chain=town,
        node=SimpleNamespace(key=SimpleNamespace(public=town.keys["alice"])),
        seat=SimpleNamespace(catch_up=SimpleNamespace(is_behind=lambda: False)),
        account=SimpleNamespace(get_pending=lambda: pending, try_submit=submit),
    )
    giver = key_giver.KeyGiver(place)
    giver._encrypt_key = box
    giver.on_executed(SimpleNamespace(find=lambda *_: town.of(Awarded)))
    nursery.start_soon(giver.run)
    await trio.testing.wait_all_tasks_blocked()
    assert len(pending) == 3
