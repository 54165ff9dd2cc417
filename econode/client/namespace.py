"""Groups the client methods of one feature under one attribute, as in `node.polls.open(...)`.

A feature's client module defines an async class and wraps the class in a `Namespace`:

    class AsyncPolls:
        def __init__(self, caller: Caller) -> None: ...
        async def open(self, question: str) -> str: ...

    polls = Namespace(AsyncPolls)

The line `from econode.client.polls import polls` in the body of `AsyncNode` adds the attribute,
and `make generate` adds its blocking version to `Node`.
"""

from collections.abc import Callable
from typing import Any, Generic, Self, TypeVar, overload

from econode.client.caller import ApiCaller

T = TypeVar("T")


class Namespace(Generic[T]):
    """A descriptor that exposes a group of client methods as one attribute of an `AsyncNode`, such
    as `node.polls`, and lets them use that client's connection.

    Args:
        kind: The feature's async class. Each access to the attribute makes a new instance from the
            node's `ApiCaller`, so the class must keep no state of its own.
    """

    def __init__(self, kind: Callable[[ApiCaller], T]) -> None:
        self.kind = kind

    @overload
    def __get__(self, node: None, owner: type) -> Self: ...

    @overload
    def __get__(self, node: object, owner: type) -> T: ...

    def __get__(self, node: Any, owner: type) -> Self | T:
        return self if node is None else self.kind(node._caller)
