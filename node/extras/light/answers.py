"""Answers, on a full node, the questions of light nodes, which hold no copy of the log.

A light node may ask for the offers on the market, an account, earlier tasks with checked results,
its own history, polls, or proofs. It may also ask for "ends": the certified last entries of epochs
(membership periods), from which it learns who the current members are.
"""

import re
from collections.abc import Sequence
from contextlib import suppress

import trio

from identity import schema
from node.agents.cases import list_cases
from node.extras.polls.views import read_polls
from node.ledger.audit.prove import prove_about
from node.ledger.epoch_ends import read_ends
from node.ledger.excerpts import read_history
from node.place import Place
from node.problem import Problem
from protocols.ledger.briefs.content import extract_account, extract_market
from protocols.ledger.briefs.messages import PART_BYTES_MAX, AskMember
from protocols.messages import EPOCHS_OFFERED_MAX

PROVABLE = ("task", "result", "members", "poll")
"""The kinds of proof that a light node may request. Other kinds contain the whole state."""
MARKET_SECONDS = 0.5
"""The list of the market's offers is cached, and is rebuilt at most once in this time."""


class LightAnswerer:
    """Answers light nodes' questions about one committee, one question at a time."""

    def __init__(self, place: Place) -> None:
        self._place = place
        self._node = place.node
        self._market: tuple[int, float, list[bytes]] = (-1, float("-inf"), [])
        self._ends: tuple[tuple[int, int], list[bytes]] = ((0, 0), [])

    async def find(self, peer: bytes, asked: AskMember) -> Sequence[bytes] | None:
        """Return the answer's encoded items; None if this node is behind position `asked.until`."""
        place = self._place
        if asked.question == "ends":
            return await self._find_ends(asked.after)
        books = place.chain.state.books
        if books.position < asked.until:
            return None
        match asked.question:
            case "market":
                return self._find_market()
            case "account":
                is_known = books.stake.has(asked.subject)
                if is_known:
                    return [schema.encode(extract_account(books, asked.subject))]
                return []
            case "checked":
                return list(map(schema.encode, await list_cases(place, peer, asked.subject)))
            case "history":
                return await self._read_history(peer, asked)
            case "polls":
                is_id = re.fullmatch(b"[0-9a-f]{0,64}", asked.subject)
                found = await read_polls(place, peer, asked.subject.decode()) if is_id else []
                return list(map(schema.encode, found))
            case "proof":
                return await self._prove(asked.subject)

    async def _find_ends(self, epoch: int) -> list[bytes]:
        """Return proofs of how each epoch from `epoch` on ended, which name the next members.

        When an epoch ends, all light nodes ask the same question at once, so the last answer is
        cached.
        """
        place = self._place
        wanted = (epoch, self._place.committee.epoch)
        if self._ends[0] != wanted or epoch + len(self._ends[1]) < place.committee.epoch:
            bounds = {"bytes_max": PART_BYTES_MAX, "count_max": EPOCHS_OFFERED_MAX}
            await self._node.ledger.flush()
            ends = await read_ends(self._node.ledger, place.id, epoch, **bounds)
            self._ends = (wanted, list(map(schema.encode, ends)))
        return self._ends[1]

    def _find_market(self) -> list[bytes]:
        books = self._place.chain.state.books
        now_s = trio.current_time()
        position, cut_s, _ = self._market
        if position != books.position and now_s >= cut_s + MARKET_SECONDS:
            self._market = (books.position, now_s, list(map(schema.encode, extract_market(books))))
        return self._market[2]

    async def _read_history(self, peer: bytes, asked: AskMember) -> list[bytes]:
        tasks = [asked.subject[at : at + 32] for at in range(0, len(asked.subject), 32)]
        given = (self._node.home.ledger_path, self._place.id, peer, tasks, asked.after, asked.until)
        await self._place.flush()
        page = await trio.to_thread.run_sync(read_history, *given)
        return [] if page is None else [schema.encode(page)]

    async def _prove(self, subject: bytes) -> list[bytes]:
        """Build a proof. `subject` is its kind, a space, and the id as the API writes it."""
        about, _, id_ = subject.decode(errors="replace").partition(" ")
        where = (self._node.home.ledger_path, self._node.network, self._place.id)
        if about in PROVABLE:
            await self._node.ledger.flush()
            with suppress(Problem, ValueError):  # pruned, not certified yet, or an invalid id
                return [await trio.to_thread.run_sync(prove_about, *where, about, id_)]
        return []
