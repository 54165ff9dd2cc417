"""When an executor gives up a delivery of files: before its fine, and not for an outage."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest
import trio
from trio.testing import MockClock

from devnet.vectors.scenarios.stories import RIGHT
from devnet.vectors.scenarios.village import SERVICE
from econode.formats.file_list import NamedFile, encode_with_files
from node.agents.findings import FindingsWorker
from node.network.replication.file_transfers import FileUnavailable
from node.network.replication.receipts import NotHeld
from node.services.deliveries import Deliveries
from node.services.files import Files
from tests.ledger.rules.test_decisions import Town


def make_place(town, key):
    place = MagicMock(chain=town.chain, committee=town.committee)
    place.node.key.public = key
    return place


@pytest.mark.parametrize(("left_ms", "gives_up"), [(1_800_000, False), (300_000, True)])
def test_a_restarted_executor_gives_up_by_the_committees_deadline(left_ms, gives_up):
    town = Town()
    town.offer()
    town.open_task(capability=SERVICE)
    town.play(dict.fromkeys(town.members, RIGHT), until="delivery_began")
    (task,) = town.books.tasks.values()
    place = make_place(town, task.executor)
    place.estimate_agreed_ms = lambda: task.checks_ms - left_ms

    async def look():
        finder = FindingsWorker(place, {}, MagicMock(), MagicMock(), bool)
        async with trio.open_nursery() as nursery:
            finder.start(nursery, {})
        return finder.get_findings()

    assert (task.id in trio.run(look).undelivered) == gives_up


@pytest.mark.parametrize(
    ("answers", "error"),
    [((True, None, None, None), NotHeld), ((True, None, 0, 1), FileUnavailable)],
    ids=["members are away", "members lack room"],
)
def test_finished_work_outlasts_an_outage_of_the_members(answers, error):
    town = Town()
    place = make_place(town, town.key("bob"))
    says = dict(zip(town.committee.members, answers, strict=True))
    output = encode_with_files([NamedFile(name="a", root=bytes(32), size=9)], b"")
    place.node.blobs.store.get = AsyncMock(return_value=output)
    files = place.services[Files]
    files.store.entries.__getitem__.return_value = SimpleNamespace(is_private=False)
    files.transfers.offer = AsyncMock(side_effect=lambda _, member, __: says[member])
    clock = MockClock(autojump_threshold=0)
    with pytest.raises(error):
        trio.run(Deliveries(place).deliver, bytes(32), len(output), says, clock=clock)
