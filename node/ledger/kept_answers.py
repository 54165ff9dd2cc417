"""Stores the API's idempotency keys and their responses in the ledger's file.

The keys of an access token begin with its id and a slash; the owner's have no slash. Each token,
and the owner, has its own bounds, so that nobody's requests evict another's keys.
"""

import json
from collections.abc import Callable, Iterable

from node.ledger.ledger import Ledger
from node.ledger.states import Statements
from node.schemas.kept import (
    ANSWER_BYTES_MAX,
    ANSWERS_KEPT_MAX,
    LONG_ANSWERS_BYTES_MAX,
    KeptAnswer,
    make_done,
)

TRIMS = 20
"""Old keys are deleted in bulk, each time that a holder (a token or the owner) has written 1/TRIMS
of its bound.
"""
_ROUTINE = "~"
"""The suffix under which a key is stored if its response is marked `is_routine`. Such keys have
bounds of their own, so that they do not evict the others.

No request's key contains this character.
"""
_HOLDER = "substr(key, 1, instr(key, '/'))"
_OF_GROUP = f"{_HOLDER} = ?1 AND (substr(key, -1) = '{_ROUTINE}') = ?2"
_FORGET_OLD = (
    f"DELETE FROM answers WHERE rowid IN (SELECT rowid FROM answers WHERE {_OF_GROUP} "
    "AND (status = 0) = ?3 ORDER BY rowid DESC LIMIT -1 OFFSET ?4)"
)
_SHORTEN = (
    "UPDATE answers SET status = ?5, media = ?6, body = ?7 WHERE rowid IN (SELECT id FROM ("
    "SELECT rowid AS id, sum(length(body)) OVER (ORDER BY rowid DESC) AS size FROM answers "
    f"WHERE {_OF_GROUP} AND status = 200 AND length(body) > ?3) WHERE size > ?4)"
)
_FORGET_REVOKED = (
    f"DELETE FROM answers WHERE instr(key, '/') AND {_HOLDER} NOT IN "
    "(SELECT value FROM json_each(?))"
)
_TOO_LONG = make_done(b"", "its long response is not kept", "see `econode ledger log`")


class AnswerStore:
    """Idempotency keys and their responses. `list_tokens` gives the unrevoked tokens' ids."""

    def __init__(
        self, ledger: Ledger, list_tokens: Callable[[], Iterable[int]] | None = None
    ) -> None:
        self._ledger = ledger
        self._list_tokens = list_tokens
        self._room: dict[tuple[str, bool], float] = {}
        """For each holder's routine keys, and for its other keys: the share of the bound that may
        still be written before old keys are deleted again.
        """

    async def read(self, key: str) -> KeptAnswer | None:
        row = await self._ledger.read_answer(key, key + _ROUTINE)
        return None if row is None else KeptAnswer(*row)

    async def write(self, key: str, kept: KeptAnswer | None) -> None:
        """Store a key's response durably, or forget the key if `kept` is None."""
        await self.queue(key, kept)
        await self._ledger.flush()

    async def queue(self, key: str, kept: KeptAnswer | None) -> None:
        """Like `write`, but durable only with the ledger's next sync."""
        statements: Statements = [
            ("DELETE FROM answers WHERE key IN (?, ?)", [(key, key + _ROUTINE)])
        ]
        if kept is not None:
            stored_key = key + _ROUTINE if kept.is_routine else key
            row = (stored_key, kept.request, kept.status, kept.media, kept.body)
            statements.append(("INSERT INTO answers VALUES (?, ?, ?, ?, ?)", [row]))
            holder = key[: key.find("/") + 1]  # empty for the owner
            statements += self._trim((holder, kept.is_routine), kept)
        await self._ledger.change_small(statements)

    def _trim(self, group: tuple[str, bool], written: KeptAnswer) -> Statements:
        """Count the response `written` against its group: one holder's routine or other keys.

        Usually this returns no statements. When a trim is due, the statements delete the group's
        oldest keys, shorten its old long responses, and delete the keys of revoked tokens.
        """
        share = max(1 / ANSWERS_KEPT_MAX, len(written.body) / LONG_ANSWERS_BYTES_MAX)
        self._room[group] = self._room.get(group, 0) - share
        if self._room[group] > 0:
            return []
        self._room[group] = 1 / TRIMS
        placeholder = (_TOO_LONG.status, _TOO_LONG.media, _TOO_LONG.body)
        statements: Statements = [
            (_FORGET_OLD, [(*group, is_pending, ANSWERS_KEPT_MAX) for is_pending in (0, 1)]),
            (_SHORTEN, [(*group, ANSWER_BYTES_MAX, LONG_ANSWERS_BYTES_MAX, *placeholder)]),
        ]
        if self._list_tokens is not None:
            holders = ["", *(f"{id_}/" for id_ in self._list_tokens())]
            self._room = {
                (holder, is_routine): remaining
                for (holder, is_routine), remaining in self._room.items()
                if holder in holders
            }
            statements.append((_FORGET_REVOKED, [(json.dumps(holders),)]))
        return statements
