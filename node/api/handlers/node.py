"""HTTP handlers of the local API for the node itself: its status, peer connections, uploaded task
inputs and committees."""

from typing import Annotated

import msgspec
from fastapi import Query, Request, Response

from econode.client.committee_watch import KEYS_MAX
from node.api.bodies import answer, parse
from node.api.checks import PAGE_MAX, CommitteeName, Cursor, Limit
from node.api.handlers.base import Handlers, handles
from node.api.idempotency import qualify_key
from node.pages import cut_page
from node.pbft.waiters import is_waiting
from node.routes import core as routes
from node.schemas.blobs import Blobs
from node.schemas.capabilities import Capabilities
from node.schemas.committees import Committees, ConsentRequest, FormRequest
from node.schemas.connections import Peers
from node.schemas.status import Health
from protocols.genesis import MAIN_COMMITTEE

_RequestKeys = Annotated[
    tuple[str, ...],
    Query(max_length=KEYS_MAX, description="Idempotency keys of requests under way; repeatable."),
]


class NodeHandlers(Handlers):
    """Handles the general API requests to a node, such as getting its status, listing its peers and
    committees, uploading task inputs, and shutting it down."""

    @handles(routes.HEALTH)
    async def _health(self) -> Response:
        """Identify the responding node. Needs no token."""
        return answer(Health(status="ok", peer_id=self._node.peer_id))

    @handles(routes.STATUS)
    async def _status(
        self, committee: CommitteeName = MAIN_COMMITTEE, waiting: _RequestKeys = ()
    ) -> Response:
        """The current status of the node and its committee.

        With `waiting`, `trading` is null unless one of those requests waits for a committee.
        """
        status = await self._node.at(committee).status()
        if waiting and not any(is_waiting(qualify_key(key)) for key in waiting):
            status = msgspec.structs.replace(status, trading=None)
        return answer(status)

    @handles(routes.PEERS)
    async def _peers(self, limit: Limit = PAGE_MAX, cursor: Cursor = None) -> Response:
        """List the connections to other peers."""
        peers = (await self._node.peers()).peers
        page, next_cursor = cut_page(peers, lambda peer: peer.peer_id, limit, cursor)
        return answer(Peers(peers=page, next=next_cursor))

    @handles(routes.PUT_BLOB)
    async def _put_blob(self, request: Request, sealed: bool = False) -> Response:
        """Upload a task's input as raw bytes; the response gives its SHA-256.

        With `sealed`, the node encrypts the input first, and gives the key only to the agents that
        work on its tasks.
        """
        return answer(await self._node.put_blob(await request.body(), sealed))

    @handles(routes.PUT_BLOBS)
    async def _put_blobs(self, request: Request, sealed: bool = False) -> Response:
        """Upload several small task inputs in one request; the response gives the SHA-256 of each.

        Each is treated as by `PUT /v1/blobs`.
        """
        upload = parse(await request.body(), Blobs)
        return answer(await self._node.put_blobs(upload.blobs, sealed))

    @handles(routes.CAPABILITIES)
    async def _capabilities(
        self,
        limit: Limit = PAGE_MAX,
        cursor: Cursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the capabilities (kinds of task) that nodes offer to run, each with the nodes that
        offer it."""
        capabilities = (await self._node.at(committee).capabilities()).capabilities
        page, next_cursor = cut_page(capabilities, lambda capability: capability.id, limit, cursor)
        return answer(Capabilities(capabilities=page, next=next_cursor))

    @handles(routes.COMMITTEES)
    async def _committees(self, limit: Limit = PAGE_MAX, cursor: Cursor = None) -> Response:
        """The committees that this node knows of."""
        committees = (await self._node.committees()).committees
        page, next_cursor = cut_page(committees, lambda committee: committee.id, limit, cursor)
        return answer(Committees(committees=page, next=next_cursor))

    @handles(routes.FORM_COMMITTEE)
    async def _form(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Propose to form a new committee. The proposal is recorded in the log of the existing
        committee `committee`."""
        terms = parse(await request.body(), FormRequest)
        return answer(await self._node.form_committee(committee, terms))

    @handles(routes.CONSENT_COMMITTEE)
    async def _consent(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Agree that this node becomes a member of a proposed new committee. `committee` is the
        existing committee in whose log it was proposed."""
        consent = parse(await request.body(), ConsentRequest)
        return answer(await self._node.consent_committee(committee, consent.committee))

    @handles(routes.SUBMIT_OPERATION)
    async def _operation(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Submit an operation (a request that an account has already signed) for the committee to
        order and execute.

        The body is the signed statement in CBOR.
        """
        return answer(await self._node.at(committee).submit_operation(await request.body()))

    @handles(routes.SHUTDOWN)
    async def _shutdown(self) -> Response:
        """Begin to stop the node, as SIGTERM does."""
        await self._node.shutdown()
        return answer(Health(status="ok", peer_id=self._node.peer_id))
