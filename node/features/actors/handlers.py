"""The local API's routes about actors."""

from typing import Annotated

from fastapi import Query, Request, Response

from node.api.bodies import AddRoute, answer, parse
from node.api.checks import Cursor, Limit, Name
from node.api.idempotency import read_key
from node.api.node_service import NodeService
from node.features.actors import schemas
from node.schemas.service import Executed

_Address = Annotated[
    str,
    Query(min_length=1, max_length=schemas.ADDRESS_CHARS_MAX, description="NAME[/KEY][@OWNER]."),
]


class ActorRoutes:
    """Handlers over `node`; `add` registers them."""

    def __init__(self, node: NodeService) -> None:
        self._node = node

    def add(self, route: AddRoute) -> None:
        for path, handler, kind, body in (
            ("/call", self._call, schemas.ActorReply, schemas.ActorMessage),
            ("/send", self._send, schemas.ActorReply, schemas.ActorMessage),
            ("/move", self._move, schemas.ActorReply, schemas.ActorMove),
            ("", self._deploy, schemas.ActorDeployment, schemas.ActorOrder),
        ):
            route("POST", f"/v1/actors{path}", handler, kind, body=body, problems=(504,))
        route("GET", "/v1/actors", self._list, schemas.ActorDeployments, problems=(409,))
        route("GET", "/v1/actors/state", self._read, schemas.ActorState, problems=(404, 409, 504))
        route(
            "POST", "/v1/actors/stop", self._stop, schemas.ActorDeployment, body=schemas.ActorStop
        )
        consent = schemas.ActorConsent
        route("POST", "/v1/actors/owners", self._consent, consent, body=consent)
        route("POST", "/v1/actors/payments", self._pay, Executed, body=schemas.ActorPayment)

    async def _call(self, request: Request) -> Response:
        """Run a method of an actor. The same message with the same Idempotency-Key takes effect
        once, for an hour."""
        message = parse(await request.body(), schemas.ActorMessage)
        return answer(await self._node.actors.deliver("call", message, read_key(request.scope)))

    async def _send(self, request: Request) -> Response:
        """Put a message into an actor's mailbox. It runs later, once."""
        message = parse(await request.body(), schemas.ActorMessage)
        return answer(await self._node.actors.deliver("send", message, read_key(request.scope)))

    async def _move(self, request: Request) -> Response:
        """Have another of its hosts run an actor."""
        return answer(await self._node.actors.move(parse(await request.body(), schemas.ActorMove)))

    async def _read(self, actor: _Address) -> Response:
        """An actor's state and log."""
        return answer(await self._node.actors.read(actor))

    async def _pay(self, request: Request) -> Response:
        """Pay in advance for calls of somebody's actor."""
        wanted = parse(await request.body(), schemas.ActorPayment)
        return answer(await self._node.actors.pay(wanted))

    async def _list(
        self, owner: Name | None = None, limit: Limit = 100, cursor: Cursor = None
    ) -> Response:
        """Deployments of `owner`; without one, this node's and those that it hosts."""
        return answer(await self._node.deployments.list(owner, limit, cursor))

    async def _deploy(self, request: Request) -> Response:
        """Deploy actors, or change their program, hosts, callers or price."""
        wanted = parse(await request.body(), schemas.ActorOrder)
        return answer(await self._node.deployments.deploy(wanted))

    async def _stop(self, request: Request) -> Response:
        """Stop a deployment, or delete it."""
        wanted = parse(await request.body(), schemas.ActorStop)
        return answer(await self._node.deployments.stop(wanted))

    async def _consent(self, request: Request) -> Response:
        """Host the actors of another owner, or no longer."""
        wanted = parse(await request.body(), schemas.ActorConsent)
        return answer(await self._node.deployments.consent(wanted))
