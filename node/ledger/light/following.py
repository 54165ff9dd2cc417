"""Keeps a light node's state current, from updates that the committee's members send it.

A light node does not hold the log. Each update, a "brief", covers its own account and tasks, and
counts once enough members agree on it (the sans-I/O `BriefFollower` decides that). This module
stores briefs in the ledger, loads them into the state, and notifies the listeners. It also asks
members about other accounts and the market.
"""

import hashlib
import logging
from collections import deque
from collections.abc import Callable
from contextlib import suppress

import trio

from crdt.exchange import LogEntries
from crdt.facts import decode_fact
from identity import schema
from identity.errors import InvalidBytes
from node.ledger.epoch_ends import read_kept
from node.ledger.excerpts import ExcerptStore, to_batch
from node.ledger.ledger import Ledger
from node.ledger.light.logs import LightLogs
from node.ledger.light.seat import LightSeat
from node.ledger.states import build_ends
from node.logger.lines import about
from node.machine.clock import read_timer_ms
from node.network.links.transport import Transport
from node.pbft.driver import Driver
from node.problem import Problem
from protocols.bounded import put_newest
from protocols.ledger.briefs.content import Brief, BriefedAccount, BriefedEntry
from protocols.ledger.briefs.excerpt import Excerpt
from protocols.ledger.briefs.follower import BriefFollower, Update
from protocols.ledger.briefs.messages import (
    FEATURE,
    PAYLOAD_BYTES_MAX,
    Question,
    Subscribed,
    ToLight,
)
from protocols.ledger.briefs.polls import Items
from protocols.ledger.chain import Chain
from protocols.ledger.proofs import light
from protocols.ledger.task_rules.rows import make_task_row
from protocols.pbft.core import Core
from protocols.router import AnyHop
from protocols.step import BatchToStore, Transferred

logger = logging.getLogger("econode.light")

TICK_SECONDS = 0.25
MARKET_FRESH_SECONDS = 1.0
"""How long a fetched list of sellers counts as fresh."""
BEHIND_SECONDS_MAX = 60.0
REQUESTERS_MAX = 16_384
ACCOUNT_LOOKUPS_MAX = 4
"""The most unknown peers whose accounts are looked up at once."""
WAIT_SECONDS_MAX = 10.0
"""The longest wait for members that agree on an answer."""


