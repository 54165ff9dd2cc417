"""A client of the local API's routes about actors. Synchronous."""

from node.answers import actors as service
from node.answers.service import Executed
from node.client.http import HttpClient

PATH = "/v1/actors"


class ActorClient:
    """One method for each route. Failures are Problems, as the API sent them."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def list(self, owner: str | None = None) -> service.ActorDeployments:
        return self._client.ask_list(PATH, service.ActorDeployments, "deployments", owner=owner)

    def deploy(self, wanted: service.ActorOrder) -> service.ActorDeployment:
        return self._client.change("POST", PATH, service.ActorDeployment, wanted)

    def stop(self, name: str, delete: bool = False) -> service.ActorDeployment:
        wanted = service.ActorStop(name, delete)
        return self._client.change("POST", f"{PATH}/stop", service.ActorDeployment, wanted)

    def consent(self, owner: str, is_willing: bool = True) -> service.ActorConsent:
        wanted = service.ActorConsent(owner, is_willing)
        return self._client.change("POST", f"{PATH}/owners", service.ActorConsent, wanted)

    def deliver(self, verb: str, message: service.ActorMessage, key: str) -> service.ActorReply:
        """`verb` is call or send."""
        return self._client.post_once(f"{PATH}/{verb}", service.ActorReply, message, key)

    def read(self, actor: str) -> service.ActorState:
        return self._client.ask(f"{PATH}/state", service.ActorState, actor=actor)

    def move(self, actor: str, to: str | None = None) -> service.ActorReply:
        wanted = service.ActorMove(actor, to)
        return self._client.change("POST", f"{PATH}/move", service.ActorReply, wanted)

    def pay(self, actor: str, amount: int) -> Executed:
        wanted = service.ActorPayment(actor, amount)
        return self._client.change("POST", f"{PATH}/payments", Executed, wanted)
