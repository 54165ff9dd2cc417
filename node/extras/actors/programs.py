"""Runs the code of an actor (a stateful program, given as a Python class or a URL) on one message,
inside a worker process.

The actor's object is rebuilt from its stored state for each message. So a method that raises
changes nothing, and a worker holds nothing that could be lost.
"""

import inspect
import linecache
import sys
import traceback
import types
from collections.abc import Awaitable, Callable, Coroutine
from contextvars import ContextVar
from copy import deepcopy
from functools import cache, lru_cache
from typing import Any, ClassVar, get_origin, get_type_hints

import msgspec

from econode.actor import Actor
from econode.formats.actor_values import describe_roundtrip_change, encode, find_dropped_field
from identity.keys import compute_peer_id, parse_peer_id
from protocols.extras.actors.deployment import ActorAddress, split_address
from protocols.extras.actors.effects import TOPIC_BYTES_MAX, WILDCARD_MARK
from protocols.extras.actors.messages import METHOD_CHARS_MAX
from protocols.extras.actors.records import ActorProgram, ActorRun, Arguments, Effect, Letter, Timer

PRINTED_CHARS_MAX = 32_000
TIMER_S_MAX = 100 * 366 * 86_400
EVERY_S_MIN = 0.1

_name_peer = lru_cache(1_024)(compute_peer_id)


class Mistake(Exception):
    """An error that an actor's caller made, or a fault in how the actor's program is structured. It
    is reported without a traceback."""


class ActorUnavailable(Exception):
    """A temporary failure to run an actor's method: the call may succeed later, or on another
    node."""


class TurnEffects:
    """Collects the side effects of an actor's method while it handles one message: outgoing
    messages, published events, timers and printed output.

    Changes of the actor's state are not included. See `econode.actor.Turn`.
    """

    def __init__(self, run: ActorRun, ask: Callable[[Letter], Awaitable[bytes]]) -> None:
        self._run = run
        self._ask = ask
        self.key = run.actor.key
        self.fence = run.fence
        self.caller = _name_peer(run.message.caller)
        self.printed = ""
        self.letters: list[Letter] = []
        self.published: list[tuple[str, bytes]] = []
        self.timers: dict[str, Timer | None] = {}
        self.encode: Callable[[Any], bytes] = encode
        self._calls = 0
        self._unawaited: dict[Letter, Coroutine[Any, Any, Any]] = {}

    def note(self, text: str) -> None:
        self.printed = (self.printed + text.encode(errors="replace").decode())[-PRINTED_CHARS_MAX:]

    def call(self, actor: str, method: str, arguments: Any, keywords: Any) -> Awaitable[Any]:
        to = self._find(actor)
        if to == self._run.actor:
            raise ValueError(
                "an actor would wait for itself by calling its own address: write `await"
                f" self.{method}()`"
            )
        self._calls += 1
        letter = Letter(to, "call", _check(method), self._pack(arguments, keywords), self._calls)
        self._unawaited[letter] = self._await_reply(letter)
        return self._unawaited[letter]

    async def _await_reply(self, letter: Letter) -> Any:
        del self._unawaited[letter]
        return msgspec.json.decode(await self._ask(letter))

    def check_awaited(self) -> None:
        for letter, call in self._unawaited.items():
            call.close()
            raise Mistake(
                f"{letter.to.name}.{letter.method}() was not awaited: await it, or send it"
            )

    def send(self, actor: str, method: str, arguments: Any, keywords: Any) -> None:
        packed = self._pack(arguments, keywords)
        self.letters.append(Letter(self._find(actor), "send", _check(method), packed))

    def subscribe(self, actor: str, topic: str, method: str | None, wildcard: bool = False) -> None:
        to = self._find(actor)
        named = topic.encode()
        if len(named) > TOPIC_BYTES_MAX:
            raise ValueError(f"the name of a topic has at most {TOPIC_BYTES_MAX} bytes")
        if wildcard:
            named = WILDCARD_MARK + named
        if method is None:
            self.letters.append(Letter(to, "unsubscribe", "", named))
        else:
            self.letters.append(Letter(to, "subscribe", _check(method), named))

    def publish(self, topic: str, arguments: Any) -> None:
        self.published.append((str(topic), self._pack(arguments, {})))

    def set_timer(self, method: str, seconds: float | None, repeat: bool, arguments: Any) -> None:
        least = EVERY_S_MIN if repeat else 0
        if seconds is None:
            self.timers[_check(method)] = None
        elif least <= seconds <= TIMER_S_MAX:
            ms = round(seconds * 1000)
            self.timers[_check(method)] = Timer(ms, ms if repeat else 0, self._pack(arguments, {}))
        else:
            raise ValueError(f"this timer takes {least} seconds to 100 years, not {seconds}")

    def _pack(self, arguments: Any, keywords: Any) -> bytes:
        return self.encode(Arguments(list(arguments), keywords))

    def _find(self, text: str) -> ActorAddress:
        name, key, owner = split_address(text)
        return ActorAddress(parse_peer_id(owner) if owner else self._run.actor.owner, name, key)


