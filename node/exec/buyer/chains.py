"""The buyer's node's part of `--after`: it lets a follower start when its predecessors are done.

A follower is bought at once, and waits at its sellers. If it and all its predecessors lie at one
seller, that seller starts it (`followers`). Otherwise this service collects their changes, checks
that each may travel, and sends them to the follower's sellers. A sweep first gets the inputs that
its file or pattern then has.

Invariants:
- `inherited` is stored before any seller gets it, and never changes. So all of a follower's runs
  start from the same files.
- A new plan is accepted only while no seller can have started the follower.
"""

from collections import defaultdict
from collections.abc import Iterator
from enum import StrEnum
from math import inf
from pathlib import Path
from tempfile import NamedTemporaryFile

import msgspec
import trio

from econode.exec import transfer
from econode.exec.folders.travelling import TravelFacts, TravelJudge
from econode.exec.formats.manifest import EntryKind, ManifestEntry
from econode.exec.formats.messages import PRODUCT
from econode.exec.formats.queue_messages import Follow, Following
from econode.exec.inputs.inherited import find_table, list_commands
from econode.schemas.starts import ChainPlan, InputSource
from econode.schemas.sweeps import SweepInput
from identity.errors import InvalidBytes
from identity.keys import compute_peer_id
from node.agents.capabilities import SoldCapabilities
from node.calls.buyer import Buyer
from node.calls.exchanges import BoughtRun
from node.calls.market import replace_unprintable
from node.exec.buyer.asked_seller import AskedSeller
from node.exec.buyer.collector import ResultCollector
from node.exec.buyer.depot import Depot
from node.exec.buyer.purchases import CommandPurchases
from node.exec.buyer.sweeps import Sweeps
from node.exec.folders.checkout import read_chunks
from node.exec.queue.store import RunStore
from node.machine.beat import await_beat
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from node.problem import Problem
from node.tasks.jobs.service import Jobs
from node.tasks.jobs.store import TrackedJob
from protocols.exec.chains import merge

_REMIND_SECONDS = 3_600.0
"""A seller ends a follower of which it has heard nothing for two weeks."""
_RETRY_SECONDS = 3.0
_REPLACING_SECONDS = 0.5
_CAUSE_CHARS_MAX = 300
_TELL_SECONDS = 10.0
_OVERDUE_SECONDS = 60.0


class FollowerStage(StrEnum):
    WAITING = "waiting"
    PAUSED = "paused"
    """Its files cannot be merged, or may not travel. Only a new plan ends this."""
    RELEASED = "released"
    """It has its `inherited` changes, which some of its sellers may still lack."""


class ChainFollower(msgspec.Struct, eq=False):
    """One follower. The fields up to `edited` are those of its last `ChainPlan`."""

    job: bytes
    number: int
    predecessors: list[bytes]
    base: bytes | None
    edited: dict[bytes, bytes]
    is_local: bool
    stage: FollowerStage
    reason: str
    inherited: bytes = b""
    begun: set[bytes] = set()
    """The sales whose sellers have confirmed that it has its files."""
    unordered: list[tuple[int, int]] = []
    source: InputSource | None = None


