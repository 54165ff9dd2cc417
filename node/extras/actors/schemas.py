"""API requests and responses for actors, which are replicated stateful programs.

See docs/extras/actors.md.
"""

from typing import Annotated, Any

import msgspec

from identity.schema import Amount, Positive
from node.schemas.answer import Answer
from protocols.extras.actors.deployment import GROUPS_MAX, HOSTS_MAX, PEERS_MAX, DeploymentState
from protocols.extras.actors.messages import METHOD_CHARS_MAX, VALUE_BYTES_MAX

BODY_BYTES_MAX = 4 * VALUE_BYTES_MAX
ADDRESS_CHARS_MAX = 256
CALL_S = 30
CALL_S_MAX = 50

_Address = Annotated[str, msgspec.Meta(min_length=1, max_length=ADDRESS_CHARS_MAX)]
_Peers = Annotated[tuple[str, ...], msgspec.Meta(max_length=PEERS_MAX)]


class ActorOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to deploy a program as actors (replicated stateful objects), or to update such a
    deployment. Omitted fields keep their values.

    The program is `source`, a Python file called `file` with the class `class_name`, or a `url`.
    `hosts`, `callers` and `readers` are PeerIds; a host may be `self`, a caller `anyone`.
    """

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
    """The status of a group of actors (stateful objects) that are replicated together and run on
    one node.

    `holder`: the host that runs them (null if no host responds or this node has no read access).
    `copies`: hosts with an up-to-date copy. `backlog`: queued calls and messages. `per_minute`:
    messages handled per minute.
    """

    holder: str | None = None
    fence: int = 0
    program: str = ""
    copies: tuple[str, ...] = ()
    awake: int = 0
    backlog: int = 0
    per_minute: int = 0


class ActorDeployment(Answer, frozen=True):
    """A program that is deployed as actors (replicated stateful objects), with the nodes that host
    it, who may use it, and its price.

    `leaving`: former hosts that are still handing over their data. `methods` are returned when a
    program is deployed.
    """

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
    """A list of programs that are deployed as actors (replicated stateful objects).

    `hosts_for`: the other owners whose actors may run on this node.
    """

    deployments: tuple[ActorDeployment, ...]
    hosts_for: tuple[str, ...]
    next: str | None = None


class ActorMessage(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to call a method of an actor (a replicated stateful program).

    `actor` is written `NAME[/KEY][@OWNER]`. With `are_words`, the arguments are strings, parsed by
    the method's type annotations. The node keeps trying for `seconds`.
    """

    actor: _Address
    method: Annotated[str, msgspec.Meta(min_length=1, max_length=METHOD_CHARS_MAX)]
    arguments: list[Any] = msgspec.field(default_factory=list)
    keywords: dict[str, Any] = msgspec.field(default_factory=dict)
    are_words: bool = False
    seconds: Annotated[float, msgspec.Meta(gt=0, le=CALL_S_MAX)] = CALL_S


class ActorReply(Answer, frozen=True):
    """The return value of an actor's method, and the node that reported it."""

    reply: Any
    holder: str
    fence: int


class ActorLine(Answer, frozen=True):
    """A line of an actor's log: printed output, or a failure."""

    time_ms: int
    text: str


class ActorState(Answer, frozen=True):
    """The current state of one actor (a replicated stateful program), with its queue lengths,
    timers and logged output.

    `handled` counts its messages; `timers` maps each method to the time at which it is due.
    """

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
    """A request to run an actor (a replicated stateful program) on another node that holds a
    replica of it: on `to`, or on any if `to` is omitted.

    All actors of its group move with it.
    """

    actor: _Address
    to: str | None = None


class ActorStop(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to stop a deployed program's actors (replicated stateful objects). With `delete`,
    the nodes that hold replicas also delete the actors' data."""

    name: _Address
    delete: bool = False


class ActorConsent(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to grant or revoke this node's consent to host `owner`'s actors (replicated
    stateful programs), and so to run that owner's code."""

    owner: str
    is_willing: bool


class ActorPayment(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to pay credits to the owner of an actor (a replicated stateful program), in advance
    of calling it."""

    actor: _Address
    amount: Positive