TURN: ContextVar[TurnEffects | None] = ContextVar("turn", default=None)


def _check(method: str) -> str:
    if not 0 < len(method) <= METHOD_CHARS_MAX:
        raise ValueError(f"the name of a method has 1 to {METHOD_CHARS_MAX} characters")
    return method


def _read_value(given: Any, kind: Any, is_exact: bool) -> Any:
    """Convert an argument to its parameter's type. Raises ValidationError or TypeError."""
    typed = msgspec.convert(given, kind, str_keys=True)
    if is_exact and typed is not given and (dropped := find_dropped_field(given, typed)):
        raise TypeError(f"the parameter's type has no field for `{dropped.lstrip('.')}`")
    return typed


def _read_word(word: str, kind: Any = Any, is_exact: bool = True) -> Any:
    """Parse a command-line argument as JSON if that fits the type `kind`, else as text."""
    try:
        return _read_value(word if kind is str else msgspec.json.decode(word), kind, is_exact)
    except msgspec.DecodeError:
        return msgspec.convert(word, kind)


class ClassProgram:
    """The code of an actor (a stateful program), given as a class in a Python file.

    Creating an instance executes the file, which may raise anything.
    """

    def __init__(self, program: ActorProgram, id_: bytes) -> None:
        module = types.ModuleType(f"actor_{id_.hex()}")
        sys.modules[module.__name__] = module
        file = f"{program.file}@{id_.hex()[:8]}"
        linecache.cache[file] = (len(program.source), None, program.source.splitlines(True), file)
        exec(compile(program.source, file, "exec"), vars(module))
        self._class = _choose_class(module, program)
        self._is_exact = program.is_exact
        self._fields = {
            name: kind
            for name, kind in get_type_hints(self._class, include_extras=True).items()
            if get_origin(kind) is not ClassVar and not name.startswith("_")
        }
        for name in self._fields:
            if hasattr(Actor, name):
                raise Mistake(f"`{name}` is reserved on every actor: rename the field")
            if not hasattr(self._class, name):
                raise Mistake(f"the field `{name}` needs an initial value: `{name}: … = …`")
        for name, value in vars(self._class).items():
            is_field_like = (
                name.islower() and name[0] != "_" and isinstance(value, list | dict | set)
            )
            if is_field_like and name not in get_type_hints(self._class):
                raise Mistake(
                    f"the field `{name}` needs a type annotation to be stored: `{name}: … = …`"
                )
        self._methods = {
            name: (inspect.signature(method), get_type_hints(method, include_extras=True))
            for name, method in inspect.getmembers(self._class, inspect.iscoroutinefunction)
        }
        self._recall_places = lru_cache(16)(self._list_places)
        self.methods = [name for name in self._methods if not name.startswith("_")]
        if not self.methods:
            raise Mistake(
                f"{self._class.__name__} has no method that begins with `async def`, so the actor"
                " could handle no call"
            )
        self._dump(self._load({}))

    def migrate(self, state: bytes) -> bytes:
        fields = self._class.migrate(msgspec.json.decode(state))
        actor = self._load(fields)
        if not self._is_exact:
            return self._dump(actor)
        for name, given in msgspec.json.decode(encode(fields)).items():
            if dropped := find_dropped_field(given, getattr(actor, name), counting=True):
                raise Mistake(
                    f"the new types have no field for `{name}{dropped}`, so the actor's stored"
                    " data would be lost: write `migrate`, a method that converts the old state"
                )
        return self._dump(actor)

    async def run(self, run: ActorRun, state: bytes, turn: TurnEffects) -> tuple[bytes, bytes]:
        """Call the method that the message names; return the encoded reply and the new state."""
        name = run.message.method
        is_owner = run.message.caller == run.actor.owner
        if name not in (self._methods if is_owner else self.methods):
            raise Mistake(f"there is no async method {name!r}, only {', '.join(self.methods)}")
        given = msgspec.json.decode(run.message.arguments, type=Arguments)
        arguments, keywords = self._bind(name, given)
        actor = self._load(msgspec.json.decode(state))
        actor._turn = turn
        turn.encode = encode if self._is_exact else msgspec.json.encode
        reply = await getattr(actor, name)(*arguments, **keywords)
        turn.check_awaited()
        return turn.encode(reply), self._dump(actor)

    def _bind(self, method: str, given: Arguments) -> tuple[list[Any], dict[str, Any]]:
        """Return the arguments and keywords, each converted to the type of its parameter."""
        signature, kinds = self._methods[method]
        read: Callable[[Any, Any, bool], Any] = _read_word if given.are_words else _read_value
        name = ""
        arguments = given.arguments
        keywords = given.keywords
        try:
            for name, place in self._recall_places(method, len(arguments), *keywords):
                holder: Any = arguments if isinstance(place, int) else keywords
                holder[place] = read(holder[place], kinds.get(name, Any), self._is_exact)
        except (TypeError, msgspec.ValidationError) as error:
            wanted = ", ".join(map(str, list(signature.parameters.values())[1:]))
            raise Mistake(f"{method}({wanted}): {name and f'{name}: '}{error}") from None
        return arguments, keywords

    def _list_places(self, method: str, count: int, *keywords: str) -> list[tuple[str, int | str]]:
        """Match a call's `count` positional arguments and its `keywords` to the method's
        parameters.

        Returns (parameter name, argument index or keyword) for each argument. Raises TypeError if
        the arguments do not fit the signature.
        """
        bound = self._methods[method][0].bind(-1, *range(count), **{key: key for key in keywords})
        return [
            (name, place)
            for name, taken in bound.arguments.items()
            for place in (taken if isinstance(taken, tuple | dict) else (taken,))
            if place != -1
        ]

    def _load(self, state: dict[str, Any]) -> Actor:
        if unknown := [name for name in state if name not in self._fields]:
            raise Mistake(f"`{unknown[0]}` is not a field of the class, so it would not be stored")
        actor = self._class()
        for name, kind in self._fields.items():
            if name not in state:
                setattr(actor, name, deepcopy(getattr(actor, name)))
                continue
            try:
                setattr(actor, name, msgspec.convert(state[name], kind, str_keys=True))
            except msgspec.ValidationError as error:
                raise Mistake(
                    f"the field `{name}` of the actor's stored state does not fit its declared"
                    f" type: {error}"
                ) from None
        return actor

    def _dump(self, actor: Actor) -> bytes:
        kept = {name: value for name, value in vars(actor).items() if not name.startswith("_")}
        state = msgspec.json.encode(kept)
        loaded = self._load(msgspec.json.decode(state))
        if not self._is_exact:
            return state
        for name, value in kept.items():  # refuse a state that would not load back unchanged
            if change := describe_roundtrip_change(value, getattr(loaded, name)):
                raise Mistake(
                    f"the field {name}{change}: give the field its exact type, such as "
                    "`dict[int, tuple[str, int]]`, or store a value of the type that it has"
                )
        return state