class LightFollowing:
    """Follows one committee for a light node. Await `load`, then `run`."""

    def __init__(
        self,
        chain: Chain,
        core: Core,
        driver: Driver,
        transport: Transport,
        ledger: Ledger,
        logs: LightLogs,
    ) -> None:
        self._chain = chain
        self._driver = driver
        self._transport = transport
        self._ledger = ledger
        self.logs = logs
        self._me = core.me
        self.seat = LightSeat(core, self.is_current)
        self.on_members_changed: Callable[[], None] = lambda: None
        """Called when the members have changed."""
        self._store = ExcerptStore(ledger, core.committee.id)
        self._follower = BriefFollower(core.committee, core.me)
        self._excerpt = Excerpt()
        self._updates: deque[Update] = deque()
        self._unconfirmed_peers: set[bytes] = set()
        """Connected peers that have not yet confirmed that they support light nodes' messages."""
        self._requesters: dict[bytes, bytes] = {}
        self.known_accounts: dict[bytes, None] = {}
        """Peers that the members have confirmed to be accounts."""
        self._lookup_limiter = trio.CapacityLimiter(ACCOUNT_LOOKUPS_MAX)
        self._changed = trio.Event()
        self._has_updates = trio.Event()
        self._market_lock = trio.Lock()
        self._market_fetched_s = float("-inf")
        self._last_current_s = trio.current_time()
        self._lost_position = 0
        """A log position that this node has seen, but that the committee's only member has lost
        since; 0 if there is none. Such a loss means that the ledger has split.
        """

    def is_current(self) -> bool:
        """Whether this node follows the members, and no whole new state waits to be applied."""
        return self._follower.is_following and not any(update.is_whole for update in self._updates)

    async def load(self) -> None:
        """Resume where the ledger ends. Raises EconodeError."""
        committee = self._follower.committee
        brief = await self._store.load()
        for end in await read_kept(self._ledger, committee.id):
            committee = light.follow_end(committee, end)
        self.seat.enter(committee)
        self._follower = BriefFollower(committee, self._me)
        if brief is not None:
            self._excerpt.apply(brief)
            self._follower = BriefFollower(committee, self._me, brief.position, self._excerpt.tasks)
            self._follower.head = brief.head
            self._load_excerpt()

    async def run(self) -> None:
        """Follow until cancelled. Raises LedgerError, or InvalidBytes for a brief that the members
        agree on and this program cannot read."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._apply_updates)
            nursery.start_soon(self._probe_new_peers)
            while True:
                self._follower.on_timer(read_timer_ms())
                if self.is_current():
                    self._last_current_s = trio.current_time()
                self._drain_follower()
                await trio.sleep(TICK_SECONDS)

    def handle(self, peer: bytes, message: AnyHop) -> None:
        """Handle a peer's message: entries of peers' logs, or a member's message to light nodes."""
        if isinstance(message, LogEntries):
            self.logs.handle(peer, message)
        if not isinstance(message, ToLight) or message.committee != self._follower.committee.id:
            return
        if isinstance(message, Subscribed) and self._follower.committee.is_member(peer):
            self.seat.core.clock.compare(peer, message.clock_ms, read_timer_ms())
            if message.lost and self._follower.committee.n == 1:
                self._report_split(message.lost)
                return
        try:
            self._follower.handle(peer, message, read_timer_ms())
        finally:
            self._drain_follower()

    def _report_split(self, position: int) -> None:
        if not self._lost_position:
            self._lost_position = position
            logger.error(
                "ALARM: the ledger has split at or before position %d; see `econode status`",
                position,
                extra=about("briefs_contradicted", position=position),
            )

    def explain_split(self) -> Problem | None:
        """The Problem that stops this node from signing if the ledger has split; else None."""
        if not self._lost_position:
            return None
        return Problem(
            "ledger-split",
            f"the ledger has split at or before position {self._lost_position}:"
            " the only member has lost"
            " what this light node saw there, so this node makes no payments",
            remedy="note this node's last operations (`econode ledger log`), which may be lost."
            " Then stop it, move ledger.sqlite3 out of its home, and start it again",
            status=503,
        )

    def note_link(self, peer: bytes, is_up: bool) -> None:
        """Record that the connection to `peer` came up or went down."""
        if is_up:
            self._unconfirmed_peers.add(peer)
        else:
            self._unconfirmed_peers.discard(peer)
            self._follower.on_link(peer, False, read_timer_ms())
        self._drain_follower()

    def list_alarms(self) -> list[str]:
        committee = self._follower.committee
        if (split := self.explain_split()) is not None:
            return [f"{split.detail}; {split.remedy}"]
        if committee.is_member(self._me):
            alarm = (
                "this account is a member, but its node is a light one and does not vote. Set"
                " [network] light to false and move ledger.sqlite3 away"
            )
            return [alarm]
        if self.is_current() or trio.current_time() <= self._last_current_s + BEHIND_SECONDS_MAX:
            return []
        alarm = (
            f"this light node has not followed its network for {BEHIND_SECONDS_MAX:.0f} s or"
            f" more, and does no work: {committee.q} members must tell it the same, and"
            f" {len(self.list_members())} are linked. See `econode peers`"
        )
        return [alarm]

    async def ask(
        self, question: Question, subject: bytes = b"", peer: bytes | None = None
    ) -> Items:
        """Ask the members a question, and return the answer on which f+1 of them agree.

        With `peer`, only that peer is asked. Members answer only if their log has reached this
        node's newest brief. Raises Problem.
        """
        with trio.move_on_after(WAIT_SECONDS_MAX):
            await self._wait_until(self.is_current)
            while True:
                since = self._chain.get_position()
                poll = self._follower.ask(question, read_timer_ms(), subject, 0, since, peer)
                self._drain_follower()
                await self._wait_until(lambda poll=poll: poll.is_over)  # type: ignore[misc]
                if poll.items is not None or peer is not None:
                    return poll.items or ()
                await trio.sleep(TICK_SECONDS)
        committee = self._follower.committee
        raise Problem(
            "members-away",
            f"this light node got no matching answers in {WAIT_SECONDS_MAX:.0f} s: it is linked to"
            f" {len(self.list_members())} of {committee.n} members, and needs {committee.q}",
            remedy="see `econode peers` and `econode status`, then try again",
            status=503,
        )

    def get_requester(self, task: bytes) -> bytes | None:
        """The buyer of a task that appeared in a recent brief, or None. The ledger cannot tell,
        since it holds only the tasks that this node bought.
        """
        return self._requesters.get(task)

    def list_members(self) -> list[bytes]:
        """The members that can be asked now."""
        return self._follower.list_members()

    async def read_account(self, key: bytes) -> BriefedAccount | None:
        """Any account; None if it never held credits. Raises Problem."""
        return next(map(_decode_account, await self.ask("account", key)), None)

    async def look_up_peer(self, peer: bytes) -> None:
        """Ask the members whether an unknown peer has an account, and if so add it to
        `known_accounts`.

        A lookup that finds no account keeps its slot for a while, so that peers without an account
        cannot make this node flood the members.
        """
        with suppress(Problem), trio.move_on_after(WAIT_SECONDS_MAX):
            async with self._lookup_limiter:
                tab = self._chain.state.books.tabs.get(peer, self._me)
                if tab or await self.read_account(peer):
                    put_newest(self.known_accounts, peer, None, REQUESTERS_MAX)
                else:
                    await trio.sleep(MARKET_FRESH_SECONDS)

    async def refresh_market(self, age_s_max: float = MARKET_FRESH_SECONDS) -> None:
        """Fetch the list of sellers and their logs, unless that was done in the last `age_s_max`
        seconds. Raises Problem.
        """
        async with self._market_lock:
            if trio.current_time() < self._market_fetched_s + age_s_max:
                return
            market = tuple(map(_decode_account, await self.ask("market")))
            await self.logs.fetch([row.key for row in market if row.key != self._me])
            self._market_fetched_s = trio.current_time()
            if market != self._excerpt.market:
                self._excerpt.market = market
                self._load_excerpt()

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            await self._changed.wait()

    def _drain_follower(self) -> None:
        follower = self._follower
        sends = follower.sends
        follower.sends = []
        for send in sends:
            self._driver.send(send)
        self._updates += follower.updates
        follower.updates = []
        if self._updates or follower.ends:
            self._has_updates.set()
        self._wake_waiters()

    def _wake_waiters(self) -> None:
        self._changed.set()
        self._changed = trio.Event()

    async def _probe_new_peers(self) -> None:
        """Ask each new peer whether it supports light nodes, before sending it their messages:
        a peer without that support would count them as protocol faults.
        """

        async def greet(peer: bytes) -> None:
            while peer in self._unconfirmed_peers:
                is_supported = await self._transport.features.ask(peer, FEATURE)
                if is_supported and peer in self._unconfirmed_peers:
                    self._unconfirmed_peers.remove(peer)
                    self._follower.on_link(peer, True, read_timer_ms())
                    self._drain_follower()
                    break
                await trio.sleep(TICK_SECONDS)
            in_progress.remove(peer)

        in_progress: set[bytes] = set()
        async with trio.open_nursery() as nursery:
            while True:
                for peer in self._unconfirmed_peers - in_progress:
                    in_progress.add(peer)
                    nursery.start_soon(greet, peer)
                await self._changed.wait()

    async def _apply_updates(self) -> None:
        """Apply updates as they arrive: to the ledger's queue, then the state, then listeners."""
        while True:
            await self._has_updates.wait()
            self._has_updates = trio.Event()
            await self._enter_epochs()
            await self._ledger.wait_room(0)
            updates = self._updates
            self._updates = deque()
            for update in updates:
                self._store_update(update)
            if updates:
                self._load_excerpt()
            for entry in (entry for update in updates for entry in update.entries):
                self._driver.notify_listeners(_to_executed(entry))
            # Announce the replaced state last. Otherwise this node's account would give up on
            # operations that a later brief in this list shows to be executed.
            if any(update.is_whole for update in updates):
                self._driver.notify_listeners(self._to_transferred(updates[-1].brief))
            self._wake_waiters()

    async def _enter_epochs(self) -> None:
        ends = self._follower.ends
        self._follower.ends = []
        if ends:
            committee = self._follower.committee
            await self._ledger.change([build_ends(committee.id, ends)])
            self.seat.enter(committee)
            self._load_excerpt()
            self.on_members_changed()

    def _store_update(self, update: Update) -> None:
        brief = update.brief
        had_brief = self._excerpt.brief is not None
        self._excerpt.apply(brief)
        for id_, _ in brief.tasks:
            put_newest(self._requesters, id_, self._excerpt.tasks[id_].requester, REQUESTERS_MAX)
        tasks = self._excerpt.tasks.values() if update.gap else ()
        self._store.put(
            update, [make_task_row(task) for task in tasks if task.requester == self._me]
        )
        if update.gap and had_brief:
            logger.warning(
                "the members no longer hold what happened between log positions %d and %d, while"
                " this light node was away: tasks that ended then are not listed",
                *update.gap,
                extra=about("briefs_missed", position=brief.position),
            )

    def _load_excerpt(self) -> None:
        """Load the briefs' data (the excerpt) into the state that all services read."""
        if self._excerpt.brief is not None:
            books = self._chain.state.make_books(self.seat.core.committee)
            self._excerpt.fill(books)
            self._chain.load_books(books, self._excerpt.brief.head)

    def _to_transferred(self, brief: Brief) -> Transferred:
        """The event that tells listeners that the state was replaced, so that they reread it."""
        # A light node has no snapshot, so the event's snapshot fields stay empty.
        where = (self._follower.committee.id, brief.position, b"", brief.head)
        return Transferred(*where, b"", 0, b"", b"", (), ())


def _to_executed(entry: BriefedEntry) -> BatchToStore:
    batch = to_batch(entry)
    return BatchToStore(
        batch.committee,
        batch.position,
        batch.digest,
        batch.time_ms,
        batch.operations,
        operation_digests=tuple(hashlib.sha256(data).digest() for data in batch.operations),
        proof=(),
        entry=batch.entry,
        facts=tuple(map(decode_fact, entry.facts)),
    )


def _decode_account(data: bytes) -> BriefedAccount:
    try:
        return schema.decode(data, BriefedAccount, size_max=PAYLOAD_BYTES_MAX)
    except InvalidBytes as error:
        raise Problem(
            "program-too-old",
            f"the members describe an account in a form that this program cannot read: {error}",
            remedy="install the release that the members run",
            status=503,
        ) from None


def refuse_light(action: str) -> Problem:
    """The refusal of a request that needs the whole log."""
    return Problem(
        "light-node",
        f"{action} needs the whole log, and this is a light node: it knows only its own account and"
        " tasks, and who sells what",
        remedy="use a node that joined without --light",
        status=409,
    )
