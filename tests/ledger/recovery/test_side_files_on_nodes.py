"""A home's files follow its ledger back, in each way in which that can lose history."""

import shutil
import traceback

import pytest
import trio

from node.feature import HistoryCut
from node.ledger.recovery.record import read_record
from node.ledger.recovery.side_files import SideFiles, list_rewinders
from tests.ledger.recovery.group import open_group, until
from tests.ledger.recovery.side_files import OTHER_SCENES, SCENES, add_silent_seller

pytestmark = [pytest.mark.trio, pytest.mark.usefixtures("brief_waits"), pytest.mark.timeout(600)]


async def play_next_part(scenes):
    failures = {}
    for name, scene in scenes.items():
        try:
            await anext(scene, None)
        except (AssertionError, trio.TooSlowError) as failure:
            failures[name] = "".join(traceback.format_exception(failure))
    assert not failures, "\n".join(failures.values())


@pytest.mark.parametrize(
    "way", ["rejoin", "refetch", "resume", pytest.param("restore", marks=pytest.mark.full)]
)
async def test_each_file_follows_the_ledger(tmp_path, way, monkeypatch):
    async def is_log_whole(_):
        return False

    rejoins = way in ("rejoin", "refetch")
    if way == "refetch":  # as if the split lay in a pruned part of the log
        monkeypatch.setattr(HistoryCut, "is_log_whole", is_log_whole)
    async with open_group(tmp_path, bid_phase_ms=600_000) as group:
        ann = group.founder
        await add_silent_seller(ann)
        bob = await group.add("bob")
        owner, other = (bob, ann) if rejoins else (ann, bob)
        scenes = {name: scene(owner, other) for name, scene in (SCENES | OTHER_SCENES).items()}
        await play_next_part(scenes)
        await group.level()
        backup = await ann.back_up()
        await play_next_part(scenes)
        await group.level()
        await group.stop()
        newer = shutil.copytree(ann.home.path, tmp_path / "newer")
        await ann.lose_disk(backup)
        if way == "resume":  # only the ledger has gone back
            for name in list_rewinders():
                for path in newer.glob(f"{name}*"):
                    shutil.copy(path, ann.home.path)
        await ann.start()
        await ann.resume()
        if rejoins:
            await ann.pay(bob, 1)
            await bob.start()
            await until(lambda: bob.code == "ledger-split", "Bob's alarm")
            await bob.rejoin(is_first=way == "rejoin")
            await group.level()
        await until(lambda: not read_record(owner.home.path).cuts, "the rewinding")
        await play_next_part(scenes)
        assert not owner.node.services[SideFiles].list_alarms()
