"""Helpers for backward compatibility: they keep former parameters, methods and attributes working
on top of the current code ("today's").

The `changed_*.py` files call these helpers to declare adapters, and `hook.py` applies the adapters
when a module is imported. Each helper takes a `target`, written `module:function` or
`module:Class.member` with the module's current name. Each use of a former name or signature gives a
DeprecationWarning that points at the caller.
"""

import functools
import sys
import warnings
from collections.abc import Callable
from importlib import import_module
from operator import attrgetter
from types import ModuleType
from typing import TYPE_CHECKING, Any, TypeVar

if TYPE_CHECKING:
    from inspect import Signature

Function = Callable[..., Any]
F = TypeVar("F", bound=Function)

CHANGES: dict[str, list[tuple[str, Callable[[Any, str], object]]]] = {}
"""The declared adapters, by module. Each is the dotted path of an attribute in that module, and a
function that makes the attribute's new value from its owner (module or class) and its name."""


def adapt(module: ModuleType) -> None:
    """Apply the declared adapters to a module that has just been imported."""
    for path, make in CHANGES[module.__name__]:
        outer, _, name = path.rpartition(".")
        owner = getattr(module, outer) if outer else module
        setattr(owner, name, make(owner, name))


def load(target: str) -> Any:
    """Import and return `module:name`. Adapters call this only when they run, because this package
    must not import the node's packages when it is loaded."""
    module, _, path = target.partition(":")
    return attrgetter(path)(import_module(module))


def serve_former_names(*modules: str) -> None:
    """Give existing modules a `__getattr__` for their former names in `moved.NAMES`."""
    for module in modules:
        _declare(
            f"{module}:__getattr__",
            lambda owner, _: load("econode.legacy:find_former")(owner.__name__),
        )


def rename_attribute(target: str, now: str) -> None:
    """Declare that the attribute or method `target` was renamed to `now`, which may be a dotted
    path."""
    _declare(target, lambda *_: _Renamed(target, now))


