"""The node's shared memory: holds its spaces, replicates them, and expires and erases notes.

A space is a shared set of notes. Its keeper records the digest of its roster (the list of members)
in a cell, which is a small value that the committee agrees on. To scrub is to rewrite the database
file, so that no trace of erased notes remains.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Any

import trio

from identity import schema
from identity.keys import compute_peer_id
from node.feature import HistoryCut
from node.grants.purse import ASKER
from node.grants.records import Grant, SpaceLookup
from node.machine.clock import read_clock_ms
from node.memory import finder, fold, logs, writer
from node.memory.exchange import NoteExchange, Outgoing
from node.memory.local_spaces import file_rescued, open_local
from node.memory.schemas import AGENTS, PRIVATE, WAIT_MS, NotesWritten
from node.memory.sources import Sources
from node.memory.store import NoteStore
from node.memory.tables import AGENTS_TITLE, FILE, LocalSpace, NoteTables
from node.place import NodeContext
from node.problem import Problem, not_found
from node.service_set import Sample
from node.services.once import ASKED, name_request
from protocols.ledger.cells.store import CellStore
from protocols.memory.messages import FEATURE, MESSAGE_BYTES_MAX, decode_space_message
from protocols.memory.roster import (
    MEMBER_ROLES,
    SPACE_CELL_PREFIX,
    WRITING_ROLES,
)

TICK_SECONDS = 0.5
UPKEEP_SECONDS = 5.0
DEFAULT_EXPIRY_CHECK_SECONDS = 60.0
SCRUB_PAUSE_SECONDS_MAX = 40.0
"""The usual upper limit on the interval between scrubs.

