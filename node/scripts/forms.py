"""The JSON input and output of the capabilities `python` and `wasm`, which run a task's own code.

A request asks for an amount of fuel (WebAssembly instructions). The task pays for that fuel through
its lease, the time that the seller may take.
"""

import json
from collections.abc import Mapping
from typing import Any

import msgspec

from econode.formats.fuel import INCLUDED_S, LEASE_S_MAX, Rate
from node.scripts import python, wasm


class Encoded(msgspec.Struct, forbid_unknown_fields=True):
    base64: bytes


class ProgramRequest(msgspec.Struct, forbid_unknown_fields=True, kw_only=True):
    """The fields of a task's input that scripts and modules have in common."""

    arguments: tuple[str, ...] = ()
    input: str | Encoded = ""
    files: dict[str, str | Encoded] = {}
    fuel: int


class ScriptRequest(ProgramRequest, kw_only=True):
    script: str
    fuel: int = python.RATE.included


class ModuleRequest(ProgramRequest, kw_only=True):
    module: str | Encoded
    fuel: int = wasm.RATE.included


NO_REQUEST = "the input is no request as the specification has it"
FUELLED: dict[str, tuple[type[ProgramRequest], Rate]] = {
    python.TARGET: (ScriptRequest, python.RATE),
    wasm.TARGET: (ModuleRequest, wasm.RATE),
}
"""The request type and fuel rate of each fuel-metered capability, by its target."""


def read_request[R: ProgramRequest](data: bytes, kind: type[R]) -> R | None:
    """Parse a task's input; None if it is invalid.

    The parser's error message is dropped: its wording differs between versions of the parser, and a
    task's result must be the same on every machine.
    """
    try:
        return msgspec.json.decode(data, type=kind)
    except msgspec.DecodeError, UnicodeDecodeError:
        return None


def read_content(value: str | Encoded) -> bytes:
    return value.encode() if isinstance(value, str) else value.base64


def refuse_unpaid(target: str, data: bytes, lease_ms: int) -> bytes | None:
    """Return an error result if the request asks for more fuel than its lease pays for; else None.

    The refusal is an ordinary result, which the seller and the checkers compute alike. Reporting a
    failure instead would count against the seller.
    """
    if target not in FUELLED:
        return None
    kind, rate = FUELLED[target]
    request = read_request(data, kind)
    if request is None:
        return None
    needed_s = rate.compute_lease_s(request.fuel)
    if lease_ms >= 1_000 * needed_s:
        return None
    return refuse(2, f"so much fuel takes a task with a lease of {needed_s} s", 0)


def compute_sold_s(target: object, lease_ms: int) -> int:
    """The seconds that a task paid for as extra fuel. They are added to the node's time limit."""
    if target in FUELLED:
        return max(0, min(lease_ms // 1_000, LEASE_S_MAX) - INCLUDED_S)
    return 0


def refuse(exit_code: int, errors: str, fuel: int) -> bytes:
    """Encode the result of a failed run: an error message, and no output or files."""
    empty: Mapping[str, Any] = {"output": "", "files": {}}
    return spell_answer({"exit_code": exit_code, "errors": f"{errors}\n", "fuel": fuel, **empty})


def spell_answer(answer: Mapping[str, Any]) -> bytes:
    """Encode a run's result as canonical JSON, which is the same on every machine."""
    return json.dumps(answer, ensure_ascii=False, sort_keys=True, separators=(",", ":")).encode()
