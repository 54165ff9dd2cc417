"""Actors: the class that they are written with, and how programs call them (docs/actors.md)."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Protocol

Deliver = Callable[[str, str, Sequence[Any], Mapping[str, Any]], Any]
"""Gets an actor's address, a method, its arguments and its keywords."""
OwnMethod = Callable[..., Awaitable[Any]]


class ActorMethod:
    """Call it for the reply, or `send` it to the actor's mailbox."""

    def __init__(self, actor: "ActorRef", name: str) -> None:
        self._actor, self._name = actor, name

    def __call__(self, /, *arguments: Any, **keywords: Any) -> Any:
        return self._actor._call(self._actor._address, self._name, arguments, keywords)

    def send(self, /, *arguments: Any, **keywords: Any) -> Any:
        return self._actor._send(self._actor._address, self._name, arguments, keywords)


class ActorRef:
    """An actor, wherever it runs. Its attributes are its methods."""

    def __init__(self, address: str, call: Deliver, send: Deliver) -> None:
        self._address, self._call, self._send = address, call, send

    def __getattr__(self, name: str) -> ActorMethod:
        if name.startswith("_"):
            raise AttributeError(name)
        return ActorMethod(self, name)

    def __repr__(self) -> str:
        return f"<actor {self._address}>"


class Turn(Protocol):
    """What a host gives an actor for one message."""

    key: str
    caller: str
    fence: int

    def call(self, actor: str, method: str, arguments: Any, keywords: Any) -> Awaitable[Any]: ...

    def send(self, actor: str, method: str, arguments: Any, keywords: Any) -> None: ...

    def subscribe(self, actor: str, topic: str, method: str | None) -> None: ...

    def publish(self, topic: str, arguments: Any) -> None: ...

    def set_timer(
        self, method: str, seconds: float | None, repeat: bool, arguments: Any
    ) -> None: ...


class Actor:
    """Annotated fields with a first value are the state; `async def` methods are the messages.

    What a method changes, sends, publishes and sets as timers takes effect together, or not at all
    if it raises.
    """

    _turn: Turn

    @property
    def key(self) -> str:
        """What follows the / in this actor's address."""
        return self._turn.key

    @property
    def caller(self) -> str:
        """The PeerId of the account that this message is from."""
        return self._turn.caller

    @property
    def fence(self) -> int:
        """Grows each time that a host takes this actor over."""
        return self._turn.fence

    def actor(self, address: str) -> ActorRef:
        """Another actor: `await other.method()`, or `other.method.send()` without `await`."""
        return ActorRef(address, self._turn.call, self._turn.send)

    def set_timer(
        self, method: OwnMethod, seconds: float, *arguments: Any, repeat: bool = False
    ) -> None:
        """Run a method later. Each method has one timer: this replaces the former."""
        self._turn.set_timer(method.__name__, seconds, repeat, arguments)

    def cancel_timer(self, method: OwnMethod) -> None:
        self._turn.set_timer(method.__name__, None, False, ())

    def publish(self, topic: str, *arguments: Any) -> None:
        """Send these arguments to all who subscribed to this actor's topic."""
        self._turn.publish(topic, arguments)

    def subscribe(self, address: str, topic: str, method: OwnMethod) -> None:
        """Have `method` get what that actor publishes under `topic`."""
        self._turn.subscribe(address, topic, method.__name__)

    def unsubscribe(self, address: str, topic: str) -> None:
        self._turn.subscribe(address, topic, None)

    @staticmethod
    def migrate(state: dict[str, Any]) -> dict[str, Any]:
        """Override it to turn the fields that an earlier program left into this one's."""
        return state
