"""A fake node behind the local API: one process, no consensus, but truthful about what it keeps.

It executes each operation at once into an entry of a log in memory. Used only as the other side
of the tests of the API, the client and the commands. `serve_home` makes a process of it.
"""

import hashlib
import os
import signal
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace

import msgspec
import trio

from crdt import facts
from crdt.document import LedgerDocument
from crdt.facts import COMMON, Fact, Move
from crdt.stake import StakeView
from identity import keys
from node.agents.capabilities import SoldCapabilities
from node.agents.work.hirers import Hirers
from node.api.server import Api, bind
from node.extras.auctions.service import AuctionService
from node.extras.cells.service import CellService
from node.extras.hooks.book import HookBook
from node.extras.market.service import MarketService
from node.extras.market.variables import VariableService
from node.grants.book import GrantBook
from node.home.config import Config
from node.home.config_file import load_config
from node.home.folder import Home, NodeInfo
from node.monitoring.partners.awards import AwardBook
from node.monitoring.partners.schemas import Awards, Standings
from node.monitoring.partners.standings import StandingView
from node.monitoring.partners.summaries import RecordSummaries
from node.network.data.service import DataService
from node.pages import cut_page
from node.problem import Problem, not_found
from node.schemas.blobs import BlobsStored, BlobStored
from node.schemas.capabilities import Capabilities, OfferedBy
from node.schemas.committees import Committee, Committees, FormRequest
from node.schemas.connections import Peer, Peers
from node.schemas.credits import Account, Stake, Transfer
from node.schemas.facts import describe_fact
from node.schemas.log import LogEntry, LogPage
from node.schemas.members import CommitteeMember, Members
from node.schemas.operations import Accepted, Executed
from node.schemas.status import Status
from node.schemas.task_options import TaskState
from node.schemas.tasks import Task, TaskBatch, TaskPage, TaskRequest, TasksSubmitted
from node.services.agreed_prices import AgreedPrices
from node.services.readers import Readers
from node.tasks.history.service import HistoryService
from node.tasks.jobs.service import Jobs
from node.tasks.planner import TaskPlanner
from node.tasks.schemas import Rated, TaskLog
from protocols.genesis import Genesis
from protocols.pbft.committee import compute_faults, compute_quorum
from tests.agents.offers.fake import FakeOffers
from tests.api.fake_answers import FakeAnswers
from tests.api.fake_jobs import FakeJobs
from tests.api.fake_proofs import FakeProofs
from tests.api.fake_stores import FakeGrantStore, FakeHookStore
from tests.api.fake_upgrades import FakeUpgrades
from tests.api.fake_views import CAPABILITY, FakeViews, parse_peer
from tests.api.fake_votes import FakeVotes
from tests.extras.auctions.fake import FakeAuctions
from tests.extras.cells.fake import FakeCells
from tests.extras.market.fake import FakeMarket
from tests.ledger.crossings.fake import FakeCrossings
from tests.ledger.peer_logs import PeerLogs
from tests.membership.invitations.fake import FakeInvitations
from tests.tasks.history.fake import FakeHistory


