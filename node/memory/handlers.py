"""HTTP handlers of the local API for notes and their spaces (shared sets of notes)."""

import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Annotated

import msgspec
import trio
from fastapi import Depends, Query, Request, Response
from pydantic import BeforeValidator

from identity.errors import InvalidSchema
from identity.keys import parse_peer_id
from node.api.bodies import answer, parse
from node.api.checks import PAGE_MAX, Cursor, Limit, PeerId, check_digits, check_peer, invalid
from node.api.event_stream import ReadEvents
from node.api.handlers.base import Handlers, handles
from node.ledger.light.following import refuse_light
from node.machine.clock import read_clock_ms
from node.memory import finder, listing, routes, schemas, writer
from node.memory.keeper import SpaceKeeper
from node.memory.meaning.service import Meaning
from node.memory.schemas import PRIVATE
from node.memory.service import MemoryService
from node.memory.tables import LocalSpace
from node.pages import cut_page
from node.problem import Problem
from protocols.genesis import MAIN_COMMITTEE
from protocols.memory.notes import (
    LABEL_CHARS_MAX,
    TAGS_MAX,
    TIME_MS_MAX,
    Link,
    Note,
    TaskProof,
    check_note,
)

_EMBEDDED_CHARS_MAX = 4_096
"""A question is cut to this length for the embedding model, which reads even less."""
STEPS_MAX = 3

_digits = BeforeValidator(check_digits)
SpaceQuery = Annotated[
    str, Query(pattern=schemas.SPACE_PATTERN, description="The space's name here, or its address.")
]
After = Annotated[
    str | None,
    Query(pattern="^[0-9a-f]{8,64}$", description="First wait until this write has arrived."),
]
_Label = Annotated[str | None, Query(min_length=1, max_length=LABEL_CHARS_MAX)]
_Prefix = Annotated[str | None, Query(max_length=LABEL_CHARS_MAX)]
_Start = Annotated[
    str, Query(min_length=1, max_length=LABEL_CHARS_MAX, description="A note's id, or a name.")
]
_Tags = Annotated[list[str] | None, Query(max_length=TAGS_MAX, description="All must be there.")]
_At = Annotated[
    int | None, Query(ge=0, le=TIME_MS_MAX, description="Only notes valid at this time."), _digits
]
_Count = Annotated[int, Query(ge=1, le=finder.WALKED_MAX), _digits]
_Since = Annotated[
    int | None,
    Query(ge=0, le=TIME_MS_MAX, description="Only notes written then or later."),
    _digits,
]
_Before = Annotated[
    int | None, Query(ge=0, le=TIME_MS_MAX, description="Only notes written earlier."), _digits
]


async def _read_filter(
    key_prefix: _Prefix = None,
    tag: _Tags = None,
    author: PeerId | None = None,
    at_ms: _At = None,
    since_ms: _Since = None,
    before_ms: _Before = None,
) -> finder.Filter:
    """Build the filter on notes from the query parameters that listing and searching share."""
    return finder.Filter(
        now_ms=read_clock_ms(),
        key_prefix=key_prefix or None,
        tags=tag or (),
        author=None if author is None else _parse_account("author", author),
        at_ms=at_ms,
        since_ms=since_ms,
        before_ms=before_ms,
    )


_NoteFilter = Annotated[finder.Filter, Depends(_read_filter)]