def _choose_class(module: types.ModuleType, program: ActorProgram) -> type[Actor]:
    classes = inspect.getmembers(module, inspect.isclass)
    found = {name: each for name, each in classes if issubclass(each, Actor) and each != Actor}
    if program.class_name in found or (len(found) == 1 and not program.class_name):
        return found[program.class_name or next(iter(found))]
    if not found:
        raise Mistake("the program defines no actor class: write `class Name(econode.Actor):`")
    raise Mistake(f"name the class to deploy: {', '.join(f'{program.file}:{x}' for x in found)}")


class _Sent(msgspec.Struct, forbid_unknown_fields=True):
    actor: str
    method: str
    arguments: list[Any] = []


class _Timed(msgspec.Struct, forbid_unknown_fields=True):
    seconds: float | None
    repeat: bool = False
    arguments: list[Any] = []


class _Served(msgspec.Struct, forbid_unknown_fields=True):
    """The response of the HTTP service that implements an actor, after it has handled one
    message."""

    state: dict[str, Any]
    reply: Any = None
    send: list[_Sent] = []
    timers: dict[str, _Timed] = {}


class UrlProgram:
    """The code of an actor (a stateful program), given as the URL of an HTTP service. The service
    receives the actor's state and a message, and returns the outcome."""

    def __init__(self, program: ActorProgram) -> None:
        import httpx

        from econode.client.authorities import make_context

        url = httpx.URL(program.url)
        if url.scheme not in ("http", "https") or not url.host:
            raise Mistake("a URL begins with http:// or https:// and names a host")
        self._url = url
        self._trust = url.scheme == "https" and make_context()
        self.methods: list[str] = []

    def migrate(self, state: bytes) -> bytes:
        return state

    async def run(self, run: ActorRun, state: bytes, turn: TurnEffects) -> tuple[bytes, bytes]:
        import httpx

        if run.message.method.startswith("_") and run.message.caller != run.actor.owner:
            raise Mistake("only the owner and timers can call methods that begin with `_`")
        given = msgspec.json.decode(run.message.arguments, type=Arguments)
        asked = {
            "key": turn.key,
            "caller": turn.caller,
            "fence": turn.fence,
            "state": msgspec.json.decode(state),
            "method": run.message.method,
            "arguments": [_read_word(x) if given.are_words else x for x in given.arguments],
            "keywords": given.keywords,
        }
        try:
            async with httpx.AsyncClient(verify=self._trust, trust_env=False, timeout=None) as http:
                answer = await http.post(self._url, json=asked)
        except httpx.TransportError as error:
            raise ActorUnavailable(f"the actor's HTTP service cannot be reached: {error}") from None
        if not answer.is_success:
            kind = ActorUnavailable if answer.status_code in (429, 502, 503, 504) else Mistake
            raise kind(
                f"the actor's HTTP service answered {answer.status_code}: {answer.text[:500]}"
            )
        try:
            served = msgspec.json.decode(answer.content, type=_Served)
        except msgspec.DecodeError as error:
            raise Mistake(
                f"the answer of the actor's HTTP service cannot be read: {error}"
            ) from None
        for each in served.send:
            turn.send(each.actor, each.method, each.arguments, {})
        for method, timed in served.timers.items():
            turn.set_timer(method, timed.seconds, timed.repeat, timed.arguments)
        return msgspec.json.encode(served.reply), msgspec.json.encode(served.state)


