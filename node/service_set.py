"""The running services of a node, or of the node in one committee, and their hooks.

A hook is a method with an agreed name, such as `load`, `run` or `list_alarms`, that the node calls
on every service that defines it.
"""

import inspect
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any, cast

from node.ledger.troubles import SupervisedNursery
from node.pbft.driver import Listener

Sample = tuple[str, tuple[str, ...], float]
"""A metric's name, the values of its labels in their order, and its value."""
Job = Callable[[], Awaitable[object]]
_LISTENER_METHODS = ("on_executed", "on_certified", "on_transferred")


class ServiceSet:
    """Services by class, and one list for each hook that the node calls.

    `add` registers a service and finds its hooks by their method names. A service whose methods
    have other names is registered with `share`, and its factory appends them to the lists itself. A
    lookup that finds nothing here continues in `parent`, so a committee's set also gives access to
    the node-wide services.
    """

    def __init__(self, parent: ServiceSet | None = None) -> None:
        self._parent = parent
        self._by_class: dict[type, object] = {}
        self._by_role: dict[object, list[Any]] = {}
        self.listeners: list[Listener] = []
        """The services that follow a committee's log, with the methods of `Listener`."""
        self.early_loads: list[Job] = []
        """Jobs that are awaited before any committee's log is replayed. Only in the node's set."""
        self.loads: list[Job] = []
        """The services' `load` methods, awaited after the logs are replayed and before any
        `run`.
        """
        self.late_loads: list[Job] = []
        """Jobs that are awaited after all `loads`, and before any `run`."""
        self.vital_runs: list[Callable[..., Awaitable[object]]] = []
        """Jobs that are started with `nursery.start` before all others, and whose failure ends the
        node. Only in the node's set.
        """
        self.runs: list[Job] = []
        """The services' `run` methods, which work until cancelled. One that fails raises an alarm
        and is started again.
        """
        self.api_runs: list[Callable[[Any], Awaitable[object]]] = []
        """Like `runs`, but started with the `NodeService` once the API answers. Only a node's set
        has them."""
        self.leave_hooks: list[Job] = []
        """The services' `leave` methods, awaited before an orderly stop. Each must return within
        seconds, unless the owner stopped the node with Ctrl-C (`NodeContext.is_stop_attended`).
        """
        self.alarms: list[Callable[[], Iterable[str]]] = []
        """The services' `list_alarms` methods, which list problems that the owner must know at
        once.
        """
        self.warnings: list[Callable[[], Iterable[str]]] = []
        """The services' `list_warnings` methods, which list problems that the owner should look
        at.
        """
        self.samplers: list[Callable[[], Iterable[Sample]]] = []
        """The services' `list_samples` methods, which give the current values of their metrics."""

    def share[T](self, service: T) -> T:
        """Let others find `service` by its class. None of its methods is called."""
        self._by_class[type(service)] = service
        for role in type(service).__mro__[1:]:
            self._by_role.setdefault(role, []).append(service)
        return service

    def add[T](self, service: T) -> T:
        """Register `service` as `share` does, and have the node call each hook that it defines.

        Raises TypeError for a service with only some of a listener's methods, or with a hook that
        needs arguments.
        """
        missing = [name for name in _LISTENER_METHODS if not hasattr(service, name)]
        if 0 < len(missing) < len(_LISTENER_METHODS):
            raise TypeError(
                f"the service {type(service).__name__} lacks {' and '.join(missing)}; a service"
                " that follows the log must define these methods, too"
            )
        if not missing:
            self.listeners.append(cast(Listener, service))
        hooks: dict[str, list[Any]] = {
            "load": self.loads,
            "run": self.runs,
            "leave": self.leave_hooks,
            "list_alarms": self.alarms,
            "list_warnings": self.warnings,
            "list_samples": self.samplers,
        }
        for name, registered in hooks.items():
            if hasattr(service, name):
                registered.append(_get_hook(service, name))
        return self.share(service)

    def build[T](
        self, factories: Iterable[Callable[[T], object]], context: T, *, is_idle: bool = False
    ) -> None:
        """Call each factory with `context`, and add the service that it returns, if any.

        With `is_idle`, the services can be looked up, but none of their hooks is called.
        """
        lengths_before = [
            (hooks, len(hooks)) for hooks in vars(self).values() if isinstance(hooks, list)
        ]
        for factory in factories:
            service = factory(context)
            if service is not None:
                self.add(service)
        if is_idle:
            for hooks, length in lengths_before:
                del hooks[length:]

    def __getitem__[T](self, kind: type[T]) -> T:
        """The service of this class. Raises KeyError if no factory has made one so far."""
        if kind not in self._by_class and self._parent is not None:
            return self._parent[kind]
        return cast(T, self._by_class[kind])

    def list_of[T](self, role: Callable[..., T]) -> Sequence[T]:
        """The services that derive from the class `role`. Later ones appear in the same list.

        This is how a feature calls a later one, which it may not import.
        """
        return self._by_role.setdefault(role, [])

    async def load(self) -> None:
        for load in (*self.loads, *self.late_loads):
            await load()

    def start(self, parts: SupervisedNursery) -> None:
        for run in self.runs:
            parts.start_soon(run)

    async def leave(self) -> None:
        for leave in self.leave_hooks:
            await leave()


def _get_hook(service: object, name: str) -> object:
    hook = getattr(service, name)
    try:
        inspect.signature(hook).bind()
    except TypeError:
        raise TypeError(
            f"the node calls {type(service).__name__}.{name} without arguments; rename the method"
        ) from None
    return hook