class MemoryHandlers(Handlers):
    """Handles the HTTP requests about notes and spaces."""

    @property
    def _memory(self) -> MemoryService:
        return self._node.services[MemoryService]

    @property
    def _keeper(self) -> SpaceKeeper:
        return self._node.services[SpaceKeeper]

    @handles(routes.ADD)
    async def _add(self, request: Request, space: SpaceQuery = PRIVATE) -> Response:
        """Write notes to a space. They are on this node's disk when the response comes."""
        local_space = await self._open(space)
        raw_body = await request.body()
        body = parse(raw_body, schemas.NoteDrafts)
        tasks = dict.fromkeys(draft.task for draft in body.notes if draft.task)
        proofs = {task: await self._prove(task) for task in tasks}

        def prepare(number: int, draft: schemas.NoteDraft) -> writer.ValidatedNote:
            note = _make_note(number, draft, proofs.get(draft.task or ""), now_ms)
            return writer.ValidatedNote(
                note, draft.replaces, self._memory.sources.verify_citation(note)
            )

        now_ms = read_clock_ms()
        drafts = await trio.to_thread.run_sync(
            lambda: [prepare(number, draft) for number, draft in enumerate(body.notes)]
        )
        return answer(
            await self._memory.write(local_space, drafts, body.copies, body.wait_ms, raw_body)
        )

    async def _prove(self, name: str) -> TaskProof:
        """Build the proof that a task was run and what its result was, to attach to a note.

        Other members check it to see where the note's text comes from. `name` may also select one
        input of a task that has many.
        """
        if self._node.is_light:
            raise refuse_light("the proof of a note's task")
        main = self._node.at(MAIN_COMMITTEE)
        task = await main.task(name)
        item = await main.prove_item(task.id)
        result = await self._node.proofs.prove(main.get_id(), "result", task.id, item)
        return await self._memory.sources.complete_proof(task.id, msgspec.json.encode(result))

    @handles(routes.FORGET)
    async def _forget(self, request: Request, space: SpaceQuery = PRIVATE) -> Response:
        """Have every member erase notes, with their earlier versions."""
        local_space = await self._open(space)
        body = parse(await request.body(), schemas.NoteChoice)
        replication = (body.copies, body.wait_ms)
        return answer(await self._memory.change(local_space, *replication, writer.forget, body))

    @handles(routes.MARK)
    async def _mark(self, request: Request, space: SpaceQuery = PRIVATE) -> Response:
        """Mark notes as useful, which exempts them from the space's default expiry."""
        local_space = await self._open(space)
        body = parse(await request.body(), schemas.NoteChoice)
        replication = (body.copies, body.wait_ms)
        return answer(
            await self._memory.change(local_space, *replication, writer.mark_useful, body)
        )

    @handles(routes.LIST)
    async def _list(
        self,
        wanted: _NoteFilter,
        space: SpaceQuery = PRIVATE,
        key: _Label = None,
        thread: _Label = None,
        conflicts: bool = False,
        trusted: Annotated[bool | None, Query(description="Only such authors' notes.")] = None,
        replaced: Annotated[bool, Query(description="The replaced notes instead.")] = False,
        newest: Annotated[bool, Query(description="The last written first.")] = False,
        after: After = None,
        limit: _Count = 100,
        cursor: Annotated[str | None, Query(pattern="^([0-9]{1,18}-)?[0-9]{1,18}$")] = None,
    ) -> Response:
        """List the live notes of a space, in the order in which this node learnt of them."""
        local_space = await self._find_space_and_wait(space, after)
        if key is not None and not local_space.is_private:
            await self._memory.wait_successor(local_space, key)
        wanted = replace(wanted, key=key, thread=thread, conflicts=conflicts)
        wanted = replace(wanted, trusted=trusted, replaced=replaced, now_ms=read_clock_ms())
        page = partial(listing.list_notes, newest=newest)
        return answer(await self._memory.store.run(page, local_space, wanted, cursor or "", limit))

    @handles(routes.FOLDERS)
    async def _folders(
        self,
        space: SpaceQuery = PRIVATE,
        key_prefix: _Prefix = None,
        depth: Annotated[int | None, Query(ge=1, le=LABEL_CHARS_MAX), _digits] = None,
        limit: _Count = 100,
        cursor: _Label = None,
    ) -> Response:
        """List the folders of the live notes' keys, sorted level by level, and cut to `depth`
        levels.

        For the order, `%2F` and `%25` in a name stand for a slash and a percent sign.
        """
        note_filter = finder.Filter(now_ms=read_clock_ms(), key_prefix=key_prefix)
        arguments = (self._memory.find(space), note_filter, depth, cursor or "", limit)
        return answer(await self._memory.store.run(listing.list_folders, *arguments))

    @handles(routes.SEARCH)
    async def _search(
        self,
        q: Annotated[str, Query(description="Plain words.")],
        wanted: _NoteFilter,
        space: SpaceQuery = PRIVATE,
        after: After = None,
        limit: _Count = 10,
    ) -> Response:
        """Search the live notes of a space. Outsiders, such as the writers of a public space, get
        at most a fifth of the places, and those that stay empty."""
        return await self._run_search(
            q, wanted, await self._find_space_and_wait(space, after), limit
        )

    @handles(routes.SEARCH_LONG)
    async def _search_long(
        self,
        request: Request,
        wanted: _NoteFilter,
        space: SpaceQuery = PRIVATE,
        after: After = None,
        limit: _Count = 10,
    ) -> Response:
        """Search like `GET`, with the question in the body. It may be a whole long message."""
        question = parse(await request.body(), schemas.Question).q
        return await self._run_search(
            question, wanted, await self._find_space_and_wait(space, after), limit
        )

    async def _run_search(
        self, question: str, note_filter: finder.Filter, space: LocalSpace, limit: int
    ) -> Response:
        scores = self._memory.begin_search(space)
        run = self._memory.store.run
        near = await self._node.services[Meaning].find(
            space, question[:_EMBEDDED_CHARS_MAX], note_filter
        )
        return answer(await run(finder.search, space, question, limit, note_filter, scores, near))

    @handles(routes.SHOW)
    async def _show(
        self,
        id_: Annotated[str, Query(alias="id", pattern="^[0-9a-f]{8,64}$")],
        space: SpaceQuery = PRIVATE,
        after: After = None,
    ) -> Response:
        """Read one note, live or replaced, by its id or a unique prefix of it."""
        return answer(
            await self._memory.store.run(
                finder.show, await self._find_space_and_wait(space, after), id_
            )
        )

    @handles(routes.HISTORY)
    async def _history(self, start: _Start, space: SpaceQuery = PRIVATE) -> Response:
        """List the versions of a note or a key, each after those that it replaced."""
        local_space = self._memory.find(space)
        return answer(await self._memory.store.run(finder.list_history, local_space, start))

    @handles(routes.RELATED)
    async def _related(
        self,
        start: _Start,
        space: SpaceQuery = PRIVATE,
        steps: Annotated[int, Query(ge=1, le=STEPS_MAX), _digits] = 1,
        kind: _Label = None,
    ) -> Response:
        """Walk links in both directions from a note or a name, to at most 200 notes."""
        walk = (await self._open(space), start, steps, kind, read_clock_ms())
        return answer(await self._memory.store.run(finder.list_related, *walk))

    @handles(routes.WATCH)
    async def _watch(self, space: SpaceQuery = PRIVATE) -> Response:
        """Stream an event `space` at once, and whenever the space has changed."""
        return self._open_stream(_feed_space_changes(self._memory, self._memory.find(space)))

    @handles(routes.SPACES)
    async def _spaces(self, limit: Limit = PAGE_MAX, cursor: Cursor = None) -> Response:
        """List the spaces that this node holds and the token names."""
        self._memory.store.get_tables()
        await self._memory.prepare_for_agent()
        spaces = sorted(self._memory.list_spaces(), key=lambda space: space.name)
        page, next_cursor = cut_page(spaces, lambda space: space.name, limit, cursor)
        described = tuple([await self._keeper.describe(space) for space in page])
        return answer(schemas.Spaces(described, next_cursor, self._memory.choose_default()))

    @handles(routes.SPACE)
    async def _space(self, space: SpaceQuery = PRIVATE) -> Response:
        """Describe a space: its roster, quotas and counts."""
        return await self._describe(self._memory.find(space))

    @handles(routes.CREATE)
    async def _create(self, request: Request) -> Response:
        """Create a space that this node keeps. The cell with its roster's digest locks 288
        credits."""
        body = parse(await request.body(), schemas.SpaceOrder)
        return await self._describe(await self._keeper.create(body))

    @handles(routes.CHANGE)
    async def _change(self, request: Request) -> Response:
        """Change a space's quotas, its default expiry, or whether it is public."""
        body = parse(await request.body(), schemas.SpaceOrder)
        return await self._describe(await self._keeper.change(body))

    @handles(routes.JOIN)
    async def _join(self, request: Request) -> Response:
        """Hold a copy of a space from now on. Notes may still arrive after `wait_ms`."""
        body = parse(await request.body(), schemas.SpaceJoin)
        if "/" not in body.address:
            raise invalid("address", "KEEPER/NAME, as `econode space show` prints it")
        check_peer("address", body.address.partition("/")[0])
        return await self._describe(await self._keeper.join(body))

    @handles(routes.LEAVE)
    async def _leave(self, space: SpaceQuery) -> Response:
        """Leave a space, and describe it as it was. The roster stays.

        This node's copy is erased once other members have all of its notes. Else it is `kept_as`
        another name; leaving that one erases it.
        """
        local_space = self._memory.find(space)
        before = await self._keeper.describe(local_space)
        kept_as = await self._keeper.leave_space(local_space)
        return answer(msgspec.structs.replace(before, kept_as=kept_as))

    @handles(routes.SET_ROLE)
    async def _set_role(self, request: Request, space: SpaceQuery) -> Response:
        """Change an account's role in a space. Only the keeper can."""
        local_space = self._memory.find(space)
        body = parse(await request.body(), schemas.RoleOrder)
        await self._keeper.set_role(local_space, _parse_account("account", body.account), body.role)
        return await self._describe(local_space)

    @handles(routes.SET_REGARD)
    async def _set_regard(self, request: Request, space: SpaceQuery) -> Response:
        """Trust, distrust or mute an author of a space, on this node alone."""
        local_space = self._memory.find(space)
        body = parse(await request.body(), schemas.RegardOrder)
        await self._keeper.set_regard(
            local_space, _parse_account("account", body.account), body.regard
        )
        return await self._describe(local_space)

    async def _open(self, name: str) -> LocalSpace:
        await self._memory.prepare_for_agent()
        return self._memory.find(name)

    async def _find_space_and_wait(self, name: str, after: str | None) -> LocalSpace:
        space = await self._open(name)
        await self._memory.wait_for(space, after)
        return space

    async def _describe(self, space: LocalSpace) -> Response:
        return answer(await self._keeper.describe(space))