class Chains:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._jobs = node.services[Jobs]
        self._sweeps = node.services[Sweeps]
        self._store = node.services[RunStore]
        self._depot = node.services[Depot]
        self._collector = node.services[ResultCollector]
        self._chains: dict[bytes, ChainFollower] = {}
        self._due_at: dict[object, float] = {}
        """When to try next: by chain for its merge, and by chain and sale for its seller."""
        self._overdue_at: dict[object, float] = {}
        self._troubles: dict[object, str] = {}
        self._threads = trio.CapacityLimiter(8)
        self._collector.awaited.append(self.list_predecessors)
        self._depot.claims.append(lambda: [chain.inherited for chain in self._chains.values()])

    async def load(self) -> None:
        for _, job, chain in await self._store.read_all("chain", ChainFollower):
            self._chains[job] = chain
            self._describe(chain)

    def list_predecessors(self) -> set[bytes]:
        return {job for chain in self._chains.values() for job in chain.predecessors}

    def is_linked(self, job: bytes) -> bool:
        """Whether a job is part of a chain, so that it must stay at its seller."""
        return job in self._chains or job in self.list_predecessors()

    # --- the plan ---------------------------------------------------------------------------------

    async def accept(self, job: TrackedJob, plan: ChainPlan) -> bool:
        """Store a plan. Returns whether the job can start without this node. Raises Problem."""
        id_ = job.record.id
        predecessors = [self._get_predecessor(job, prefix) for prefix in plan.predecessors]
        try:
            msgspec.msgpack.decode(plan.facts, type=TravelFacts)
        except (msgspec.DecodeError, ValueError) as error:
            raise Problem("invalid-request", str(error), where="facts") from None
        former = self._chains.get(id_)
        if (former is None and job.record.after) or (former and self._may_have_begun(former)):
            detail = f"job {id_.hex()[:12]} has its files already"
            raise Problem("job-begun", detail, status=409)
        sellers = {run.seller for run in self._list_sales(id_)}
        places = {peer for each in predecessors for peer in self._list_sellers(each)}
        is_local = len(sellers) == 1 and places == set(map(compute_peer_id, sellers))
        # A seller knows neither which jobs are unordered, nor how to read inputs.
        is_local &= not plan.unordered and (plan.source is None or plan.expects_same_inputs)
        is_local &= not any(map(self._collector.may_be_only_here, predecessors))
        chain = self._chains[id_] = ChainFollower(
            id_,
            former.number + 1 if former else 1,
            [each.record.id for each in predecessors],
            plan.base if plan.base is not None or former is None else former.base,
            dict(plan.edited),
            is_local and not any(each.is_moving for each in predecessors),
            FollowerStage.PAUSED if plan.obstacle else FollowerStage.WAITING,
            plan.obstacle,
            unordered=list(plan.unordered),
            source=plan.source if self._sweeps.find(id_) else None,
        )
        job.record.after = predecessors[-1].record.id.hex() if predecessors else job.record.after
        self._jobs.save(job)
        self._store.put(("facts", b"", id_), plan.facts)
        await self._save(chain)
        await self._jobs.flush()
        self._describe(chain)
        if chain.is_local and chain.stage is FollowerStage.WAITING:
            with trio.move_on_after(_TELL_SECONDS):
                are_told = [await self._tell(chain, job, run) for run in self._list_sales(id_)]
                earlier = (self._chains.get(each) for each in chain.predecessors)
                return all(are_told) and all(each is None or each.is_local for each in earlier)
        return False

    def _get_predecessor(self, follower: TrackedJob, prefix: str) -> TrackedJob:
        job = self._jobs.get_own(prefix)
        if job.record.grant != follower.record.grant:
            detail = f"job {prefix[:12]} was begun with another token"
            raise Problem("not-own-work", detail, status=403)
        if job is follower or not job.record.is_detached:
            raise Problem("invalid-request", f"expected another detached job, got {prefix[:12]}")
        return job

    def _may_have_begun(self, chain: ChainFollower) -> bool:
        is_sellers_turn = chain.is_local and chain.stage is FollowerStage.WAITING
        return chain.stage is FollowerStage.RELEASED or (
            is_sellers_turn and not self._find_blocker(chain)
        )

    async def _save(self, chain: ChainFollower) -> None:
        self._store.put(("chain", b"", chain.job), chain)
        try:
            await self._store.flush()
        except OSError as error:
            detail = f"the chain cannot be stored: {error.strerror}"
            raise Problem(
                "jobs-not-kept", detail, remedy="see `econode status`", status=507
            ) from None

    # --- what the jobs' records say ---------------------------------------------------------------

    def _list_sales(self, job: bytes) -> list[BoughtRun]:
        runs = self._node.services[Buyer].suppliers.runs.records.values()
        own = (run for run in runs if run.job == job and run.capability == PRODUCT)
        return [run for run in own if not (run.has_ended or run.is_cancelled)]

    def _list_sellers(self, job: TrackedJob) -> list[str]:
        if sweep := self._sweeps.find(job.record.id):
            return [compute_peer_id(array.seller) for array in sweep.arrays]
        return [job.record.command.seller if job.record.command else ""]

    def _list_runs(self, job: TrackedJob) -> dict[str, list[bytes]] | None:
        """The runs of a job that has succeeded, by seller; None while some are unknown."""
        if command := job.record.command:
            return {command.seller: [bytes.fromhex(command.run)]}
        if (sweep := self._sweeps.find(job.record.id)) is None:
            return None
        runs = defaultdict[str, list[bytes]](list)
        for array in sweep.arrays:
            runs[compute_peer_id(array.seller)] += map(sweep.compute_run_id, array.inputs)
        return runs

    def _find_blocker(self, chain: ChainFollower) -> tuple[bool, str] | None:
        """Whether the first unfinished predecessor has failed, and its state in words."""
        for id_ in chain.predecessors:
            short_id = id_.hex()[:12]
            job = self._jobs.find(id_)
            shown = job and job.describe(read_clock_ms())
            if shown and shown.state == "done":
                continue
            if shown and shown.state in ("running", "stopped"):
                return False, f"it waits for job {short_id}"
            ending = "was cancelled" if shown and shown.state == "cancelled" else "has failed"
            cause = f" ({shown.reason})" if shown and shown.reason else ""
            remedy = "cancel this job"
            if self._sweeps.find(id_):
                remedy = f"repeat that job's command with --resume, or {remedy}"
            return True, f"job {short_id} {ending}{cause}; {remedy}"
        return None

    def _describe(self, chain: ChainFollower) -> None:
        if (job := self._jobs.find(chain.job)) is None:
            return
        troubles = [self._troubles.get((chain, run.id)) for run in self._list_sales(chain.job)]
        trouble = "; ".join(filter(None, [self._troubles.get(chain), *troubles]))
        if chain.stage is FollowerStage.RELEASED:
            job.chain_state = None
            job.chain_reason = trouble
            return
        is_paused = chain.stage is FollowerStage.PAUSED
        has_failed, reason = self._find_blocker(chain) or (False, "")
        if is_paused and not has_failed:  # else no fetch would end the pause
            reason = chain.reason
        job.chain_state = "paused" if is_paused or has_failed else "waiting"
        job.chain_reason = reason or trouble or "it gets the files of the job before it"

    # --- carrying it out --------------------------------------------------------------------------

    async def run(self) -> None:
        self._due_at.clear()
        async with trio.open_nursery() as nursery:
            while True:
                await await_beat(1.0)
                for chain in list(self._chains.values()):
                    self._advance(nursery, chain)
                live = {*self._chains.values()}
                for table in (self._due_at, self._overdue_at, self._troubles):
                    for key in [
                        x for x in table if (x[0] if isinstance(x, tuple) else x) not in live
                    ]:
                        del table[key]

    def _advance(self, nursery: trio.Nursery, chain: ChainFollower) -> None:
        job = self._jobs.find(chain.job)
        sales = [run for run in self._list_sales(chain.job) if run.id not in chain.begun]
        if job is None or not sales:
            self._forget(chain, job)
            return
        is_ready = chain.stage is FollowerStage.WAITING and not self._find_blocker(chain)
        if is_ready and not chain.is_local and self._take_turn(chain):
            nursery.start_soon(self._release, chain, job)
        for run in sales:
            key = chain, run.id
            has_news = chain.stage is FollowerStage.RELEASED or (is_ready and chain.is_local)
            if has_news and self._due_at.get(key, inf) < inf:  # do not wait for the next reminder
                self._due_at[key] = min(self._due_at[key], trio.current_time() + _RETRY_SECONDS)
                if key not in self._troubles:
                    self._due_at[key] = 0.0
            if self._take_turn(key):
                nursery.start_soon(self._tell, chain, job, run)
        self._describe(chain)

    def _take_turn(self, key: object) -> bool:
        """Whether a step is due. It is then not due again until its task sets a time."""
        if trio.current_time() < self._due_at.get(key, 0.0):
            return False
        self._due_at[key] = inf
        return True

    def _forget(self, chain: ChainFollower, job: TrackedJob | None) -> None:
        del self._chains[chain.job]
        self._store.put(("chain", b"", chain.job), None)
        self._store.put(("facts", b"", chain.job), None)
        self._depot.tidy_soon()
        if job is not None:
            job.chain_state = None
            job.chain_reason = ""

    async def _tell(self, chain: ChainFollower, job: TrackedJob, sale: BoughtRun) -> bool:
        """Send a seller what the follower waits for, or its files. Returns whether it has heard."""
        key = chain, sale.id
        seller = AskedSeller(
            self._node.services[CommandPurchases], job, compute_peer_id(sale.seller)
        )
        request = Follow(sale.id, chain.number, chain.base)
        pause_s = _RETRY_SECONDS
        try:
            if chain.stage is FollowerStage.RELEASED:
                await self._save(chain)
                if self._sweeps.is_replacing_inputs(chain.job, sale.id):
                    pause_s = _REPLACING_SECONDS
                    return False
                request = msgspec.structs.replace(request, inherited=chain.inherited)
                await trio.to_thread.run_sync(self._upload, seller, chain, limiter=self._threads)
            elif chain.is_local and chain.stage is FollowerStage.WAITING:
                after = tuple((id_, self._count_runs(id_)) for id_ in chain.predecessors)
                request = msgspec.structs.replace(request, after=after, edited=_guard(chain))
            response = await seller.request(request, Following)
            pause_s = _REMIND_SECONDS
            self._troubles.pop(key, None)
        except (Problem, OSError, InvalidBytes) as error:
            self._troubles[key] = f"its files have yet to reach {seller.peer}: {_explain(error)}"
            return False
        finally:
            self._due_at[key] = trio.current_time() + pause_s
        if self._chains.get(chain.job) is chain:
            if response.has_begun:
                chain.begun.add(sale.id)
            elif request.after and response.conflict and chain.source is None:
                self._pause(chain, _describe_conflict(response.conflict))
            elif request.after and (response.conflict or self._is_overdue(chain)):
                # The inputs may have changed, or the seller may have dropped some results.
                # `_release` finds out.
                chain.is_local = False
                chain.number += 1
                self._due_at[key] = 0.0
            self._store.put(("chain", b"", chain.job), chain)
        return True

    def _is_overdue(self, chain: ChainFollower) -> bool:
        """Whether a seller could have started a follower for some time now."""
        if self._find_blocker(chain):
            return False
        now = trio.current_time()
        return now >= self._overdue_at.setdefault(chain, now + _OVERDUE_SECONDS)

    def _count_runs(self, job: bytes) -> int:
        return sweep.count if (sweep := self._sweeps.find(job)) else 1

    def _upload(self, seller: AskedSeller, chain: ChainFollower) -> None:
        changes = self._depot.store.read_manifest(chain.inherited)
        transfer.upload(seller, changes, lambda _: self._depot, None)

    def _pause(self, chain: ChainFollower, cause: str) -> None:
        chain.stage = FollowerStage.PAUSED
        # A job's fetch brings the jobs before it, too.
        last = (chain.job if chain.unordered else chain.predecessors[-1]).hex()[:12]
        chain.reason = f"{cause}; it goes on after `econode job fetch {last}`"
        chain.reason = replace_unprintable(chain.reason)
        self._store.put(("chain", b"", chain.job), chain)

    async def _release(self, chain: ChainFollower, job: TrackedJob) -> None:
        """Collect and merge the predecessors' changes, and decide whether they may travel."""
        pause_s = _RETRY_SECONDS
        try:
            sources = []
            for id_ in chain.predecessors:
                predecessor = self._jobs.find(id_)
                if predecessor is None or (runs := self._list_runs(predecessor)) is None:
                    raise Problem("not-found", f"this node has no record of job {id_.hex()[:12]}")
                for peer, ids in runs.items():
                    await self._collector.collect(predecessor, peer, ids)
                collected = self._depot.collected[id_]
                sources.append(
                    [(x, collected[y].outcome.changes or b"") for x in runs for y in runs[x]]
                )
            facts = await self._store.read(("facts", b"", chain.job))
            targets = {compute_peer_id(run.seller) for run in self._list_sales(chain.job)}
            inherited, cause = await trio.to_thread.run_sync(
                self._merge, chain, sources, facts, targets, limiter=self._threads
            )
        except (Problem, OSError, InvalidBytes) as error:
            if isinstance(error, Problem) and error.type != "not-found":
                self._troubles[chain] = (
                    f"the files of the job before it cannot be had now: {error.detail}"
                )
                return
            inherited, cause = b"", f"its files cannot be passed on: {_explain(error)}"
        finally:
            self._due_at[chain] = trio.current_time() + pause_s
        self._troubles.pop(chain, None)
        if self._chains.get(chain.job) is not chain:  # a new plan has come meanwhile
            return
        if cause and not chain.predecessors:  # no fetch would help, so it is tried again
            self._troubles[chain] = cause
        elif cause:
            self._pause(chain, cause)
        elif chain.source is None or await self._take_inputs(chain, job, inherited):
            chain.inherited = inherited
            chain.stage = FollowerStage.RELEASED

    async def _take_inputs(self, chain: ChainFollower, job: TrackedJob, inherited: bytes) -> bool:
        """Give a sweep the inputs that its files now have. False if that has to be repeated."""
        self._due_at[chain] = inf
        try:
            commands = await trio.to_thread.run_sync(
                self._read_commands, chain, inherited, limiter=self._threads
            )
            is_current = self._chains.get(chain.job) is chain
            is_taken = is_current and await self._sweeps.take_inputs(job, commands)
            return is_taken and self._chains.get(chain.job) is chain
        except (OSError, InvalidBytes) as error:
            self._troubles[chain] = f"its inputs cannot be read: {_explain(error)}"
        except Problem as problem:
            cause = f"it has no inputs: {problem.detail}"[:_CAUSE_CHARS_MAX]
            if problem.type == "no-seller":
                self._troubles[chain] = problem.detail
            elif chain.predecessors:
                self._pause(chain, cause)
            else:
                self._troubles[chain] = f"{replace_unprintable(cause)}; cancel this job"
        finally:
            self._due_at[chain] = trio.current_time() + _RETRY_SECONDS
        return False

    def _read_commands(self, chain: ChainFollower, inherited: bytes) -> list[SweepInput]:
        """Blocks."""
        assert chain.source is not None
        changes = {entry.path: entry for entry in self._depot.store.read_manifest(inherited)}
        return list_commands(
            chain.source, changes, lambda entry: b"".join(read_chunks(self._depot.read, [entry]))
        )

    def _merge(
        self,
        chain: ChainFollower,
        sources: list[list[tuple[str, bytes]]],
        facts: bytes,
        targets: set[str],
    ) -> tuple[bytes, str]:
        """The recipe of the merged changes, or else why there is none. Blocks."""
        makers: dict[bytes, str] = {}

        def read_changes(runs: list[tuple[str, bytes]]) -> Iterator[ManifestEntry]:
            for seller, recipe in runs:
                for entry in self._depot.store.read_manifest(recipe):
                    makers[entry.path] = seller
                    yield entry

        changes, conflicts = merge(
            list(map(read_changes, sources)), chain.edited, set(chain.unordered)
        )
        if conflicts:
            return b"", _describe_conflict(conflicts[0].decode(errors="replace"))
        judge = TravelJudge(msgspec.msgpack.decode(facts, type=TravelFacts))
        trusted = self._node.services[SoldCapabilities].sharing.trusted
        for path, entry in sorted(changes.items()):
            maker = makers[path]
            if targets != {maker} and not self._may_travel(judge, entry, maker, maker in trusted):
                name = path.decode(errors="replace")
                return b"", f"{name} needs your yes before it goes to another partner"
        recipe = self._depot.put_manifest(changes.values())
        self._depot.store.read_manifest(recipe)  # raises if a file lies where another has a folder
        self._depot.store.sync()
        return recipe, ""

    def _may_travel(
        self, judge: TravelJudge, entry: ManifestEntry, maker: str, is_trusted: bool
    ) -> bool:
        if entry.kind is not EntryKind.FILE:
            return judge.may_travel(entry, None, maker, is_trusted)
        with NamedTemporaryFile(dir=self._store.folder) as file:
            file.writelines(read_chunks(self._depot.read, [entry]))
            file.flush()
            return judge.may_travel(entry, Path(file.name), maker, is_trusted)


def _guard(chain: ChainFollower) -> dict[bytes, bytes]:
    """The edits, and a version of the file of inputs with which any change to it conflicts."""
    return chain.edited | ({find_table(chain.source): b""} if chain.source else {})


def _describe_conflict(path: str) -> str:
    return f"there are two versions of {path}"


def _explain(error: Exception) -> str:
    return str(getattr(error, "detail", None) or getattr(error, "strerror", None) or error)
