"""A synchronous client of the API's routes for actors: named objects with state and a mailbox."""

from node.client.http import HttpClient
from node.features.extras.actors import routes, schemas
from node.schemas.operations import Executed

PATH = routes.DEPLOY.path


class ActorClient:
    """Has one method for each of these routes. An error response is raised as a `Problem`."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def list(self, owner: str | None = None) -> schemas.ActorDeployments:
        return self._client.call_pages(routes.LIST, "deployments", owner=owner)

    def deploy(self, wanted: schemas.ActorOrder) -> schemas.ActorDeployment:
        return self._client.call(routes.DEPLOY, wanted)

    def stop(self, name: str, delete: bool = False) -> schemas.ActorDeployment:
        body = schemas.ActorStop(name, delete)
        return self._client.call(routes.STOP, body)

    def consent(self, owner: str, is_willing: bool = True) -> schemas.ActorConsent:
        body = schemas.ActorConsent(owner, is_willing)
        return self._client.call(routes.CONSENT, body)

    def deliver(self, verb: str, message: schemas.ActorMessage, key: str) -> schemas.ActorReply:
        """Deliver a message to an actor under the idempotency key `key`.

        `verb` is "call" or "send".
        """
        route = {"call": routes.CALL, "send": routes.SEND}[verb]
        return self._client.post_once(route.path, route.response, message, key)

    def read(self, actor: str) -> schemas.ActorState:
        return self._client.call(routes.READ, actor=actor)

    def move(self, actor: str, to: str | None = None) -> schemas.ActorReply:
        body = schemas.ActorMove(actor, to)
        return self._client.call(routes.MOVE, body)

    def pay(self, actor: str, amount: int) -> Executed:
        body = schemas.ActorPayment(actor, amount)
        return self._client.call(routes.PAY, body)
