"""The client of shared memory: reads and writes the notes of one space.

A space is a set of signed notes that several nodes each hold in full. Its roster lists those
members and their roles, and is managed by the keeper, the account that created the space.
"""

import json
from collections.abc import AsyncGenerator, Iterable, Iterator, Mapping
from contextlib import aclosing
from typing import Any, Literal, Unpack

from econode import responses
from econode.client.caller import ApiCaller
from econode.client.notes import (
    Moment,
    Note,
    NoteFields,
    as_list,
    is_too_long_for_url,
    make_draft,
    note_sort_key,
    parse_note,
    to_ms,
)
from econode.errors import Error

_BATCH_NOTES = 1_000
_BATCH_BYTES = 2 * 1024 * 1024
_FIRST_PAGE_NOTES, _PAGE_NOTES = 16, 200
"""The sizes of the first and the largest page of a listing. Pages start small, so that a reader who
wants only a few notes gets them quickly."""


class TooFewCopies(Error):
    """Fewer members than `copies` confirmed a write in time. The write stands, and still spreads.

    Attributes:
        ids: The ids of what was written.
    """

    ids: list[str]


class AsyncMemory:
    """Async client of one space of notes, as `node.memory(NAME)`."""

    def __init__(self, caller: ApiCaller, space: str) -> None:
        self._caller = caller
        self._space = space

    async def remember(
        self, text: str | bytes = "", *, copies: int = 0, **fields: Unpack[NoteFields]
    ) -> str:
        """Write a note. It is on this node's disk when the call returns. Writing the same note
        again keeps the first, and returns its id.

        Args:
            text: Up to 16 KiB of UTF-8. Default: none, for a note with a `value`.
            copies: Wait until so many other members hold it. Default: 0.
            **fields: The note's other parts: see `NoteFields`.

        Returns:
            The note's id.

        Raises:
            TooFewCopies: Too few members confirmed it within 20 seconds.
        """
        return (await self.remember_all([{"text": text, **fields}], copies=copies))[0]

    async def remember_all(
        self, notes: Iterable[str | Mapping[str, Any]], *, copies: int = 0
    ) -> list[str]:
        """Write many notes, up to 1,000 with each request.

        Args:
            notes: Texts, or mappings with `text` and the keys of `NoteFields`.
            copies: As for `remember`. Default: 0.

        Returns:
            The notes' ids, in order.
        """
        notes = [notes] if isinstance(notes, str | Mapping) else notes
        drafts = [make_draft({"text": note} if isinstance(note, str) else note) for note in notes]
        return await self._post_in_batches("notes", "notes", drafts, copies)

    async def recall(
        self,
        question: str,
        limit: int = 10,
        *,
        tags: str | Iterable[str] = (),
        key_prefix: str | None = None,
        author: str | None = None,
        at: Moment | None = None,
        after: str | None = None,
        since: Moment | None = None,
        before: Moment | None = None,
    ) -> list[Note]:
        """Search the live notes.

        Args:
            question: Plain words or a whole message, in any script.
            limit: The most notes to return, up to 200. Default: 10.
            tags: Only notes with all of these tags. Default: any.
            key_prefix: Only notes whose key begins so. Default: any.
            author: Only notes of this PeerId. Default: any.
            at: Find each note in its latest version that is valid at this time, even a replaced
                one. Default: live notes that have not ended by now.
            after: First wait until the note with this id has arrived. Default: do not wait.
            since: Only notes written at this time or later. Default: any.
            before: Only notes written earlier. Default: any.

        Returns:
            The notes, best first.
        """
        params: dict[str, Any] = {"limit": limit, "tag": as_list(tags), "key_prefix": key_prefix}
        params |= {"author": author, "at_ms": to_ms("at", at), "after": after}
        params |= {"since_ms": to_ms("since", since), "before_ms": to_ms("before", before)}
        if not is_too_long_for_url(question):
            return await self._fetch_notes("search", q=question, **params)
        params["space"] = self._space
        response = await self._caller.ask_json(
            "POST", "/v1/memory/search", params, body={"q": question}
        )
        return [parse_note(note_json) for note_json in response["notes"]]

    async def show(self, note: str, *, after: str | None = None) -> Note:
        """Read one note, live or replaced.

        Args:
            note: Its id, or at least its first 8 digits.
            after: As for `recall`. Default: do not wait.

        Returns:
            The note.
        """
        params = {"space": self._space, "id": note, "after": after}
        return parse_note(await self._caller.ask_json("GET", "/v1/memory/note", params))

    async def get(self, key: str, *, after: str | None = None) -> list[Note]:
        """Read the live notes under a key.

        Args:
            key: The key.
            after: As for `recall`. Default: do not wait.

        Returns:
            No note, one, or several in conflict: trusted ones first, then the newest.
        """
        notes = [note async for note in self._list(key=key, after=after)]
        return sorted(notes, key=note_sort_key)

    async def notes(
        self,
        *,
        key_prefix: str | None = None,
        thread: str | None = None,
        tags: str | Iterable[str] = (),
        author: str | None = None,
        conflicts: bool = False,
        after: str | None = None,
        since: Moment | None = None,
        before: Moment | None = None,
        trusted: bool | None = None,
        replaced: bool = False,
        newest: bool = False,
    ) -> AsyncGenerator[Note, None]:
        """List live notes in the order in which this node learnt of them.

        Args:
            key_prefix: Only notes whose key begins so. Default: any.
            thread: Only notes of this thread. Default: any.
            tags: Only notes with all of these tags. Default: any.
            author: Only notes of this PeerId. Default: any.
            conflicts: Only notes that are in conflict. Default: False.
            after: As for `recall`. Default: do not wait.
            since: As for `recall`. Default: any.
            before: As for `recall`. Default: any.
            trusted: Only notes of trusted authors, or only those of the others. Default: both.
            replaced: List the replaced notes instead. Default: False.
            newest: List the last written first. Default: False.

        Yields:
            Each note.
        """
        params: dict[str, Any] = {
            "key_prefix": key_prefix,
            "thread": thread,
            "tag": as_list(tags),
        }
        params |= {"since_ms": to_ms("since", since), "before_ms": to_ms("before", before)}
        params |= {"trusted": trusted, "replaced": replaced or None, "newest": newest or None}
        listing = self._list(**params, author=author, conflicts=conflicts or None, after=after)
        async with aclosing(listing):
            async for note in listing:
                yield note

    async def related(self, start: str, steps: int = 1, *, kind: str | None = None) -> list[Note]:
        """Walk links in both directions, to at most 200 notes.

        Args:
            start: A note's id, or a name: a key, a thread, or what a link points to.
            steps: How many links to follow, up to 3. Default: 1.
            kind: Follow only links of this kind. Default: all.

        Returns:
            The notes, nearest first.
        """
        return await self._fetch_notes("related", start=start, steps=steps, kind=kind)

    async def history(self, note: str) -> list[Note]:
        """Read the versions of a note.

        Args:
            note: The id of any version, or the key.

        Returns:
            The versions, each after those that it replaced.
        """
        return await self._fetch_notes("history", start=note)

    async def forget(
        self,
        notes: str | Iterable[str] = (),
        *,
        keys: str | Iterable[str] = (),
        copies: int = 0,
        history: bool = False,
    ) -> list[str]:
        """Have every member erase notes and their earlier versions. Only editors forget others'.

        Args:
            notes: One id or several. Default: none.
            keys: Keys whose notes to forget. Default: none.
            copies: As for `remember`. Default: 0.
            history: Also erase all of this node's notes that later ones have replaced.
                Default: False.

        Returns:
            The ids of all that was forgotten.
        """
        ids = await self._post_in_batches("forgotten", "ids", as_list(notes), copies)
        ids += await self._post_in_batches("forgotten", "keys", as_list(keys), copies)
        if history:
            space = {"space": self._space}
            body = {"history": True, "copies": copies}
            response = await self._caller.ask_json("POST", "/v1/memory/forgotten", space, body=body)
            ids += response["ids"]
            check_copies(ids, copies, response["copies"])
        return ids

    async def useful(self, notes: str | Iterable[str]) -> None:
        """Mark notes as useful, which exempts them from the space's default expiry.

        Args:
            notes: One id or several.
        """
        await self._post_in_batches("useful", "ids", as_list(notes), 0)

    async def changes(self) -> AsyncGenerator[int, None]:
        """Follow the space.

        Yields:
            A number, at once and whenever notes, documents or the roster have changed.
        """
        events = self._caller.follow("/v1/memory/events", {"space": self._space})
        async with aclosing(events):
            async for _, event in events:
                yield event["version"]

    async def status(self) -> responses.Space:
        """Describe the space.

        Returns:
            Its address, roster, quotas and counts.
        """
        return await self._request_space("GET", "/show")

    async def create(self, *, public: bool = False, keep_s: int | None = None) -> responses.Space:
        """Create the space, with this node as its keeper. That locks 288 credits.

        Args:
            public: Whether any account may read it. Default: False.
            keep_s: Seconds after which notes expire unless they are marked useful. Default: never.

        Returns:
            The space. Others join it by its `address`.
        """
        keep_ms = None if keep_s is None else round(keep_s * 1000)
        return await self._request_space(
            "POST", "", name=self._space, public=public, keep_ms=keep_ms
        )

    async def join(self, keeper: str | None = None) -> responses.Space:
        """Hold a copy of another account's space from now on.

        Args:
            keeper: The keeper's PeerId, or the space's address. Default: the space was named by its
                address.

        Returns:
            The space, once it has a connected writer's notes or five seconds have passed.
        """
        if keeper is None:
            return await self._request_space("POST", "/joined", address=self._space)
        address = keeper if "/" in keeper else f"{keeper}/{self._space}"
        return await self._request_space("POST", "/joined", address=address, name=self._space)

    async def leave(self) -> None:
        """Erase this node's copy of the space.

        Unless other members confirm that they have all of its notes, it stays as `NAME-left`.
        """
        await self._request_space("DELETE", "/joined")

    async def allow(
        self, account: str, role: Literal["reader", "writer", "editor"] | None = None
    ) -> None:
        """Put an account on the roster, or change its role. Only the keeper can.

        Args:
            account: A PeerId.
            role: Editors may replace and forget anybody's notes. Default: a member's present role,
                or else `"writer"`.
        """
        await self._request_space(
            "POST", "/roles", account=account, role=role or await self._find_role(account)
        )

    async def _find_role(self, account: str) -> str:
        members = (await self._request_space("GET", "/show"))["members"]
        roles = (member["role"] for member in members if member["account"] == account)
        return next((role for role in roles if role not in ("removed", "closed")), "writer")

    async def remove(self, account: str) -> None:
        """Take an account off the roster, and keep what it wrote so far.

        Args:
            account: A PeerId.
        """
        await self._request_space("POST", "/roles", account=account, role="removed")

    async def close_author(self, account: str) -> None:
        """Take an account off the roster, and withdraw all that it wrote or replaced.

        Args:
            account: A PeerId.
        """
        await self._request_space("POST", "/roles", account=account, role="closed")

    async def regard(
        self, account: str, regard: Literal["trusted", "distrusted", "muted", "neutral"]
    ) -> None:
        """Trust, distrust or mute an author, on this node alone.

        Args:
            account: A PeerId.
            regard: `"neutral"` undoes each.
        """
        await self._request_space("POST", "/regards", account=account, regard=regard)

    async def _request_space(self, method: str, path: str, **body: Any) -> responses.Space:
        response: responses.Space = await self._caller.ask_json(
            method, f"/v1/spaces{path}", {"space": self._space}, body=body or None
        )
        return response

    async def _fetch_notes(self, path: str, **params: Any) -> list[Note]:
        params["space"] = self._space
        response = await self._caller.ask_json("GET", f"/v1/memory/{path}", params)
        return [parse_note(note_json) for note_json in response["notes"]]

    async def _list(self, **params: Any) -> AsyncGenerator[Note, None]:
        params |= {"space": self._space, "limit": _FIRST_PAGE_NOTES}
        while True:
            page = await self._caller.ask_json("GET", "/v1/memory/notes", params)
            for note_json in page["notes"]:
                yield parse_note(note_json)
            if page["next"] is None:
                return
            params |= {"cursor": page["next"], "limit": min(4 * params["limit"], _PAGE_NOTES)}

    async def _post_in_batches(
        self, path: str, field: str, items: list[Any], copies: int
    ) -> list[str]:
        ids: list[str] = []
        confirmed = copies
        for batch in _split_into_batches(items):
            # Once one batch got too few copies, do not wait for those of the others.
            body = {field: batch, "copies": copies if confirmed >= copies else 0}
            response = await self._caller.ask_json(
                "POST", f"/v1/memory/{path}", {"space": self._space}, body=body
            )
            ids += response["ids"]
            confirmed = min(confirmed, response["copies"])
        check_copies(ids, copies, confirmed)
        return ids


def check_copies(ids: list[str], wanted: int, held: int) -> None:
    """Raise TooFewCopies if fewer members (`held`) have confirmed a write than were `wanted`."""
    if held < wanted:
        error = TooFewCopies(
            "too-few-copies",
            f"expected {wanted} of the other members to hold the write in time, got {held}",
            remedy="do not repeat it: it is stored, and spreads when members connect",
        )
        error.ids = ids
        raise error


def _split_into_batches(items: list[Any]) -> Iterator[list[Any]]:
    batch: list[Any] = []
    size = 0
    for item in items:
        batch.append(item)
        size += len(json.dumps(item, allow_nan=False))
        if len(batch) == _BATCH_NOTES or size > _BATCH_BYTES:
            yield batch
            batch = []
            size = 0
    if batch:
        yield batch