The interval is 20 times the duration of the last scrub, but at most this limit. If scrubs are very
slow, the interval is 4 times their duration even beyond the limit, since searches and writes must
wait during a scrub.
"""
_SCRUB_PAUSE_FACTOR = 20
_SCRUB_PAUSE_FACTOR_MIN = 4
EXPIRED_SCRUB_SECONDS = 3_600.0
WAITING_BYTES_MAX = 4 * 1024 * 1024
"""No further message is sent to a peer for which this many bytes are queued. The peer repeats its
request later.
"""
_ASK_COPIES_SECONDS = 0.02
_CAUGHT_UP_SECONDS = 0.02
_SUCCESSOR_SECONDS = 2.0
_HAND_OVER_SECONDS = 20.0
_HAND_OVER_LOG_MS = 5_000
_WINDOW_BYTES = 1 << 20


class MemoryService:
    """The spaces of one node. Methods may raise Problem, and may be cancelled."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._me = node.key.public
        self.store = NoteStore(node.home.path / FILE)
        self.sources = Sources(node)
        self._streams = node.transport.open_side(
            FEATURE, MESSAGE_BYTES_MAX, self._handle_frame, lambda _: None
        )
        self._exchange: NoteExchange | None = None
        self._is_indexed = False
        self._written = self._searches = self._used_bytes = 0

    async def load(self) -> None:
        await self.store.open(self._node.key, self._node.config.storage.memory_bytes_max)
        with suppress(Problem):  # an alarm reports it
            self._exchange = await self.store.run(NoteExchange, self.sources.verify_citation)
            await self.store.run(open_local, self._node.genesis.compute_origin(), PRIVATE, PRIVATE)
            await self._renew_index()

    async def rewind(self, cut: HistoryCut) -> None:
        """After a rollback of the ledger, lower the known revisions so that its rosters apply."""
        if cut.is_main:
            await self.store.run(_lower_revisions, cut.place.chain.state.books.cells)

    async def _renew_index(self) -> None:
        await self.store.run(fold.renew_index)
        self._is_indexed = True

    async def run(self) -> None:
        if self._exchange is None:
            return
        async with trio.open_nursery() as nursery:
            await nursery.start(self._streams.run)
            nursery.start_soon(self._run_maintenance)
            while True:
                if any(space.is_replicated for space in self.list_spaces()):
                    with suppress(Problem):
                        await self.tick()
                self._node.dial(FEATURE, self._list_partners())
                await trio.sleep(TICK_SECONDS)

    def list_alarms(self) -> Iterator[str]:
        if (trouble := self.store.last_failure) is not None:
            yield f"{trouble.detail}; {trouble.remedy}"

    def list_warnings(self) -> Iterator[str]:
        if self._used_bytes >= self._node.config.storage.memory_bytes_max:
            yield "the spaces are full and take no new notes: raise [storage] memory_bytes_max"

    def list_samples(self) -> Iterator[Sample]:
        received = self._exchange.received_bodies if self._exchange else 0
        yield "econode_memory_spaces", (), len(self.list_spaces())
        yield "econode_memory_bytes", (), self._used_bytes
        yield "econode_memory_written_total", (), self._written
        yield "econode_memory_received_total", (), received
        yield "econode_memory_searches_total", (), self._searches

    # --- for requests -------------------------------------------------------------------------

    def list_spaces(self) -> list[LocalSpace]:
        """The spaces that the current request's API token may see."""
        asker = ASKER.get()
        tables = self.store.tables
        spaces = tables.spaces.values() if tables else ()
        return [space for space in spaces if asker is None or _may_open(asker.grant, space)]

    def choose_default(self) -> str:
        """The space for the notes of an agent with the request's token, if it names none."""
        names = [space.name for space in self.list_spaces() if space.is_private]
        return names[0] if len(names) == 1 else PRIVATE

    async def prepare_for_agent(self) -> None:
        """Make the agents' space at the kept token's first request. Other nodes never show it."""
        if (asker := ASKER.get()) and asker.grant.is_kept:
            spaces = self.store.get_tables().spaces.values()
            if not any(space.title == AGENTS_TITLE for space in spaces):
                origin = self._node.genesis.compute_origin()
                await self.store.run(open_local, origin, AGENTS_TITLE, AGENTS)

    def find(self, name: str) -> LocalSpace:
        """The space with this name or address, if the request's API token may use it."""
        self.store.get_tables()
        for space in self.list_spaces():
            has_address = "/" in name and not space.is_left
            if name == space.name or (has_address and name == render_address(space)):
                self._refresh_roster_digest(space)
                return space
        asker = ASKER.get()
        if asker and asker.grant.is_kept and name == PRIVATE:
            detail = f"the space {PRIVATE!r} is the owner's, and closed to agents"
            remedy = "leave `space` out, or ask the owner to run: econode token mcp --private"
            raise Problem("not-allowed", detail, remedy=remedy, status=403)
        if asker and not asker.grant.is_kept and name not in asker.grant.spaces:
            raise Problem(
                "not-allowed",
                f"the API token {asker.grant.name!r} was not made for the space {name!r}",
                remedy=f"ask the node's owner for one: econode token new NAME --space {name}",
                status=403,
            )
        raise not_found("space", name, "see `econode space list`; `new` and `join` add one")

    async def write(
        self,
        space: LocalSpace,
        drafts: Sequence[writer.ValidatedNote],
        copies: int,
        wait_ms: int,
        raw_body: bytes,
    ) -> NotesWritten:
        """Write all drafts or none. `raw_body` is the request's body: a request that is repeated
        with the same idempotency key and body writes nothing a second time.
        """
        request = name_request(space.number.to_bytes(8) + raw_body).hex() if ASKED.get() else ""
        result = await self.change(space, copies, wait_ms, writer.add, drafts, request=request)
        self._written += len(drafts)
        return result

    async def change(
        self,
        space: LocalSpace,
        copies: int,
        wait_ms: int,
        work: Callable[..., writer.Written],
        *arguments: Any,
        **keywords: Any,
    ) -> NotesWritten:
        """Run `work`, a write function of `writer`; announce the change, and wait up to `wait_ms`
        until `copies` other members hold it."""
        check_copies(space, copies)
        result = await self.store.run(work, space, *arguments, now_ms=read_clock_ms(), **keywords)
        if not space.is_private:
            await self.tick()
        holders = await self._wait_replicated(space, result.log, copies, wait_ms)
        return NotesWritten(tuple(id_.hex() for id_ in result.ids), holders)

    async def wait_copies(self, space: LocalSpace, written: str, copies: int, wait_ms: int) -> int:
        """Wait until `copies` other members hold this node's write with the id `written`. Returns
        how many do."""
        log = await self.store.run(_find_log_of, space, bytes.fromhex(written)) if copies else None
        if log is None:
            return 0
        return await self._wait_replicated(space, log, copies, wait_ms)

    async def hand_over(self, space: LocalSpace) -> bool:
        """Wait until other members confirm that they hold all notes that this node has of a space.
        False if they have not done so in time."""
        held = await self.store.run(logs.list_with_bodies, space)
        others = (key for key in space.members if key != self._me and space.may_read(key))
        if held and not (space.may_read(self._me) and any(map(self.is_connected, others))):
            return False
        with trio.move_on_after(_HAND_OVER_SECONDS):
            await self.tick()
            for log in held:
                if not await self._wait_replicated(space, log, 1, _HAND_OVER_LOG_MS):
                    return False
            return True
        return False

    async def _wait_replicated(
        self, space: LocalSpace, log: logs.LogRow, copies: int, wait_ms: int
    ) -> int:
        holders = 0
        with trio.move_on_after(wait_ms / 1_000):
            pause = _ASK_COPIES_SECONDS
            while holders < copies:
                await trio.sleep(pause)
                pause = min(pause * 1.5, TICK_SECONDS)
                holders, requests = await self._call_exchange(
                    [space], NoteExchange.count_copies, space, log
                )
                self._send(requests)
        return holders

    async def wait_for(self, space: LocalSpace, after: str | None) -> None:
        """Wait until the note or document operation whose id begins with `after` has arrived."""
        if after is None:
            return
        with trio.move_on_after(WAIT_MS / 1_000):
            while True:
                version = space.version
                if await self.store.run(finder.has_arrived, space, after):
                    return
                await self.wait_change(space, version)
        raise Problem(
            "not-arrived",
            f"the write {after} did not reach this node within {WAIT_MS // 1_000} seconds",
            remedy=f"see who is connected: econode space show {space.name}",
            status=504,
        )

    async def wait_caught_up(self, space: LocalSpace) -> None:
        """Wait until this node has pulled the notes of a connected writer. Also returns if no
        writer is connected, or if this node may not read the space.
        """
        writers = [
            peer
            for peer in space.members
            if space.get_role(peer) in WRITING_ROLES and peer != self._me
        ]
        while space.may_read(self._me) and any(map(self.is_connected, writers)):
            if await self._call_exchange([space], NoteExchange.has_caught_up, space):
                return
            await trio.sleep(_CAUGHT_UP_SECONDS)

    async def wait_successor(self, space: LocalSpace, key: str) -> None:
        """Wait briefly for the body of the note that replaces the one under `key`. A log entry
        arrives before its body, and the key would seem unused in between."""
        with trio.move_on_after(_SUCCESSOR_SECONDS):
            while True:
                version = space.version
                if not await self.store.run(finder.lacks_successor, space, key):
                    return
                await self.wait_change(space, version)

    async def wait_change(self, space: LocalSpace, version: int) -> None:
        """Wait until the space's version differs from `version`."""
        while space.version == version:
            await self.store.news.wait()

    def begin_search(self, space: LocalSpace) -> dict[bytes, int]:
        """Return the members' reputations, by which a search orders untrusted authors, and count
        the search. Raises Problem while the search index is outdated.
        """
        if not self._is_indexed:
            detail = "the search index could not be rebuilt for this release yet"
            remedy = "see the alarm in `econode status`; the node keeps trying"
            raise Problem("index-outdated", detail, remedy=remedy, status=503)
        self._searches += 1
        reputation = self._node.main.chain.state.reputation
        return {key: reputation.score_ppm(key) for key in space.members}

    def is_connected(self, peer: bytes) -> bool:
        return self._streams.can_reach(peer)

    # --- replication --------------------------------------------------------------------------

    async def tick(self) -> None:
        """Read the current roster digests from the keepers' cells, and announce changes to
        peers."""
        spaces = self.store.get_tables().spaces.values()
        self._send(await self._call_exchange(spaces, NoteExchange.tick, trio.current_time()))

    async def _handle_frame(self, peer: bytes, frame: bytes) -> int:
        message = decode_space_message(frame)
        space = self.store.tables and self.store.tables.spaces.get(message.space)
        if self._exchange is not None and space and self._can_queue_for(peer):
            with suppress(Problem):  # an alarm reports it
                arguments = (peer, message, trio.current_time())
                self._send(
                    await self._call_exchange([space], NoteExchange.handle, *arguments, asker=peer)
                )
        return _WINDOW_BYTES

    async def _call_exchange(
        self,
        spaces: Iterable[LocalSpace],
        method: Callable[..., Any],
        *arguments: Any,
        asker: bytes = b"",
    ) -> Any:
        """Call a method of `NoteExchange`, the replication logic, in the database's thread. Its
        last argument is the set of these spaces' reachable peers.
        """
        exchange = self._exchange
        peers = {asker} if asker else set()
        assert exchange is not None
        for space in spaces:
            self._refresh_roster_digest(space)
            peers.update(space.members, [space.keeper], exchange.list_followers(space))
        reachable = {peer for peer in peers if peer != self._me and self._streams.can_reach(peer)}
        return await self.store.run(lambda _: method(exchange, *arguments, reachable))

    def _send(self, outgoing: Outgoing) -> None:
        for peer, message in outgoing:
            if self._can_queue_for(peer):
                self._streams.send(peer, schema.encode(message))

    def _can_queue_for(self, peer: bytes) -> bool:
        return self._streams.count_waiting_bytes(peer) < WAITING_BYTES_MAX

    def _refresh_roster_digest(self, space: LocalSpace) -> None:
        state = self._node.main.chain.state
        cell = state.books.cells.get(space.keeper, SPACE_CELL_PREFIX + space.title, state.time_ms)
        if cell is not None and len(cell.value) == 32:
            space.follow(cell.value, cell.revision)
        else:
            space.follow(None, 0)

    def _list_partners(self) -> list[bytes]:
        """The peers to connect to, by priority: keepers first, then each space's members in key
        order, starting after this node's key, so that the members of a large space form a ring."""
        spaces = [space for space in self.list_spaces() if space.is_replicated]
        priorities = dict.fromkeys((space.keeper for space in spaces), -1)
        for space in spaces:
            members = [key for key, member in space.members.items() if member.role in MEMBER_ROLES]
            for priority, key in enumerate(sorted(members, key=lambda key: (key <= self._me, key))):
                priorities[key] = min(priority, priorities.get(key, priority))
        return [key for key in sorted(priorities, key=priorities.__getitem__) if key != self._me]

    async def _run_maintenance(self) -> None:
        """Expire notes, and rewrite the file after some were erased."""
        next_default_expiry = next_scrub = next_expired_scrub = 0.0
        while True:
            await trio.sleep(UPKEEP_SECONDS)
            now = trio.current_time()
            is_default_expiry_due = now >= next_default_expiry
            if is_default_expiry_due:
                next_default_expiry = now + DEFAULT_EXPIRY_CHECK_SECONDS
            if is_default_expiry_due and not self._is_indexed:
                with suppress(Problem):  # an alarm reports it
                    await self._renew_index()
            for space in self.list_spaces():
                with suppress(Problem):  # an alarm reports it
                    applies_default_expiry = is_default_expiry_due and await self._call_exchange(
                        [space], NoteExchange.has_caught_up, space
                    )
                    await self.store.run(
                        writer.expire, space, read_clock_ms(), applies_default_expiry
                    )
            with suppress(Problem):  # a warning or an alarm reports it
                origin = self._node.genesis.compute_origin()
                await self.store.run(file_rescued, origin, read_clock_ms())
            began = trio.current_time()
            has_tried_scrub = True
            with suppress(Problem):  # an alarm reports it; the retry waits for the usual pause
                self._used_bytes = await self.store.run(NoteTables.count_bytes)
                began = trio.current_time()
                if began >= next_scrub and await self.store.run(
                    _scrub_if_due, began >= next_expired_scrub
                ):
                    next_expired_scrub = began + EXPIRED_SCRUB_SECONDS
                else:
                    has_tried_scrub = False
            if has_tried_scrub:
                scrub_s = trio.current_time() - began
                usual_pause_s = min(_SCRUB_PAUSE_FACTOR * scrub_s, SCRUB_PAUSE_SECONDS_MAX)
                next_scrub = began + max(usual_pause_s, _SCRUB_PAUSE_FACTOR_MIN * scrub_s)