def _parse_account(field: str, text: str) -> bytes:
    return parse_peer_id(check_peer(field, text))


def _make_note(number: int, draft: schemas.NoteDraft, proof: TaskProof | None, now_ms: int) -> Note:
    if draft.expires_ms is not None and draft.expires_ms <= now_ms:
        raise Problem(
            "invalid-request",
            f"expected an expiry after the present time, {now_ms}, got {draft.expires_ms}",
            where=f"$.notes[{number}].expires_ms",
            remedy="give a future time, in milliseconds since 1970; nothing was written",
        )
    try:
        if (depth := finder.measure_depth(draft.value)) > finder.VALUE_DEPTH_MAX:
            raise InvalidSchema(f"expected at most {finder.VALUE_DEPTH_MAX} levels, got {depth}")
        tags = (f"{schemas.AGENT_TAG}{draft.agent}", *draft.tags) if draft.agent else draft.tags
        if len(tags) > TAGS_MAX:
            raise InvalidSchema(f"expected at most {TAGS_MAX} tags, the agent included")
        note = Note(
            salt=secrets.token_bytes(16),
            written_ms=now_ms,
            text=draft.text,
            value=None if draft.value is None else msgspec.json.encode(draft.value).decode(),
            key=draft.key,
            thread=draft.thread,
            speaker=draft.speaker,
            tags=tags,
            valid_from_ms=draft.valid_from_ms,
            valid_until_ms=draft.valid_until_ms,
            expires_ms=draft.expires_ms,
            links=tuple(Link(link.kind, link.to) for link in draft.links),
            source=draft.source,
            proof=proof,
        )
        check_note(note)
    except InvalidSchema as error:
        remedy = "correct or split the note; nothing was written"
        where = f"$.notes[{number}]"
        raise Problem("invalid-request", error.reason, where=where, remedy=remedy) from None
    return note


@contextmanager
def _feed_space_changes(memory: MemoryService, space: LocalSpace) -> Iterator[ReadEvents]:
    version = -1

    async def read() -> bytes:
        nonlocal version
        await memory.wait_change(space, version)
        version = space.version
        change = msgspec.json.encode(schemas.SpaceChange(space.name, version))
        return b"event: space\ndata: %b\n\n" % change

    yield read