class FakeNode(FakeViews):
    """Stands for a NodeService, the CommitteeService of its one committee and that one's views. Its
    one capability is `upper`."""

    is_light = False

    def __init__(self, peer_id: str, genesis: Genesis, time_ms: int = 1) -> None:
        super().__init__(genesis)
        self.peer_id = peer_id
        self._key = keys.parse_peer_id(peer_id)
        self.data = DataService(PeerLogs(self._key), self._key)
        self.proofs = FakeProofs()
        self.kept_answers = FakeAnswers()
        self.grants = GrantBook(FakeGrantStore(), Path("grants.sqlite3"))
        self.hooks = HookBook(FakeHookStore(), Path("hooks.sqlite3"))
        """It sends nothing: nobody runs it."""
        self.invitations = FakeInvitations(genesis)
        self.missing: list[str] = []
        self.views = self.spreading = self
        self.market = self.variables = FakeMarket(peer_id)
        self.crossings = FakeCrossings()
        self.offers, self.services = FakeOffers(), {Jobs: FakeJobs()}
        self.upgrades = FakeUpgrades(peer_id)
        self.votes = FakeVotes(peer_id)
        self.cells = FakeCells(peer_id)
        self._time_ms = time_ms
        self._stake = StakeView()
        self._entries: list[LogEntry] = []
        self._document = LedgerDocument(1)
        self._blobs: dict[str, bytes] = {}
        self._tasks: dict[str, Task] = {}
        self._proposed: list[Committee] = []
        self._news = trio.Condition()
        self.stopping = trio.Event()
        self.operations: list[bytes] = []
        self.auctions = FakeAuctions(self._key, self._publish)
        self.services |= {
            SoldCapabilities: SimpleNamespace(sharing=SimpleNamespace(trusted=())),
            Readers: SimpleNamespace(
                catch_up=trio.lowlevel.checkpoint, everybody=False, list_accounts=dict
            ),
            Hirers: Hirers(),
            AgreedPrices: SimpleNamespace(list_refused=list),
            AuctionService: self.auctions,
            TaskPlanner: self.auctions,
            MarketService: self.market,
            VariableService: self.variables,
            CellService: self.cells,
            HistoryService: FakeHistory(self._tasks.values(), self.auctions),
            HookBook: self.hooks,
            StandingView: SimpleNamespace(describe=lambda *_: Standings((), 0, (), 0)),
            AwardBook: SimpleNamespace(describe=lambda _: Awards(())),
            RecordSummaries: SimpleNamespace(add_to_standings=lambda listing: listing),
        }
        for member in genesis.members:
            key = keys.parse_peer_id(member.peer)
            moves = (
                Move(COMMON, "minted", key, "free", member.free),
                Move(COMMON, "minted", key, "bonded", member.bond),
            )
            self._append([facts.Minted(account=key, moves=moves)])

    def takes_files(self, capability: str) -> bool:
        return False

    def _append(self, made: Sequence[Fact]) -> int:
        position = len(self._entries)
        self._document.apply_facts(made, 0)
        for fact in made:
            self._stake.apply(fact)
        described = tuple(describe_fact(fact) for fact in made)
        digest = hashlib.sha256(repr(described).encode()).hexdigest()
        self._entries.append(
            LogEntry(
                position=position,
                time_ms=self._time_ms,
                hash=digest,
                certified=False,
                facts=described,
            )
        )
        return position

    async def _publish(self, made: Sequence[Fact]) -> int:
        async with self._news:
            position = self._append(made)
            self._news.notify_all()
        return position

    async def fetch_log(self, peer: str | None) -> None:
        """It has all logs."""

    def at(self, committee: str) -> FakeNode:
        if committee != "main":
            raise not_found("committee", committee, "see `econode committee list`")
        return self

    async def locate(self, committee: str, name: str) -> str:
        return committee

    async def submit(self, wanted: TaskBatch) -> TasksSubmitted:
        return await self.submit_tasks(wanted)

    async def metrics(self) -> bytes:
        return b"econode_alarms 0.0\n"

    async def list_missing(self) -> list[str]:
        return self.missing

    async def committees(self) -> Committees:
        main = Committee(
            name="main",
            id="00" * 16,
            parent=None,
            state="standing",
            members=tuple(member.peer for member in self._genesis.members),
            bond=None,
            free=None,
            role="member",
        )
        return Committees(committees=(main, *self._proposed))

    async def form_committee(self, parent: str, terms: FormRequest) -> Executed:
        members = tuple(sorted(map(parse_peer, terms.members)))
        id_ = hashlib.sha256(terms.name.encode()).digest()[:16]
        fact = facts.CommitteeProposed(
            committee=id_,
            account=self._key,
            name=terms.name,
            members=members,
            bond=terms.bond,
            free=terms.free,
            deadline_ms=self._time_ms + terms.duration_ms,
        )
        self._proposed.append(
            Committee(
                name=terms.name,
                id=id_.hex(),
                parent=parent,
                state="proposed",
                members=tuple(map(keys.compute_peer_id, members)),
                bond=terms.bond,
                free=terms.free,
                role="named",
            )
        )
        return await self._order(fact)

    async def consent_committee(self, parent: str, committee: str) -> Executed:
        id_ = bytes.fromhex(committee)
        return await self._order(facts.CommitteeConsented(committee=id_, account=self._key))

    async def _order(self, fact: Fact) -> Executed:
        position = await self._publish([fact])
        return Executed(operation="00" * 32, position=position, fact=describe_fact(fact))

    def get_id(self) -> bytes:
        return bytes(16)

    async def status(self) -> Status:
        n = len(self._genesis.members)
        return Status(
            peer_id=self.peer_id,
            network=self._genesis.name,
            network_id=self._genesis.compute_network_id().hex(),
            committee="00" * 16,
            committee_name="main",
            epoch=0,
            version="0",
            n=n,
            f=compute_faults(n),
            q=compute_quorum(n),
            view=0,
            primary=self.peer_id,
            position=len(self._entries) - 1,
            head=self._entries[-1].hash,
            state_root="00" * 32,
            logs_root="00" * 32,
            stable_checkpoint=0,
            certified_position=-1,
            connected_peers=0,
            agreed_time_ms=self._time_ms,
            pending_operations=0,
            faults=0,
            rss_bytes=1,
            uptime_s=1.0,
            roles=("member",),
        )

    async def peers(self) -> Peers:
        return Peers(
            peers=tuple(
                Peer(
                    peer_id=member.peer,
                    address=member.address,
                    connected=False,
                    rtt_ms=None,
                    frames_in=0,
                    frames_out=0,
                    bytes_in=0,
                    bytes_out=0,
                    dropped=0,
                    last_error="",
                )
                for member in self._genesis.members
                if member.peer != self.peer_id
            )
        )

    async def put_blob(self, data: bytes, sealed: bool = False) -> BlobStored:
        digest = hashlib.sha256(data).hexdigest()
        self._blobs[digest] = data
        return BlobStored(digest=digest, size_bytes=len(data))

    async def put_blobs(self, blobs, sealed=False):
        return BlobsStored(blobs=tuple([await self.put_blob(data) for data in blobs]))

    async def submit_tasks(self, wanted: TaskBatch, names=()) -> TasksSubmitted:
        for request in wanted.tasks:
            if request.capability != "upper":
                raise Problem(
                    "unknown-capability",
                    f"nobody offers {request.capability!r}",
                    remedy="offered now: upper",
                    status=404,
                )
            if request.input not in self._blobs:
                raise not_found("blob", request.input)
        wanted = msgspec.structs.replace(
            wanted, budget=wanted.budget or 100, duration_ms=wanted.duration_ms or 60_000
        )
        free = self._stake.get(self._key, "free")
        needed = wanted.budget * len(wanted.tasks)
        if free < needed:
            raise Problem("insufficient-credits", f"{free} credits, {needed} are needed")
        before = len(self._entries) - 1
        ids = [await self._run(request, wanted) for request in wanted.tasks]
        self.services[Jobs].record(wanted, ids)
        return TasksSubmitted(tasks=tuple(ids), position=before)

    async def _run(self, request: TaskRequest, wanted: TaskBatch) -> str:
        task = hashlib.sha256(f"{len(self._entries)}{request.input}".encode()).digest()
        data = self._blobs[request.input]
        deadline_ms = self._time_ms + wanted.duration_ms
        output = (await self.put_blob(data.upper())).digest
        opened = facts.TaskOpened(
            task=task,
            requester=self._key,
            capability=CAPABILITY,
            input=bytes.fromhex(request.input),
            input_bytes=len(data),
            budget=wanted.budget,
            deadline_ms=deadline_ms,
        )
        ended = facts.TaskEnded(task=task, outcome="settled", output=bytes.fromhex(output))
        self._tasks[task.hex()] = Task(
            id=task.hex(),
            state="settled",
            capability="upper",
            requester=self.peer_id,
            input=request.input,
            input_bytes=len(data),
            budget=wanted.budget,
            deadline_ms=deadline_ms,
            round=0,
            opened_ms=self._time_ms,
            executor=self.peer_id,
            price=wanted.budget,
            grade="excellent",
            output=output,
            output_bytes=len(data),
        )
        await self._publish([opened])
        await self._publish([ended])
        return task.hex()

    async def tasks(self, state: TaskState | None, limit: int, cursor: str | None) -> TaskPage:
        found = [item for item in reversed(self._tasks.values()) if state in (None, item.state)]
        ids = [item.id for item in found]
        start = ids.index(cursor) if cursor in ids else 0
        rest = ids[start + limit : start + limit + 1]
        return TaskPage(tasks=tuple(found[start : start + limit]), next=rest[0] if rest else None)

    async def task(self, prefix: str) -> Task:
        found = [item for key, item in self._tasks.items() if key.startswith(prefix)]
        if len(found) != 1:
            raise not_found("task", prefix)
        return found[0]

    async def answer_task(self, prefix: str, paid_ppm: int, judged: int | None) -> Task:
        return await self._end_task(prefix, "settled", f"paid {paid_ppm}")

    async def sum_hires(self, prefix: str) -> None:
        return None

    async def explain_result(self, prefix: str) -> tuple[bytes, str, str]:
        return await self.result(prefix), "it has won the auction", ""

    async def rate_task(self, prefix: str, is_right: bool) -> Rated:
        task = await self.task(prefix)
        return Rated(task.id, task.requester, task.capability, +is_right, 1 - is_right, True)

    async def cancel_task(self, prefix: str) -> Task:
        return await self._end_task(prefix, "cancelled", "")

    async def _end_task(self, prefix: str, state: TaskState, reason: str) -> Task:
        found = await self.task(prefix)
        ended = self._tasks[found.id] = msgspec.structs.replace(found, state=state, reason=reason)
        return ended

    async def task_log(self, prefix: str, agent: str | None, offset: int) -> TaskLog:
        return TaskLog(task=prefix, state=(await self.task(prefix)).state, offset=offset)

    async def result(self, prefix: str) -> bytes:
        output = (await self.task(prefix)).output
        assert output is not None
        return self._blobs[output]

    async def stake(
        self, account: str | None, limit: int = 1_000, cursor: str | None = None
    ) -> Stake:
        known = list(self._stake.accounts()) if account is None else [parse_peer(account)]
        chosen, following = cut_page(known, bytes.hex, limit, cursor)
        totals = self._stake.totals()
        return Stake(
            position=len(self._entries) - 1,
            accounts=tuple(
                Account(
                    peer_id=keys.compute_peer_id(key),
                    free=self._stake.get(key, "free"),
                    bonded=self._stake.get(key, "bonded"),
                    locked=self._stake.get(key, "locked"),
                    escrow=self._stake.get(key, "escrow"),
                )
                for key in chosen
            ),
            transit=totals["transit"],
            treasury=totals["treasury"],
            burned=totals["burned"],
            minted=totals["minted"],
            conserved=self._stake.is_conserved(),
            next=following,
        )

    async def transfer(self, to: str, amount: int) -> Executed:
        key, free = parse_peer(to), self._stake.get(self._key, "free")
        if free < amount:
            raise Problem("insufficient-credits", f"{free} credits, {amount} are needed")
        moves = (Move(self._key, "free", key, "free", amount),)
        fact = facts.Paid(account=self._key, to=key, amount=amount, moves=moves)
        position = await self._publish([fact])
        return Executed(operation="00" * 32, position=position, fact=describe_fact(fact))

    transfer_together = transfer

    async def pay_all(self, payments: Sequence[Transfer]) -> Executed:
        for payment in payments:
            done = await self.transfer(payment.to, payment.amount)
        return done

    async def members(self) -> Members:
        members = tuple(
            CommitteeMember(
                peer_id=member.peer, address=member.address, bonded=member.bond, connected=True
            )
            for member in self._genesis.members
        )
        n = len(members)
        return Members(epoch=0, start=0, n=n, f=(n - 1) // 3, q=n, members=members)

    async def join_committee(self, bond: int | None) -> Executed:
        raise Problem("already-member", "this account is a member already", status=409)

    async def leave_committee(self) -> Executed:
        position = await self._publish([facts.MemberLeft(account=self._key)])
        fact = describe_fact(facts.MemberLeft(account=self._key))
        return Executed(operation="00" * 32, position=position, fact=fact)

    async def bond(self, amount: int) -> Executed:
        moves = (Move(self._key, "free", self._key, "bonded", amount),)
        return await self._do(facts.Bonded(account=self._key, amount=amount, moves=moves))

    async def unbond(self, amount: int) -> Executed:
        if self._stake.get(self._key, "bonded") < amount:
            raise Problem("insufficient-bond", "less is bonded than that", status=409)
        return await self._do(facts.UnbondingBegan(account=self._key, amount=amount, due_ms=5))

    async def _do(self, fact: Fact) -> Executed:
        position = await self._publish([fact])
        described = describe_fact(fact)
        return Executed(operation="00" * 32, position=position, fact=described)

    async def read_document(self) -> tuple[int, bytes]:
        return len(self._entries) - 1, self._document.snapshot()

    @contextmanager
    def watch_document(self) -> Iterator[FakeViewsWatch]:
        yield FakeViewsWatch(self)

    async def wait_position(self, position: int) -> None:
        async with self._news:
            while len(self._entries) <= position:
                await self._news.wait()

    async def capabilities(self) -> Capabilities:
        offered = OfferedBy(id=CAPABILITY.hex(), name="upper", version="1", agents=(self.peer_id,))
        return Capabilities(capabilities=(offered,))

    async def facts(self, position: int, limit: int) -> LogPage:
        entries = tuple(self._entries[position : position + limit])
        return LogPage(entries=entries, next=position + len(entries))

    async def wait_facts(self, position: int, limit: int) -> LogPage:
        await self.wait_position(position)
        return await self.facts(position, limit)

    async def submit_operation(self, statement: bytes) -> Accepted:
        self.operations.append(statement)
        return Accepted(operation=hashlib.sha256(statement).hexdigest())

    async def shutdown(self) -> None:
        self.stopping.set()


class FakeViewsWatch:
    """The whole document after each entry."""

    def __init__(self, node: FakeNode) -> None:
        self._node = node
        self._next = 0

    async def next(self) -> tuple[int, tuple[bytes, ...]]:
        await self._node.wait_position(self._next)
        position, snapshot = await self._node.read_document()
        self._next = position + 1
        return position, (snapshot,)


async def serve(home: Home, config: Config) -> None:
    """What node.main.run_node does of the API, on a fake node."""
    genesis = home.load_genesis()
    fake = FakeNode(home.load_peer_id(), genesis)
    listener = bind(config.api.address, config.api.port)
    api = Api(fake, home.load_token())
    async with trio.open_nursery() as nursery:
        port = await nursery.start(api.serve, listener)
        home.write_info(
            NodeInfo(
                pid=os.getpid(),
                peer_id=fake.peer_id,
                network_id=genesis.compute_network_id().hex(),
                api_address=config.api.address,
                api_port=port,
                listen=config.network.listen,
                started_ms=int(time.time() * 1000),
            )
        )
        nursery.start_soon(_watch_signals, fake)
        print("ready", flush=True)
        await fake.stopping.wait()
        api.stop()
        nursery.cancel_scope.deadline = trio.current_time() + 1
    home.remove_info()


async def _watch_signals(fake: FakeNode) -> None:
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        async for _ in signals:
            fake.stopping.set()
            return


def serve_home(path: Path) -> None:
    """Serve until SIGTERM or a shutdown by the API."""
    home = Home(path)
    config = load_config(home.config_path, flags=["api.port=0"])
    with home.lock():
        trio.run(serve, home, config)
