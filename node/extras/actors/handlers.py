"""HTTP handlers of the local API for actors, which are replicated stateful programs."""

from typing import Annotated

from fastapi import Query, Request, Response

from node.api.bodies import answer, parse
from node.api.checks import Cursor, Limit, Name
from node.api.handlers.base import Handlers, handles
from node.api.idempotency import read_key
from node.extras.actors import routes, schemas
from node.extras.actors.deployments import DeploymentService
from node.extras.actors.service import ActorService

_Address = Annotated[
    str,
    Query(min_length=1, max_length=schemas.ADDRESS_CHARS_MAX, description="NAME[/KEY][@OWNER]."),
]


class ActorHandlers(Handlers):
    """Handles the API requests that deploy, call and manage actors (replicated stateful
    programs)."""

    @handles(routes.CALL)
    async def _call(self, request: Request) -> Response:
        """Call a method of an actor (a replicated stateful program), and return its reply.

        The same message with the same `Idempotency-Key` takes effect once, for an hour.
        """
        message = parse(await request.body(), schemas.ActorMessage)
        return answer(
            await self._node.services[ActorService].deliver(
                "call", message, read_key(request.scope)
            )
        )

    @handles(routes.SEND)
    async def _send(self, request: Request) -> Response:
        """Queue a method call for an actor (a replicated stateful program), without waiting for a
        reply. The method runs later, once."""
        message = parse(await request.body(), schemas.ActorMessage)
        return answer(
            await self._node.services[ActorService].deliver(
                "send", message, read_key(request.scope)
            )
        )

    @handles(routes.MOVE)
    async def _move(self, request: Request) -> Response:
        """Move the execution of an actor (a replicated stateful program) to another node that holds
        a replica of it."""
        return answer(
            await self._node.services[ActorService].move(
                parse(await request.body(), schemas.ActorMove)
            )
        )

    @handles(routes.READ)
    async def _read(self, actor: _Address) -> Response:
        """Get the current state and the logged output of an actor (a replicated stateful
        program)."""
        return answer(await self._node.services[ActorService].read(actor))

    @handles(routes.PAY)
    async def _pay(self, request: Request) -> Response:
        """Pay credits in advance for calls to an actor (a replicated stateful program) that another
        account owns."""
        wanted = parse(await request.body(), schemas.ActorPayment)
        return answer(await self._node.services[ActorService].pay(wanted))

    @handles(routes.LIST)
    async def _list(
        self, owner: Name | None = None, limit: Limit = 100, cursor: Cursor = None
    ) -> Response:
        """List deployments of actors (replicated stateful programs): those of `owner`, or by
        default those that this node owns or holds a replica of."""
        return answer(await self._node.services[DeploymentService].list(owner, limit, cursor))

    @handles(routes.DEPLOY)
    async def _deploy(self, request: Request) -> Response:
        """Deploy a program as actors (replicated stateful objects), or change a deployment's code,
        the nodes that run it, who may call it, or the price of a call."""
        wanted = parse(await request.body(), schemas.ActorOrder)
        return answer(await self._node.services[DeploymentService].deploy(wanted))

    @handles(routes.STOP)
    async def _stop(self, request: Request) -> Response:
        """Stop a deployed program's actors (replicated stateful objects), and optionally delete
        their data."""
        wanted = parse(await request.body(), schemas.ActorStop)
        return answer(await self._node.services[DeploymentService].stop(wanted))

    @handles(routes.CONSENT)
    async def _consent(self, request: Request) -> Response:
        """Grant or revoke this node's consent to run another owner's actors (replicated stateful
        programs)."""
        wanted = parse(await request.body(), schemas.ActorConsent)
        return answer(await self._node.services[DeploymentService].consent(wanted))