def check_copies(space: LocalSpace, copies: int) -> None:
    """Raise Problem, before a write, if the space has fewer than `copies` other members."""
    others = max(sum(member.role in MEMBER_ROLES for member in space.members.values()) - 1, 0)
    if copies > others:
        detail = f"expected at most {others} copies in {space.name}, got {copies}"
        remedy = "copies are counted among the other members; nothing was written"
        raise Problem("invalid-request", detail, where="copies", remedy=remedy)


def render_address(space: LocalSpace) -> str:
    return f"{compute_peer_id(space.keeper)}/{space.title}"


def make_lookup(node: NodeContext) -> SpaceLookup:
    return SpaceLookup(lambda name: _name_for_tokens(node.services[MemoryService].find(name)))


def _may_open(grant: Grant, space: LocalSpace) -> bool:
    if space.is_left or space.is_for_forgotten:  # a token must not find what was taken from it
        return False
    return (grant.is_kept and space.name != PRIVATE) or _name_for_tokens(space) in grant.spaces


def _name_for_tokens(space: LocalSpace) -> str:
    """The name by which API tokens refer to a space: its address. The space's name on this node
    would be unsafe, because the owner can later give that name to another space.
    """
    return space.name if space.is_private else render_address(space)


def _find_log_of(tables: NoteTables, space: LocalSpace, id_: bytes) -> logs.LogRow | None:
    select = f"SELECT l.id FROM {fold.NOTES} WHERE n.space = ? AND n.id = ?"
    return logs.find_log(tables, space, tables.one(select, space.number, id_))


def _lower_revisions(tables: NoteTables, cells: CellStore) -> None:
    with tables.change():
        for space in tables.spaces.values():
            cell = cells.get(space.keeper, SPACE_CELL_PREFIX + space.title)
            space.revision = min(space.revision, (cell or cells).revision)
            update = "UPDATE spaces SET revision = ? WHERE number = ?"
            tables.all(update, space.revision, space.number)


def _scrub_if_due(tables: NoteTables, also_expired: bool) -> bool:
    is_due = tables.get_setting("must_scrub") or (
        also_expired and tables.get_setting("should_scrub")
    )
    if is_due:
        tables.scrub()
        tables.put_setting("should_scrub", 0)
    return bool(is_due)