def rename_parameters(target: str, /, **renamed: str) -> None:
    """Declare that parameters of the function `target` were renamed. Each keyword argument maps a
    former name to the current one."""

    def make(owner: Any, name: str) -> Function:
        today = getattr(owner, name)
        signature = _read_signature(today)
        back = {now: old for old, now in renamed.items()}
        former = [x.replace(name=back.get(x.name, x.name)) for x in signature.parameters.values()]

        def translate(*args: Any, **kwargs: Any) -> Any:
            # `dataclasses.replace` passes both names, and the former one has the new value.
            changed = {now: kwargs.pop(old) for old, now in renamed.items() if old in kwargs}
            return today(*args, **kwargs | changed)

        def is_former(_: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
            return not renamed.keys().isdisjoint(kwargs)

        wrapper = _wrap_refused(target, today, translate, is_former)
        return _describe(wrapper, today, signature.replace(parameters=former))

    _declare(target, make)


def reorder_parameters(target: str, order: str, when: Function | None = None) -> None:
    """Declare that the function `target` also accepts positional arguments in their former `order`.

    Use this only if Econode itself passes these arguments by keyword, since a positional call is
    taken for a former one. A parameter that has since become required is given None.

    If the function has had several former orders, `when` chooses this one: it gets a call's
    positional and keyword arguments, and returns whether the call uses this order.
    """
    names = order.split()

    def make(owner: Any, name: str) -> Function:
        today = getattr(owner, name)
        signature = _read_signature(today)
        now = signature.parameters
        former = [now[each].replace(default=...) for each in names]
        shared = next(index for index, each in enumerate(now) if each != names[index])
        added = {x: None for x in now.keys() - names if now[x].default is now[x].empty}

        def is_former(args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
            if when:
                return bool(when(args, kwargs))
            return shared < len(args) <= len(names)

        def translate(*args: Any, **kwargs: Any) -> Any:
            return today(**added, **dict(zip(names, args, strict=False)), **kwargs)

        wrapper = _wrap_checked(target, today, translate, is_former)
        return _describe(wrapper, today, signature.replace(parameters=former))

    _declare(target, make)


def former_call(target: str, when: Function | None = None) -> Callable[[F], F]:
    """Decorate an adapter that translates a former call of `target` into a current one.

    The adapter takes the current function, followed by the former parameters. It handles the calls
    that fit the former signature but not the current one. If a call can fit both, pass `when`: it
    gets the arguments under their former names, and returns whether the call is a former one.
    """

    def declare(adapter: F) -> F:
        def make(owner: Any, name: str) -> Function:
            today = getattr(owner, name)
            translate = functools.partial(adapter, today)
            former = _read_signature(translate)

            def is_former(args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
                given = _bind(former, args, kwargs)
                return given is not None and (when is None or bool(when(given)))

            wrap = _wrap_refused if when is None else _wrap_checked
            return _describe(wrap(target, today, translate, is_former), today, former)

        _declare(target, make)
        return adapter

    return declare


def former_method(target: str, now: str, is_property: bool = False) -> Callable[[F], F]:
    """Decorate a function that stands in for the removed method or property `target`. `now` names
    its replacement, for the warning."""

    def declare(body: F) -> F:
        @functools.wraps(body)
        def method(*args: Any, **kwargs: Any) -> Any:
            _warn(f"{_spell(target)} is now {now}")
            return body(*args, **kwargs)

        _declare(target, lambda *_: property(method) if is_property else method)
        return body

    return declare


class _Renamed:
    """A descriptor that forwards to the attribute's new name."""

    def __init__(self, target: str, now: str) -> None:
        self._message = f"{_spell(target)} is now {now}"
        self._now = now

    def __get__(self, instance: object, owner: type) -> Any:
        if instance is None and not callable(getattr(owner, self._now, None)):
            return self
        _warn(self._message)
        return attrgetter(self._now)(owner if instance is None else instance)

    def __set__(self, instance: object, value: object) -> None:
        _warn(self._message)
        outer, _, name = self._now.rpartition(".")
        setattr(attrgetter(outer)(instance) if outer else instance, name, value)


def _declare(target: str, make: Callable[[Any, str], object]) -> None:
    module, _, path = target.partition(":")
    CHANGES.setdefault(module, []).append((path, make))


def _wrap_refused(target: str, today: Function, translate: Function, is_former: Function) -> Any:
    """Wrap a function so that a call is translated only if the current signature rejects it.
    Current calls thus pay for no check."""

    def wrapper(*args: Any, **kwargs: Any) -> Any:
        try:
            return today(*args, **kwargs)
        except TypeError:
            has_run = _bind(_read_signature(today), args, kwargs) is not None
            if has_run or not is_former(args, kwargs):
                raise
        _warn(_explain_call(target, today))
        return translate(*args, **kwargs)

    return wrapper


def _wrap_checked(target: str, today: Function, translate: Function, is_former: Function) -> Any:
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        if not is_former(args, kwargs):
            return today(*args, **kwargs)
        _warn(_explain_call(target, today))
        return translate(*args, **kwargs)

    return wrapper


def _describe(wrapper: Any, today: Function, former: "Signature") -> Function:
    """Give the wrapper the current function's name and docstring, and a signature that accepts both
    former and current calls. A parameter that only one of the two needs gets the default `...`."""
    functools.update_wrapper(wrapper, today)
    for name in ("cache_clear", "cache_info"):
        if hasattr(today, name):
            setattr(wrapper, name, getattr(today, name))
    signature = _read_signature(today)
    old = former.parameters
    merged = []
    is_optional = False
    for each in signature.parameters.values():
        is_many = each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD)
        is_optional = is_optional or not (is_many or each.name in old)
        needs_default = is_optional and not is_many and each.default is each.empty
        merged.append(each.replace(default=...) if needs_default else each)
    merged += [
        each.replace(kind=each.KEYWORD_ONLY, default=..., annotation=each.empty)
        for each in old.values()
        if each.name not in signature.parameters
    ]
    wrapper.__signature__ = signature.replace(parameters=sorted(merged, key=attrgetter("kind")))
    wrapper.former_signatures = (*getattr(today, "former_signatures", ()), former)
    return wrapper  # type: ignore[no-any-return]


def _read_signature(function: Function) -> "Signature":
    import inspect  # imported late: it is slow to load, and many programs never need it

    return inspect.signature(function)


def _bind(signature: "Signature", args: Any, kwargs: Any) -> dict[str, Any] | None:
    try:
        return signature.bind(*args, **kwargs).arguments
    except TypeError:
        return None


def _explain_call(target: str, today: Function) -> str:
    names = [name for name in _read_signature(today).parameters if name != "self"]
    return f"the parameters of {_spell(target)} are now ({', '.join(names)})"


def _spell(target: str) -> str:
    return target.replace(":", ".").removesuffix(".__init__")


def _warn(message: str) -> None:
    """Issue a DeprecationWarning at the nearest frame outside this file. The depth varies, since
    one function may be wrapped by two adapters."""
    level = 1
    while sys._getframe(level).f_globals is globals():
        level += 1
    warnings.warn(message, DeprecationWarning, stacklevel=level + 1)
