"""Answers and requests of the local API about actors (see docs/actors.md)."""

from typing import Annotated, Any

import msgspec

from identity.schema import Amount, Positive
from node.schemas.answer import Answer
from protocols.actors.deployment import GROUPS_MAX, HOSTS_MAX, PEERS_MAX, DeploymentState
from protocols.actors.messages import METHOD_CHARS_MAX, VALUE_BYTES_MAX

BODY_BYTES_MAX = 4 * VALUE_BYTES_MAX
ADDRESS_CHARS_MAX = 256
CALL_S, CALL_S_MAX = 30, 50

_Address = Annotated[str, msgspec.Meta(min_length=1, max_length=ADDRESS_CHARS_MAX)]
_Peers = Annotated[tuple[str, ...], msgspec.Meta(max_length=PEERS_MAX)]


class ActorOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to deploy actors, or to change a deployment: what is left out stays as it is.

    The program is `source`, a Python file called `file` with the class `class_name`, or a `url`.
    `hosts`, `callers` and `readers` are PeerIds; a host may be `self`, a caller `anyone`."""

    name: _Address
    source: str | None = None
    file: _Address = "actor.py"
    class_name: str = ""
    url: _Address | None = None
    hosts: Annotated[tuple[str, ...], msgspec.Meta(min_length=1, max_length=HOSTS_MAX)] | None = (
        None
    )
    groups: Annotated[int, msgspec.Meta(ge=1, le=GROUPS_MAX)] | None = None
    callers: _Peers | None = None
    readers: _Peers | None = None
    price: Amount | None = None


class ActorGroup(Answer, frozen=True):
    """Actors that run on one host, the `holder`; null if nobody answers or this node may not read.
    `copies`: the hosts that keep up. `backlog`: calls and mail that wait.
    `per_minute`: messages that ran."""

    holder: str | None = None
    fence: int = 0
    program: str = ""
    copies: tuple[str, ...] = ()
    awake: int = 0
    backlog: int = 0
    per_minute: int = 0


class ActorDeployment(Answer, frozen=True):
    """The actors of one program. `leaving`: former hosts that have not handed everything on yet.
    `methods` are told when a program is deployed."""

    name: str
    owner: str
    state: DeploymentState
    hosts: tuple[str, ...]
    leaving: tuple[str, ...]
    callers: tuple[str, ...]
    readers: tuple[str, ...]
    price: int
    groups: tuple[ActorGroup, ...]
    methods: tuple[str, ...] = ()


class ActorDeployments(Answer, frozen=True):
    """`hosts_for`: the other owners whose actors may run on this node."""

    deployments: tuple[ActorDeployment, ...]
    hosts_for: tuple[str, ...]
    next: str | None = None


class ActorMessage(Answer, frozen=True, forbid_unknown_fields=True):
    """A request that `actor`, NAME[/KEY][@OWNER], runs a method. With `are_words` the arguments
    are texts that are read by the method's types. The node tries for so many `seconds`."""

    actor: _Address
    method: Annotated[str, msgspec.Meta(min_length=1, max_length=METHOD_CHARS_MAX)]
    arguments: list[Any] = msgspec.field(default_factory=list)
    keywords: dict[str, Any] = msgspec.field(default_factory=dict)
    are_words: bool = False
    seconds: Annotated[float, msgspec.Meta(gt=0, le=CALL_S_MAX)] = CALL_S


class ActorReply(Answer, frozen=True):
    """What the method returned, and the host that says so."""

    reply: Any
    holder: str
    fence: int


class ActorLine(Answer, frozen=True):
    """A line that an actor printed, or about one of its failures."""

    time_ms: int
    text: str


class ActorState(Answer, frozen=True):
    """One actor. `handled` counts its messages; `timers` say by method when each is due."""

    holder: str
    fence: int
    program: str
    state: Any
    handled: int
    mailbox: int
    outbox: int
    subscribers: int
    timers: dict[str, int]
    log: tuple[ActorLine, ...]


class ActorMove(Answer, frozen=True, forbid_unknown_fields=True):
    """A request that the host `to` runs the actor's group; without it any other host."""

    actor: _Address
    to: str | None = None


class ActorStop(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to stop a deployment. With `delete` its hosts delete all that they have of it."""

    name: _Address
    delete: bool = False


class ActorConsent(Answer, frozen=True, forbid_unknown_fields=True):
    """That this node hosts actors of `owner`, and so runs its code; or no longer."""

    owner: str
    is_willing: bool


class ActorPayment(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to pay the actor's owner in advance for calls of that actor."""

    actor: _Address
    amount: Positive
