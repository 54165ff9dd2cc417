"""The base class for writing actors (named objects whose state is replicated on several nodes), and
the references for calling them. See docs/extras/actors.md."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Protocol

Deliver = Callable[[str, str, Sequence[Any], Mapping[str, Any]], Any]
"""A function that delivers a message, given the actor's address, the method's name, and the
positional and keyword arguments."""
OwnMethod = Callable[..., Awaitable[Any]]
"""One of an actor's own `async def` methods, such as `self.on_sold`."""


class ActorMethod:
    """One method of a remote actor. Call it to get the reply, or use `send` not to wait for one.

    Args:
        actor: The reference to the actor.
        name: The method's name.
    """

    def __init__(self, actor: "ActorRef", name: str) -> None:
        self._actor = actor
        self._name = name

    def __call__(self, /, *arguments: Any, **keywords: Any) -> Any:
        """Call the actor's method and wait for the reply.

        Args:
            *arguments: The method's positional arguments: JSON values, dataclasses, sets, dates or
                bytes.
            **keywords: The method's keyword arguments, of the same types.

        Returns:
            The reply as a JSON value. With `AsyncNode` and inside an actor, await it.

        Raises:
            ActorFailed: The method raised an exception or could not run.
            NoAnswer: The call timed out, and may still take effect.
        """
        return self._actor._call(self._actor._address, self._name, arguments, keywords)

    def send(self, /, *arguments: Any, **keywords: Any) -> Any:
        """Put a call into the actor's mailbox without waiting for the reply.

        Args:
            *arguments: The method's positional arguments: JSON values, dataclasses, sets, dates or
                bytes.
            **keywords: The method's keyword arguments, of the same types.

        Returns:
            With `AsyncNode`, an awaitable that sends the message. With `Node` and inside an actor,
            there is nothing to await.
        """
        return self._actor._send(self._actor._address, self._name, arguments, keywords)


class ActorRef:
    """A reference for calling an actor, whichever node runs it. Each attribute is the actor's
    method of that name, as an `ActorMethod`.

    Get one from `node.actor(...)`, or from `self.actor(...)` inside an actor.

    Args:
        address: The actor's address, `NAME[/KEY][@OWNER]`.
        call: The function that delivers a message and returns the reply.
        send: The function that delivers a message without waiting for the reply.
    """

    def __init__(self, address: str, call: Deliver, send: Deliver) -> None:
        self._address = address
        self._call = call
        self._send = send

    def __getattr__(self, name: str) -> ActorMethod:
        if name.startswith("_"):
            raise AttributeError(name)
        return ActorMethod(self, name)

    def __repr__(self) -> str:
        return f"<actor {self._address}>"


class Turn(Protocol):
    """The interface through which an actor's method asks its node to call other actors, publish
    messages and set timers. One `Turn` covers the handling of one message."""

    key: str
    caller: str
    fence: int

    def call(self, actor: str, method: str, arguments: Any, keywords: Any) -> Awaitable[Any]: ...

    def send(self, actor: str, method: str, arguments: Any, keywords: Any) -> None: ...

    def subscribe(
        self, actor: str, topic: str, method: str | None, wildcard: bool = False
    ) -> None: ...

    def publish(self, topic: str, arguments: Any) -> None: ...

    def set_timer(
        self, method: str, seconds: float | None, repeat: bool, arguments: Any
    ) -> None: ...


class Actor:
    """Base class of actors: named objects that handle one message at a time, and whose state is
    replicated on several nodes (their hosts).

    Annotated fields with an initial value are the state, and `async def` methods handle messages,
    one at a time. A method's state changes, sent messages, publications and timers take effect
    together, or not at all if the method raises an exception.
    """

    _turn: Turn

    @property
    def key(self) -> str:
        """The key that tells this actor apart from other actors running the same program: `anna` if
        the actor's address is `shopping/anna`."""
        return self._turn.key

    @property
    def caller(self) -> str:
        """The id (PeerId) of the account that sent the message that this actor is handling."""
        return self._turn.caller

    @property
    def fence(self) -> int:
        """A fencing token: a number that increases each time a node takes over running this actor.
        External storage can use it to reject writes from a node that ran the actor earlier."""
        return self._turn.fence

    def actor(self, address: str) -> ActorRef:
        """Get a reference to another actor.

        Call it with `await other.method()`, or send it a message with `other.method.send()`.

        Args:
            address: The other actor's address, `NAME[/KEY][@OWNER]`, where OWNER is a PeerId.

        Returns:
            The reference.
        """
        return ActorRef(address, self._turn.call, self._turn.send)

    def set_timer(
        self, method: OwnMethod, seconds: float, *arguments: Any, repeat: bool = False
    ) -> None:
        """Schedule a call of one of this actor's methods, replacing that method's earlier timer.

        Args:
            method: The method to call, such as `self._remind`.
            seconds: The delay, in seconds.
            *arguments: The arguments to pass to the method.
            repeat: Whether to call the method again every `seconds`. Default: False.
        """
        self._turn.set_timer(method.__name__, seconds, repeat, arguments)

    def cancel_timer(self, method: OwnMethod) -> None:
        """Cancel the timer of one of this actor's methods.

        Args:
            method: The method that was passed to `set_timer`.
        """
        self._turn.set_timer(method.__name__, None, False, ())  # a delay of None cancels

    def publish(self, topic: str, *arguments: Any) -> None:
        """Send a message to all actors that subscribe to one of this actor's topics.

        Args:
            topic: The topic's name.
            *arguments: The arguments to pass to each subscriber's method.
        """
        self._turn.publish(topic, arguments)

    def subscribe(
        self, address: str, topic: str, method: OwnMethod, *, wildcard: bool = False
    ) -> None:
        """Subscribe to a topic that another actor publishes.

        Args:
            address: The publisher's address.
            topic: The topic's name.
            method: The method of this actor that receives the published arguments.
            wildcard: Whether `*` in `topic` stands for any text. The method then receives the
                published topic before the arguments. Default: False.
        """
        self._turn.subscribe(address, topic, method.__name__, wildcard)

    def unsubscribe(self, address: str, topic: str, *, wildcard: bool = False) -> None:
        """End a subscription to another actor's topic.

        Args:
            address: The publisher's address.
            topic: The topic's name.
            wildcard: The value that was passed to `subscribe`. Default: False.
        """
        self._turn.subscribe(address, topic, None, wildcard)  # a method of None unsubscribes

    @staticmethod
    def migrate(state: dict[str, Any]) -> dict[str, Any]:
        """Convert the state left by an earlier version of the actor's program. Override it as
        needed.

        Args:
            state: The stored fields by name, from any earlier version.

        Returns:
            The fields for the current version. By default, `state` unchanged.
        """
        return state
