"""Gets proofs on a light node, which holds no log to build them from.

A member builds each proof, and this node verifies it against the genesis.
"""

import base64
from contextlib import suppress

import trio

from identity.errors import EconodeError
from node.extras.light.answers import PROVABLE
from node.ledger.audit.proven import About, Proven, ProvenItem, make_document
from node.ledger.light.following import LightFollowing, refuse_light
from node.place import NodeContext
from node.problem import Problem, ambiguous, not_found
from node.services.proofs import ProofService

ROUNDS_MAX = 4
PAUSE_SECONDS = 0.25
"""The pause before the members are asked again. A new log entry cannot be proven until a quorum has
certified it, which takes a moment.
"""


class LightProofs(ProofService):
    """Asks one member after another, until one returns a valid proof."""

    def __init__(self, node: NodeContext, following: LightFollowing) -> None:
        super().__init__(node.home.ledger_path, node.genesis)
        self._ledger = node.ledger
        self._following = following

    async def of_task(self, committee: bytes, prefix: str) -> bytes:
        rows = await self._ledger.find_tasks(committee, prefix)
        if len(rows) > 1:
            raise ambiguous("tasks", prefix)
        if not rows:
            raise not_found("task", prefix, "give the id of one task of `econode task list`")
        return base64.b64decode((await self.prove(committee, "task", rows[0].task.hex())).proof)

    async def of_entry(self, committee: bytes, position: int) -> bytes:
        raise refuse_light("the proof of a whole entry")

    async def prove(
        self, committee: bytes, about: About, id_: str, item: ProvenItem | None = None
    ) -> Proven:
        if about not in PROVABLE:
            raise refuse_light(f"a proof of kind {about}")
        trusted = (self._trust, self._anchor.time_ms, item)
        for _ in range(ROUNDS_MAX):
            for member in self._following.list_members():
                for proof in await self._following.ask("proof", f"{about} {id_}".encode(), member):
                    with suppress(EconodeError):
                        return make_document(about, id_, proof, *trusted)
            await trio.sleep(PAUSE_SECONDS)
        raise Problem(
            "not-certified",
            f"no linked member gave this light node a valid proof of {about} {id_[:16]}",
            remedy="see `econode peers`, and try again. Members that prune their logs cannot prove"
            " old tasks",
            status=409,
        )
