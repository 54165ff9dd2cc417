"""Creates, joins and leaves spaces (shared sets of notes), and changes their rosters.

A roster lists a space's members and their roles. The space's keeper, the account that created it,
records the roster's digest in a cell: a small value that the committee agrees on. A regard is this
owner's local choice to trust, distrust or mute an author.
"""

import hashlib
import secrets
from collections.abc import Callable, Iterator
from typing import Literal

import trio
from msgspec.structs import replace

from identity import schema
from identity.errors import InvalidBytes
from identity.keys import compute_peer_id, parse_peer_id
from node.ledger.light.following import refuse_light
from node.memory import finder, fold, logs, schemas, writer
from node.memory.local_spaces import add_suffix, choose_name
from node.memory.service import MemoryService, render_address
from node.memory.tables import LocalSpace, NoteTables
from node.place import NodeContext
from node.problem import Problem, not_found
from node.services.orders import order, require_rules
from protocols.ledger.cells.store import Cell
from protocols.ledger.named_rules import SINCE
from protocols.ledger.operations.cells import WriteCell
from protocols.memory import roster as rosters
from protocols.memory.roster import SPACE_CELL_PREFIX, Roster, RosterMember

SPACES_MAX = 64
REGARDS_MAX = 256
"""The most accounts that an owner may trust, distrust or mute in one space."""
_CELL_SECONDS = 2.0
"""How long to wait for a space's cell to appear: this node may see it a moment after the keeper's
node does.
"""


