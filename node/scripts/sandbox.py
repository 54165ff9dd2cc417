"""The capability's function, which a worker process calls: runs one script.

The script sees no files but its own, no network and no environment. Time and randomness are the
same in each run, so an honest verifier gets the same bytes and counts the same fuel.
"""

import functools
import itertools
import json
from collections.abc import Callable, Mapping
from typing import Any, NoReturn

import wasmtime
from wasmtime.component import Component, Linker, Record

from node.scripts import python
from node.scripts.engine import make_engine
from node.scripts.forms import NO_REQUEST, ScriptRequest, read_request, refuse, spell_answer
from node.scripts.prepare import get_compiled_path

MS_PER_S, NS_PER_MS = 1_000, 1_000_000


def run(data: bytes) -> bytes:
    """The answer to one request. What is wrong with the script or the request stands in the answer,
    for that is the same everywhere; what this machine cannot do is raised."""
    request = read_request(data, ScriptRequest)
    if request is None:
        return refuse(2, NO_REQUEST, 0)
    with wasmtime.Store(_load()[0]) as store:  # a worker has no room for the memory of two
        return _run_in(store, data.decode(), min(max(request.fuel, 1), python.RATE.most))


def _run_in(store: wasmtime.Store, text: str, fuel: int) -> bytes:
    engine, guest = _load()
    store.set_fuel(fuel)
    store.set_limits(memory_size=python.MEMORY_BYTES_MAX)
    instance = _make_linker(engine, guest).instantiate(store, guest)
    call: Any = instance.get_func(store, "run")
    try:
        text = call(store, text)
    except (wasmtime.WasmtimeError, wasmtime.Trap) as error:
        if store.get_fuel():
            reason = str(error).strip().splitlines()[-1].strip()
            raise RuntimeError(f"{python.ENDED_BY_SANDBOX} the script: {reason}") from None
        return refuse(python.OUT_OF_FUEL, f"the script used up its fuel of {fuel}", fuel)
    used = fuel - store.get_fuel()
    answer = text.encode()
    if len(answer) > python.OUTPUT_BYTES_MAX:
        said = f"the script wrote {len(answer)} bytes, {python.OUTPUT_BYTES_MAX} are allowed"
        return refuse(1, said, used)
    return spell_answer({**json.loads(answer), "fuel": used})


@functools.cache
def _load() -> tuple[wasmtime.Engine, Component]:
    engine, path = make_engine(), get_compiled_path()
    try:
        return engine, Component.deserialize_file(engine, str(path))
    except wasmtime.WasmtimeError as error:
        path.unlink()
        raise RuntimeError(f"restart this node: {path} was for another processor") from error


def _make_linker(engine: wasmtime.Engine, guest: Component) -> Linker:
    """All that Python finds of a system. Whatever else it asks for ends the run: there are no real
    files, clocks or networks behind it, which would differ from machine to machine."""
    linker = Linker(engine)
    ours = _make_functions()
    with linker.root() as root:
        for name in guest.type.imports(engine):
            if functions := ours.get(name.partition("@")[0]):
                with root.add_instance(name) as instance:
                    for function, body in functions.items():
                        instance.add_func(function, body)
    linker.define_unknown_imports_as_traps(guest)
    return linker


def _make_functions() -> Mapping[str, Mapping[str, Callable[..., Any]]]:
    ticks = itertools.count()

    def spell_ms(ms: int) -> Record:
        time = Record()
        vars(time).update(seconds=ms // MS_PER_S, nanoseconds=ms % MS_PER_S * NS_PER_MS)
        return time

    def wait(*_: object) -> NoReturn:
        raise RuntimeError("a script cannot wait")

    return {
        "wasi:clocks/wall-clock": {
            "now": lambda _: spell_ms(python.BEGIN_S * MS_PER_S + next(ticks)),
            "resolution": lambda _: spell_ms(1),
        },
        "wasi:clocks/monotonic-clock": {
            "now": lambda _: next(ticks) * NS_PER_MS,
            "resolution": lambda _: NS_PER_MS,
            "subscribe-instant": wait,
            "subscribe-duration": wait,
        },
        "wasi:cli/environment": {
            "get-environment": lambda _: [],
            "get-arguments": lambda _: [],
            "initial-cwd": lambda _: None,
        },
        "wasi:filesystem/preopens": {"get-directories": lambda _: []},
        "wasi:random/random": {
            "get-random-u64": lambda _: 0,
            "get-random-bytes": lambda _, size: bytes(size),
        },
    }
