"""A host promises only what is on its disk, whichever task takes the step."""

import sqlite3
from unittest.mock import AsyncMock, MagicMock

import pytest
import trio
import trio.testing

from node.extras.actors import driver
from node.extras.actors.store import ActorStore
from node.home.config import Config
from node.machine.sync_time import SyncTime
from protocols.extras.actors.deployment import Deployment
from protocols.extras.actors.messages import AboutActors, GroupClaim, GroupPromise
from protocols.router import decode_frame

ME, OTHER = b"m" * 32, b"o" * 32
DEPLOYMENT = Deployment(owner=OTHER, name="a", hosts=(OTHER, ME))


class Hosting:
    """`events`: each sync, and the fence of each promise that was sent."""

    def __init__(self, folder):
        self.events = []
        node = MagicMock(config=Config(), actor_peers={})
        node.key.public, node.home.actors_path = ME, folder / "actors.sqlite3"
        node.transport.send = self.send
        self.actors = driver.Actors(node, folder, lambda: None)
        self.actors.registry = MagicMock(draw_fence=AsyncMock(return_value=1))
        self.actors.registry.list_deployments.return_value = [DEPLOYMENT]

    def send(self, _, frame):
        self.events += [x.fence for x in decode_frame(frame).parts if isinstance(x, GroupPromise)]

    def claim(self, fence):
        self.actors.handle(OTHER, AboutActors((GroupClaim(DEPLOYMENT.name_group(0), fence),)))


async def until(condition):
    await trio.testing.wait_all_tasks_blocked()
    while not condition():
        await trio.testing.wait_all_tasks_blocked(0.01)


@pytest.mark.parametrize("is_quick", [True, False])
async def test_no_promise_leaves_without_its_sync(tmp_path, nursery, monkeypatch, is_quick):
    hosting, failures, sync = Hosting(tmp_path), [], ActorStore.sync
    actors, events = hosting.actors, hosting.events

    def sync_or_fail(store):
        if failures:
            raise failures.pop()
        sync(store)
        events.append("sync")

    monkeypatch.setattr(ActorStore, "sync", sync_or_fail)
    monkeypatch.setattr(SyncTime, "is_quick", lambda _: is_quick)
    monkeypatch.setattr(driver, "AGAIN_S", 0)
    monkeypatch.setattr(driver, "TIMER_MS", 1 << 30)  # it would hide an input that wakes nobody
    await nursery.start(actors.run)
    await until(lambda: actors.groups)
    hosting.claim(5)
    hosting.claim(6)
    assert bool(events) == is_quick
    await until(lambda: 6 in events)
    failures.append(sqlite3.OperationalError("disk I/O error"))
    hosting.claim(9)
    await until(lambda: actors.list_alarms() and actors.groups)
    hosting.claim(5)  # refused: 6 was promised, and 9 was not
    hosting.claim(7)
    await until(lambda: 7 in events)
    assert events == ["sync", 5, "sync", 6, "sync", 7]
    assert not actors.list_alarms()
