"""The local API's routes about actors."""

from typing import Annotated

from fastapi import Query, Request, Response

from node.api.bodies import answer, parse
from node.api.checks import Cursor, Limit, Name
from node.api.handlers.base import Handlers, handles
from node.api.idempotency import read_key
from node.features.actors import routes, schemas

_Address = Annotated[
    str,
    Query(min_length=1, max_length=schemas.ADDRESS_CHARS_MAX, description="NAME[/KEY][@OWNER]."),
]


class ActorHandlers(Handlers):
    """Answers the routes of this feature's routes.py."""

    @handles(routes.CALL)
    async def _call(self, request: Request) -> Response:
        """Run a method of an actor. The same message with the same Idempotency-Key takes effect
        once, for an hour."""
        message = parse(await request.body(), schemas.ActorMessage)
        return answer(await self._node.actors.deliver("call", message, read_key(request.scope)))

    @handles(routes.SEND)
    async def _send(self, request: Request) -> Response:
        """Put a message into an actor's mailbox. It runs later, once."""
        message = parse(await request.body(), schemas.ActorMessage)
        return answer(await self._node.actors.deliver("send", message, read_key(request.scope)))

    @handles(routes.MOVE)
    async def _move(self, request: Request) -> Response:
        """Move an actor to another of its hosts."""
        return answer(await self._node.actors.move(parse(await request.body(), schemas.ActorMove)))

    @handles(routes.READ)
    async def _read(self, actor: _Address) -> Response:
        """An actor's state and log."""
        return answer(await self._node.actors.read(actor))

    @handles(routes.PAY)
    async def _pay(self, request: Request) -> Response:
        """Pay in advance for calls of somebody's actor."""
        wanted = parse(await request.body(), schemas.ActorPayment)
        return answer(await self._node.actors.pay(wanted))

    @handles(routes.LIST)
    async def _list(
        self, owner: Name | None = None, limit: Limit = 100, cursor: Cursor = None
    ) -> Response:
        """List the deployments of `owner`; by default, this node's own and those that it hosts."""
        return answer(await self._node.deployments.list(owner, limit, cursor))

    @handles(routes.DEPLOY)
    async def _deploy(self, request: Request) -> Response:
        """Deploy actors, or change their program, hosts, callers or price."""
        wanted = parse(await request.body(), schemas.ActorOrder)
        return answer(await self._node.deployments.deploy(wanted))

    @handles(routes.STOP)
    async def _stop(self, request: Request) -> Response:
        """Stop a deployment, or delete it."""
        wanted = parse(await request.body(), schemas.ActorStop)
        return answer(await self._node.deployments.stop(wanted))

    @handles(routes.CONSENT)
    async def _consent(self, request: Request) -> Response:
        """Start or stop hosting another owner's actors."""
        wanted = parse(await request.body(), schemas.ActorConsent)
        return answer(await self._node.deployments.consent(wanted))