class SpaceKeeper:
    """Carries out the owner's requests to create, join, leave and change spaces. Methods may raise
    Problem, and may be cancelled.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._me = node.key.public
        self._memory = node.services[MemoryService]
        self._store = self._memory.store
        self._lock = trio.Lock()

    def list_warnings(self) -> Iterator[str]:
        """Warn of accounts that could add themselves to this node's spaces.

        Before version 5 of the rules, an account that `econode cell allow` has named (to share a
        lock, say) may write all of this account's cells, and so a roster's digest.
        """
        own_spaces = [
            space
            for space in self._memory.list_spaces()
            if space.keeper == self._me and space.roster
        ]
        own_spaces = [space for space in own_spaces if space.is_replicated]
        if not own_spaces:
            return
        books = self._node.main.chain.state.books
        if books.rules.reserved_cells:
            return
        for owner, deputy in sorted(books.cells.writers):
            if owner == self._me and (
                names := [space.name for space in own_spaces if not space.may_read(deputy)]
            ):
                account = compute_peer_id(deputy)
                yield (
                    f"{account} may write this account's cells, and so can let itself into"
                    f" {', '.join(names)}: make it a member, or run `econode cell deny {account}`"
                )

    async def create(self, request: schemas.SpaceOrder) -> LocalSpace:
        if "/" in request.name:
            detail = f"expected a name without a slash, got {request.name!r}"
            raise Problem("invalid-request", detail, where="name")
        async with self._lock:
            if self._find_roster_cell(self._me, request.name) is not None:
                raise Problem(
                    "name-taken",
                    f"this account keeps a space {request.name!r} already",
                    remedy=f"join it: econode space join"
                    f" {compute_peer_id(self._me)}/{request.name};"
                    f" or free the name: econode cell delete {SPACE_CELL_PREFIX}{request.name}",
                    status=409,
                )
            self._check_no_copy(request.name)
            space = await self._ensure_local_space(self._me, request.name, request.name)
            quota = (rosters.NOTES_DEFAULT, rosters.BYTES_DEFAULT)
            first_roster = Roster(
                space.id, bytes(16), False, *quota, 0, (RosterMember(self._me, "editor"),)
            )
            try:
                await self._publish_roster(
                    space, _apply_settings(space.roster or first_roster, request), revision=0
                )
            except Problem as problem:
                if space.roster is None and problem.status < 500:
                    await self._store.run(NoteTables.drop_space, space)
                raise
        return space

    async def join(self, request: schemas.SpaceJoin) -> LocalSpace:
        keeper_id, _, title = request.address.rpartition("/")
        keeper = parse_peer_id(keeper_id)
        with trio.move_on_after(_CELL_SECONDS):
            while self._find_roster_cell(keeper, title) is None:
                await trio.sleep(_CELL_SECONDS / 20)
        if self._find_roster_cell(keeper, title) is None:
            raise not_found("space", request.address, "ask its keeper for: econode space show NAME")
        async with self._lock:
            space = await self._ensure_local_space(keeper, title, request.name or title)
        with trio.move_on_after(request.wait_ms / 1_000):
            await self._wait_for_roster(space)
            await self._memory.wait_caught_up(space)
        return space

    async def leave_space(self, space: LocalSpace) -> str | None:
        """Erase a space here, unless it may have notes that exist nowhere else. Returns the name
        of the copy that then stays."""
        was_left = space.is_left
        is_copy = was_left or space.is_for_forgotten
        if not is_copy:
            _check_shared(space)
        async with self._lock:
            is_gone = self._store.get_tables().spaces.get(space.id) is not space
            if is_gone or space.is_left != was_left:  # a repeated request must not erase the copy
                raise not_found("space", space.name, "this node has just left it")
            space.is_leaving = True
            try:
                if is_copy or await self._memory.hand_over(space):
                    await self._store.run(NoteTables.drop_space, space)
                    return None
                await self._store.run(_keep_copy, space)
                return space.name
            finally:
                space.is_leaving = False

    def _check_no_copy(self, title: str) -> None:
        """A new space would get the id of the one that was left, and publish its notes."""
        for space in self._store.get_tables().spaces.values():
            if space.is_left and (space.keeper, space.title) == (self._me, title):
                detail = f"this node keeps the notes of an earlier space {title!r} as {space.name}"
                remedy = f"choose another name, or erase them: econode space leave {space.name}"
                raise Problem("name-taken", detail, remedy=remedy, status=409)

    async def change(self, request: schemas.SpaceOrder) -> LocalSpace:
        space = self._memory.find(request.name)
        await self._revise_roster(space, lambda _, roster: _apply_settings(roster, request))
        return space

    async def set_role(self, space: LocalSpace, account: bytes, role: schemas.Role) -> None:
        if account == space.keeper and role != "editor":
            raise Problem("invalid-request", "a space's keeper stays an editor", where="account")
        is_known = account in space.members or space.may_read(account)
        if role not in rosters.MEMBER_ROLES and not is_known:
            raise not_found("member", compute_peer_id(account), "see `econode space show`")

        def revise(tables: NoteTables, roster: Roster) -> Roster:
            return rosters.set_role(
                roster, account, role, logs.list_log_lengths(tables, space, account)
            )

        await self._revise_roster(space, revise)

    async def set_regard(self, space: LocalSpace, account: bytes, regard: schemas.Regard) -> None:
        if account == self._me or account not in space.members:
            raise not_found("other member", compute_peer_id(account), "see `econode space show`")
        if regard != "neutral" and len(space.regards.keys() | {account}) > REGARDS_MAX:
            detail = (
                f"at most {REGARDS_MAX} accounts can be trusted, distrusted or muted in one space"
            )
            raise Problem("too-many-regards", detail, remedy="unmute some", status=409)
        await self._store.run(fold.set_regard, space, account, regard)

    async def describe(self, space: LocalSpace) -> schemas.Space:
        connected = {
            key for key in space.members if key == self._me or self._memory.is_connected(key)
        }
        return await self._store.run(_describe, space, connected)

    def _find_roster_cell(self, keeper: bytes, title: str) -> Cell | None:
        if self._node.main.light is not None:
            raise refuse_light("a shared space")
        state = self._node.main.chain.state
        return state.books.cells.get(keeper, SPACE_CELL_PREFIX + title, state.time_ms)

    async def _ensure_local_space(self, keeper: bytes, title: str, name: str) -> LocalSpace:
        id_ = rosters.compute_space_id(self._node.genesis.compute_origin(), keeper, title)
        spaces = self._store.get_tables().spaces
        known = spaces.get(id_)
        if known and known.is_replicated:
            return known
        others = (space for space in spaces.values() if space is not known)
        if (known and known.is_private) or any(space.name == name for space in others):
            raise Problem(
                "name-taken",
                f"this node has another space called {name!r}",
                remedy="choose another name; `econode space join` takes it as --as NAME",
                status=409,
            )
        if sum(space.is_replicated for space in spaces.values()) >= SPACES_MAX:
            detail = f"this node holds {SPACES_MAX} shared spaces, which is the limit"
            raise Problem("too-many-spaces", detail, remedy="leave one", status=409)
        if known:  # the notes of its copy now reach the other members
            await self._store.run(NoteTables.set_left, known, False, name)
            return known
        return await self._store.run(NoteTables.add_space, id_, name, keeper, title)

    async def _wait_for_roster(self, space: LocalSpace) -> None:
        await self._memory.tick()
        while not space.is_current:
            await self._store.news.wait()

    async def _revise_roster(
        self, space: LocalSpace, revise: Callable[[NoteTables, Roster], Roster]
    ) -> None:
        _check_shared(space)
        async with self._lock:
            with trio.move_on_after(_CELL_SECONDS):
                await self._wait_for_roster(space)
            cell = self._find_roster_cell(space.keeper, space.title)
            former = space.roster
            if cell is None or former is None or cell.value != space.digest:
                raise Problem(
                    "roster-unknown",
                    f"this node lacks the roster of {space.name} that the committee records",
                    remedy="try again when a member is connected: see `econode peers`",
                    status=409,
                )
            if (roster := await self._store.run(revise, former)) != former:
                await self._publish_roster(space, roster, cell.revision)

    async def _publish_roster(self, space: LocalSpace, roster: Roster, revision: int) -> None:
        place = self._node.main
        require_rules(place, SINCE.cells, "spaces have rosters")
        books = place.chain.state.books
        if space.keeper != self._me and (
            books.rules.reserved_cells or (space.keeper, self._me) not in books.cells.writers
        ):
            raise Problem(
                "not-a-keeper",
                f"only the keeper of {space.name} may change the roster",
                remedy=f"ask {compute_peer_id(space.keeper)} to make the change",
                status=409,
            )
        data = schema.encode(replace(roster, salt=secrets.token_bytes(16)))
        try:
            rosters.decode_roster(data)
        except InvalidBytes as error:
            remedy = "remove members, or continue in a new space"
            raise Problem("roster-full", str(error), remedy=remedy, status=409) from None
        await self._store.run(writer.propose_roster, space, data)
        digest = hashlib.sha256(data).digest()
        await order(
            place, WriteCell(space.keeper, SPACE_CELL_PREFIX + space.title, digest, revision, 0)
        )
        await self._memory.tick()


def _keep_copy(tables: NoteTables, space: LocalSpace) -> None:
    tables.set_left(space, True, choose_name(tables, add_suffix(space.name, "left")))


def _check_shared(space: LocalSpace) -> None:
    if space.is_left:
        remedy = f"join it again: econode space join {render_address(space)}"
        raise Problem("invalid-request", f"this node has left {space.title}", remedy=remedy)
    if space.is_private:
        detail = f"the space {space.name} belongs to this node alone, and always exists"
        raise Problem("invalid-request", detail, remedy="create another: econode space new NAME")


def _apply_settings(roster: Roster, request: schemas.SpaceOrder) -> Roster:
    settings = {"is_public": request.public, "keep_ms": request.keep_ms}
    settings |= {"notes_max": request.notes_max, "bytes_max": request.bytes_max}
    return replace(roster, **{name: value for name, value in settings.items() if value is not None})


def _classify(space: LocalSpace) -> Literal["private", "public", "group"]:
    if space.is_private:
        return "private"
    return "public" if space.roster and space.roster.is_public else "group"


def _describe(tables: NoteTables, space: LocalSpace, connected: set[bytes]) -> schemas.Space:
    roster = space.roster
    own = space.members.get(tables.key.public)
    members = tuple(
        schemas.SpaceMember(
            compute_peer_id(key),
            member.role,
            *fold.count_used(tables, space, key),
            space.regards.get(key, "neutral"),
            key in connected,
        )
        for key, member in space.members.items()
    )
    notes, missing, conflicts = finder.count_notes(tables, space)
    return schemas.Space(
        name=space.name,
        address=None if space.is_private else render_address(space),
        keeper=compute_peer_id(space.keeper),
        kind=_classify(space),
        role=own.role if own else None,
        current=space.is_current,
        notes=notes,
        missing=missing,
        conflicts=conflicts,
        used_bytes=sum(member.used_bytes for member in members),
        notes_max=roster.notes_max if roster else 0,
        bytes_max=min(roster.bytes_max, tables.bytes_max) if roster else 0,
        keep_ms=(roster.keep_ms or None) if roster else None,
        members=members,
        left=space.is_left,
    )
