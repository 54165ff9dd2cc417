"""Encodes the input and decodes the result of a task that runs a Python script or a WASI module.

The input and the result are JSON. Their format is given in the published descriptions of the two
kinds of task (capabilities), `python` and `wasm`. Fuel is the number of execution steps that a
program may use.
"""

import base64
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from econode.work import Result

CAPABILITY = "python"
MODULE_CAPABILITY = "wasm"
MODULE_START = b"\0asm"


@dataclass(frozen=True, slots=True)
class ScriptResult:
    """The outcome of a script that `run_script` ran in a sandbox. It is deterministic: every
    machine produces the same one.

    Attributes:
        exit_code: The program's exit code; 152 if it ran out of fuel.
        output: The program's standard output.
        errors: The program's standard error, decoded as UTF-8.
        files: The files that the program created or changed, as contents by name.
        fuel: The number of execution steps that the program used.
        task: The task's id.
        price: The price of the task, in credits.
        checks: The checks that the result had; see `Result`.
    """

    exit_code: int
    output: bytes
    errors: str
    files: Mapping[str, bytes]
    fuel: int
    task: str
    price: int
    checks: str = "all"


def pack(
    source: str | bytes,
    data: bytes | str = b"",
    arguments: Sequence[str] = (),
    files: Mapping[str, bytes] | None = None,
    fuel: int | None = None,
) -> bytes:
    """Encode the input of a task that runs `source`: a script's text or a WASI module's bytes."""
    if isinstance(arguments, str):
        raise TypeError(f"`arguments` expected a list of strings, got one: write [{arguments!r}]")
    code = {"script": source} if isinstance(source, str) else {"module": _to_base64(source)}
    request: dict[str, Any] = {**code, "arguments": list(arguments)}
    request["input"] = spell(_to_bytes(data, "the input"))
    request["files"] = {
        name: spell(_to_bytes(content, f"the file {name!r}"))
        for name, content in (files or {}).items()
    }
    if fuel is not None:
        request["fuel"] = fuel
    return json.dumps(request, ensure_ascii=False).encode()


def _to_bytes(content: bytes | str, description: str) -> bytes:
    if not isinstance(content, bytes | bytearray | memoryview | str):
        raise TypeError(
            f"expected bytes or str for {description} of a script, got {type(content).__name__}"
        )
    return content.encode() if isinstance(content, str) else bytes(content)


def unpack(result: "Result") -> ScriptResult:
    """Decode the JSON result of a task that ran a script or a WASI module."""
    answer = json.loads(result)
    return ScriptResult(
        exit_code=answer["exit_code"],
        output=read(answer["output"]),
        errors=read(answer["errors"]).decode(errors="replace"),
        files={name: read(content) for name, content in answer["files"].items()},
        fuel=answer["fuel"],
        task=result.task,
        price=result.price,
        checks=result.checks,
    )


def spell(data: bytes) -> str | dict[str, str]:
    """Encode bytes for JSON: as a string if they are UTF-8, otherwise as `{"base64": ...}`."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return _to_base64(data)


def _to_base64(data: bytes) -> dict[str, str]:
    return {"base64": base64.b64encode(data).decode()}


def read(value: str | dict[str, str]) -> bytes:
    """Decode bytes from their JSON form: a string, or `{"base64": ...}`."""
    if isinstance(value, str):
        return value.encode()
    return base64.b64decode(value["base64"])
