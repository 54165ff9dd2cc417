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
    make_already_done_response,
)

TRIMS = 20
"""Old keys are deleted in bulk, each time that a holder (a token or the owner) has written 1/TRIMS
of its bound.
"""
_ROUTINE_SUFFIX = "~"
"""The suffix under which a key is stored if its response is marked `is_routine`. Such keys have
bounds of their own, so that they do not evict the others.

No request's key contains this character.
"""
_HOLDER_SQL = "substr(key, 1, instr(key, '/'))"
_GROUP_FILTER = f"{_HOLDER_SQL} = ?1 AND (substr(key, -1) = '{_ROUTINE_SUFFIX}') = ?2"
_DELETE_OLDEST = (
    f"DELETE FROM answers WHERE rowid IN (SELECT rowid FROM answers WHERE {_GROUP_FILTER} "
    "AND (status = 0) = ?3 ORDER BY rowid DESC LIMIT -1 OFFSET ?4)"
)
_SHORTEN_LONG_RESPONSES = (
    "UPDATE answers SET status = ?5, media = ?6, body = ?7 WHERE rowid IN (SELECT id FROM ("
    "SELECT rowid AS id, sum(length(body)) OVER (ORDER BY rowid DESC) AS size FROM answers "
    f"WHERE {_GROUP_FILTER} AND status = 200 AND length(body) > ?3) WHERE size > ?4)"
)
_DELETE_REVOKED = (
    f"DELETE FROM answers WHERE instr(key, '/') AND {_HOLDER_SQL} NOT IN "
    "(SELECT value FROM json_each(?))"
)
_TOO_LONG_RESPONSE = make_already_done_response(
    b"", "its long response is not kept", "see `econode ledger log`"
)


class AnswerStore:
    """Idempotency keys and their responses. `list_tokens` gives the unrevoked tokens' ids."""

    def __init__(
        self, ledger: Ledger, list_tokens: Callable[[], Iterable[int]] | None = None
    ) -> None:
        self._ledger = ledger
        self._list_tokens = list_tokens
        self._share_until_trim: dict[tuple[str, bool], float] = {}
        """For each holder's routine keys, and for its other keys: the share of the bound that may
        still be written before old keys are deleted again.
        """

    async def read(self, key: str) -> KeptAnswer | None:
        row = await self._ledger.read_answer(key, key + _ROUTINE_SUFFIX)
        return None if row is None else KeptAnswer(*row)

    async def write(self, key: str, kept: KeptAnswer | None) -> None:
        """Store a key's response durably, or forget the key if `kept` is None."""
        await self.queue(key, kept)
        await self._ledger.flush()

    async def queue(self, key: str, kept: KeptAnswer | None) -> None:
        """Like `write`, but durable only with the ledger's next sync."""
        statements: Statements = [
            ("DELETE FROM answers WHERE key IN (?, ?)", [(key, key + _ROUTINE_SUFFIX)])
        ]
        if kept is not None:
            stored_key = key + _ROUTINE_SUFFIX if kept.is_routine else key
            row = (stored_key, kept.request, kept.status, kept.media, kept.body)
            statements.append(("INSERT INTO answers VALUES (?, ?, ?, ?, ?)", [row]))
            holder = key[: key.find("/") + 1]  # empty for the owner
            statements += self._count_and_plan_trim((holder, kept.is_routine), kept)
        await self._ledger.change_small(statements)

    def _count_and_plan_trim(self, group: tuple[str, bool], written: KeptAnswer) -> Statements:
        """Count the response `written` against its group: one holder's routine or other keys.

        Usually this returns no statements. When a trim is due, the statements delete the group's
        oldest keys, shorten its old long responses, and delete the keys of revoked tokens.
        """
        share = max(1 / ANSWERS_KEPT_MAX, len(written.body) / LONG_ANSWERS_BYTES_MAX)
        self._share_until_trim[group] = self._share_until_trim.get(group, 0) - share
        if self._share_until_trim[group] > 0:
            return []
        self._share_until_trim[group] = 1 / TRIMS
        placeholder = (_TOO_LONG_RESPONSE.status, _TOO_LONG_RESPONSE.media, _TOO_LONG_RESPONSE.body)
        statements: Statements = [
            (_DELETE_OLDEST, [(*group, is_pending, ANSWERS_KEPT_MAX) for is_pending in (0, 1)]),
            (
                _SHORTEN_LONG_RESPONSES,
                [(*group, ANSWER_BYTES_MAX, LONG_ANSWERS_BYTES_MAX, *placeholder)],
            ),
        ]
        if self._list_tokens is not None:
            holders = ["", *(f"{id_}/" for id_ in self._list_tokens())]
            self._share_until_trim = {
                (holder, is_routine): remaining
                for (holder, is_routine), remaining in self._share_until_trim.items()
                if holder in holders
            }
            statements.append((_DELETE_REVOKED, [(json.dumps(holders),)]))
        return statements
