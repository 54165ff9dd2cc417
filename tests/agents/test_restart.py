"""An agent that starts again goes on with what it has sealed, and waits for its programs."""

import hashlib
from types import SimpleNamespace

import pytest
import trio
import trio.testing

from crdt import facts
from node.agents.agent import Agent
from node.agents.capabilities import LEASE_SECONDS, SoldCapabilities
from node.agents.work.executor import CallLimits, CapabilityExecutor, FailedRun, FailureReason
from node.home.config import Config
from node.network.replication.async_blob_store import AsyncBlobStore
from node.network.replication.blob_store import BlobStore
from protocols.agents.findings import HeldOutput, InputRejection, RunFailure
from protocols.ledger.operations.operation import CommitBids
from tests.agents.test_silent_auctions import start_member
from tests.ledger.rules.town import Town

RIGHT = HeldOutput(hashlib.sha256(b"right").digest(), 5)
REJECTED = FailedRun(FailureReason.CRASHED, "bad input", rejection="exit 2")
ABSENT = FailedRun(FailureReason.REFUSED, "its program is not back")


class Winner:
    """The real agent of the seller that has won a town's task. Its runs give `gives`; None is a run
    that takes longer than any test."""

    def __init__(self, folder, agreed):
        self.folder, self.gives, self.runs = folder, None, 0
        self.town = town = Town(run_ms=60_000)
        town.finds = dict.fromkeys(town.members, agreed)
        town.submit()
        town.until(facts.Awarded)
        self.name = town.names[town.of(facts.Awarded)[0].winner]
        town.gone.add(self.name)

    def start(self):
        town, key = self.town, self.town.keys[self.name]
        store = AsyncBlobStore(BlobStore(self.folder / "blobs", bytes_max=1 << 20))
        node = SimpleNamespace(
            key=SimpleNamespace(public=key, seed=b""),
            config=Config(),
            executor=CapabilityExecutor([], CallLimits(), 1, self.folder),
            blobs=SimpleNamespace(store=store, fetch=self._fetch),
            seals=SimpleNamespace(open_given=lambda _, blob: (None, blob)),
        )
        place = SimpleNamespace(node=node, chain=town, committee=town.committee)
        agent = Agent(
            place, SoldCapabilities(node.config, node.executor, key, list), lambda *_: None
        )
        agent._planner, agent._run_input = town.planners[self.name], self._run
        return agent

    async def _fetch(self, *_):
        return b"input"

    async def _run(self, *_):
        self.runs += 1
        if self.gives is None:
            await trio.sleep_forever()
        if isinstance(self.gives, FailedRun):
            return self.gives
        return self.gives, HeldOutput(hashlib.sha256(self.gives).digest(), len(self.gives))

    async def look(self, agent):
        """Let the agent do all that it begins now."""
        with trio.fail_after(10):
            async with trio.open_nursery() as nursery:
                agent._start_work(nursery)

    def submit(self, agent):
        bodies = agent._planner.plan_operations(self.town.state, agent._outcomes)
        self.town.run(*self.town.sign_all([(self.name, body) for body in bodies]))

    async def finish(self, agent):
        """Whether the executor is paid in full once the verifiers are done."""
        town = self.town
        town.until(facts.WorkClosed, 1_000)
        await self.look(agent)
        self.submit(agent)
        town.until(facts.Settled, 1_000)
        return town.gain(self.name) == 10


@pytest.fixture(autouse=True)
def town_clock(monkeypatch):
    """The town's time lies in the past, where every run would be late."""
    monkeypatch.setattr("node.agents.work.patience.read_clock_ms", lambda: 0)


@pytest.mark.parametrize(
    ("gives", "agreed"), [(b"right", RIGHT), (REJECTED, InputRejection("exit 2"))]
)
async def test_a_sealed_result_or_rejection_is_opened_without_another_run(tmp_path, gives, agreed):
    winner = Winner(tmp_path, agreed)
    winner.gives, first = gives, winner.start()
    await winner.look(first)
    winner.submit(first)
    winner.gives = b"another result"
    assert await winner.finish(winner.start())
    assert winner.runs == 1


@pytest.mark.parametrize("again", [b"another result", ABSENT, None])
async def test_a_run_from_before_it_learnt_of_its_seal_does_not_count(tmp_path, nursery, again):
    winner = Winner(tmp_path, RIGHT)
    winner.gives, first = b"right", winner.start()
    await winner.look(first)
    winner.gives, second = again, winner.start()
    if again is None:
        second._start_work(nursery)
        await trio.testing.wait_all_tasks_blocked()
    else:
        await winner.look(second)
    winner.submit(first)  # it was on its way at the crash
    assert await winner.finish(second)


async def test_a_lost_result_is_computed_while_verifiers_check_and_once_more_when_due(tmp_path):
    winner = Winner(tmp_path, RIGHT)
    winner.gives, first = b"right", winner.start()
    await winner.look(first)
    winner.submit(first)
    winner.folder, winner.gives = tmp_path / "empty", b"another result"
    second = winner.start()
    for _ in range(2):
        await winner.look(second)
        assert winner.runs == 2
    winner.gives = b"right"
    assert await winner.finish(second)


@pytest.mark.parametrize("back_s", [1, 3.6, None])
async def test_a_won_task_waits_briefly_for_its_program(tmp_path, nursery, autojump_clock, back_s):
    winner = Winner(tmp_path, RIGHT)
    winner.gives, agent = ABSENT, winner.start()
    agent._began_at = trio.current_time()
    agent._offers.is_priced = lambda _: back_s and trio.current_time() > agent._began_at + back_s
    agent._start_work(nursery)
    await trio.sleep((back_s or LEASE_SECONDS) - 0.2)
    assert (winner.runs, agent._outcomes) == (0, {})
    await trio.sleep(0.4)
    assert (winner.runs, list(agent._outcomes.values())) == (1, [RunFailure("refused")])


async def test_a_bid_waits_for_its_program_for_half_of_its_phase(tmp_path, nursery, autojump_clock):
    town = Town()
    town.submit()
    sent = start_member(town, nursery, tmp_path, "m1")
    await trio.sleep(0.4 * town.state.parameters.bid_phase_ms / 1_000)
    assert CommitBids not in map(type, sent)
    await trio.sleep(0.2 * town.state.parameters.bid_phase_ms / 1_000)
    assert CommitBids in map(type, sent)
