"""Builds and verifies light proofs, which show that an event is in a committee's log to somebody
who has only the network's genesis file."""

import time
from collections.abc import Awaitable, Callable
from pathlib import Path

import trio

from identity.errors import EconodeError
from node.ledger.audit import prove as ledger_prove
from node.ledger.audit.formed_proofs import prove_formed
from node.ledger.audit.light_files import describe
from node.ledger.audit.proven import About, Proven, ProvenItem, TrustRoots, make_document
from node.problem import Problem
from node.schemas.proofs import ProofChecked
from protocols.genesis import Genesis
from protocols.ledger.proofs.light import decode_bundle, encode_bundle, make_anchor, verify_bundle


class ProofService:
    """Builds and verifies proofs that an event is in a committee's log, which can be checked
    without a copy of that log.

    It uses the ledger file at `path`. `settle` waits until a committee's latest entries are
    certified. As in `NodeService`, any method may raise `Problem` or be cancelled.
    """

    def __init__(
        self,
        path: Path,
        genesis: Genesis,
        settle: Callable[[bytes], Awaitable[None]] = lambda _: trio.lowlevel.checkpoint(),
    ) -> None:
        self._path = path
        self._wait_certified = settle
        self._network = genesis.compute_network_id()
        self._anchor = make_anchor(genesis)
        self._trust = TrustRoots(genesis, self._anchor)

    async def of_task(self, committee: bytes, prefix: str) -> bytes:
        """The proof of how a task ended, as `econode ledger prove` writes it.

        `prefix` begins the task's id. Problems: not-found, ambiguous, not-certified,
        epoch-not-held.
        """
        await self._wait_certified(committee)
        return await trio.to_thread.run_sync(
            lambda: self._build_light_proof(committee, task=prefix)
        )

    async def of_entry(self, committee: bytes, position: int) -> bytes:
        """The proof of all facts of the entry at `position`. Problems: as for `of_task`."""
        await self._wait_certified(committee)
        return await trio.to_thread.run_sync(
            lambda: self._build_light_proof(committee, position=position)
        )

    def _build_light_proof(self, committee: bytes, *, task: str = "", position: int = 0) -> bytes:
        return encode_bundle(
            ledger_prove.prove(self._path, self._network, committee, task=task, position=position)
        )

    async def prove(
        self, committee: bytes, about: About, id_: str, item: ProvenItem | None = None
    ) -> Proven:
        """The certified data about a subject, with its proof.

        `id_` is the hex id of a task, auction, variable, market or offence, an account's PeerId, or
        "" for the members. Problems: not-found, not-certified, not-provable, epoch-not-held,
        too-large.
        """
        await self._wait_certified(committee)
        if committee != self._anchor.committee:
            now_ms = time.time_ns() // 1_000_000
            return await trio.to_thread.run_sync(
                prove_formed, self._path, self._trust, committee, about, id_, item, now_ms
            )
        return await trio.to_thread.run_sync(self._prove_in_founding_committee, about, id_, item)

    def _prove_in_founding_committee(
        self, about: About, id_: str, item: ProvenItem | None
    ) -> Proven:
        """Build the proof document for the founding committee; runs in a thread.

        The check of the proof's age is disabled by passing the genesis's time as the present: this
        node has verified the whole log itself.
        """
        proof = ledger_prove.prove_about(
            self._path, self._network, self._anchor.committee, about, id_
        )
        try:
            return make_document(about, id_, proof, self._trust, self._anchor.time_ms, item)
        except EconodeError as error:
            raise Problem("not-proven", f"the proof is invalid: {error}", status=409) from None

    async def check(self, data: bytes) -> ProofChecked:
        """Verify a light proof against this node's genesis. Problem: not-proven."""
        now_ms = time.time_ns() // 1_000_000
        try:
            proven = await trio.to_thread.run_sync(
                lambda: verify_bundle(decode_bundle(data), self._anchor, now_ms)
            )
        except EconodeError as error:
            raise Problem(
                "not-proven",
                f"the proof is invalid: {error}",
                remedy="get the proof again; it must come from this network's founding committee",
                status=422,
            ) from None
        fields = describe(proven)
        del fields["proven"]
        return ProofChecked(**{**fields, "facts": tuple(fields["facts"])})