@cache
def _open(id_: bytes, text: bytes) -> ClassProgram | UrlProgram:
    try:
        program = msgspec.json.decode(text, type=ActorProgram)
        if program.url:
            return UrlProgram(program)
        return ClassProgram(program, id_)
    except BaseException as error:  # loading runs the owner's code, which may raise anything
        raise ActorUnavailable(f"the program cannot be loaded: {_describe(error)}") from None


async def run_message(run: ActorRun, programs: dict[bytes, bytes], turn: TurnEffects) -> Effect:
    """Run an actor's program on one message, and return the outcome with its side effects.

    A message without an id only loads the program; the reply then lists its methods.
    """
    TURN.set(turn)
    try:
        newer, state = _migrate(run, programs, turn) if run.newer else (None, run.state)
        program = newer or _open(run.program, programs[run.program])
        if not run.message.id:
            return Effect("done", msgspec.json.encode(program.methods))
        reply, state = await program.run(run, state, turn)
    except ActorUnavailable as error:
        return Effect("unavailable", str(error).encode(errors="replace"), turn.printed)
    except BaseException as error:  # the owner's code may raise anything, SystemExit too
        turn.note("".join(traceback.format_list(_list_own_frames(error))))
        return Effect("failed", _describe(error).encode(errors="replace"), turn.printed)
    done = (tuple(turn.letters), tuple(turn.published), turn.timers)
    return Effect("done", reply, turn.printed, state, newer is not None, *done)


def _migrate(
    run: ActorRun, programs: dict[bytes, bytes], turn: TurnEffects
) -> tuple[ClassProgram | UrlProgram | None, bytes]:
    newer = _open(run.newer, programs[run.newer])
    try:
        return newer, newer.migrate(run.state)
    except Exception as error:  # `migrate` is the owner's code, and may raise anything
        turn.note(
            "keeps its previous program, because the state does not fit the new one:"
            f" {_describe(error)}\n"
        )
        return None, run.state


def _list_own_frames(error: BaseException) -> list[traceback.FrameSummary]:
    frames = traceback.extract_tb(error.__traceback__)
    return [frame for frame in frames if frame.filename[-9:-8] == "@"]


def _describe(error: BaseException) -> str:
    if isinstance(error, Mistake):
        return str(error)[:2_000]
    text = str(error)
    places = [(x.filename, x.lineno) for x in _list_own_frames(error)]
    if isinstance(error, SyntaxError) and not places:
        text = error.msg
        places = [(error.filename or "", error.lineno)]
    where = "".join(f" ({file[:-9]}, line {line})" for file, line in places[-1:])
    return f"{type(error).__name__}: {text[:2_000]}{where}"
