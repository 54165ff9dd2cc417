"""Code that travels with its input: Python source or a WASI module, for agents that offer
`python` or `wasm`.

The task's input and its result are JSON, which the capability's specification describes.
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
    """How a script ended: what it wrote, in the same way wherever it ran. `fuel` is how many steps
    it took, by a count that does not depend on the machine."""

    exit_code: int
    output: bytes
    errors: str
    files: Mapping[str, bytes]
    fuel: int
    task: str
    price: int


def pack(
    source: str | bytes,
    data: bytes | str = b"",
    arguments: Sequence[str] = (),
    files: Mapping[str, bytes] | None = None,
    fuel: int | None = None,
) -> bytes:
    """The input of a task that runs `source`: a script's text, or a module's bytes."""
    if isinstance(arguments, str):
        raise TypeError(f"`arguments` is a list of texts: write [{arguments!r}]")
    code = {"script": source} if isinstance(source, str) else {"module": _encode(source)}
    request: dict[str, Any] = {**code, "arguments": list(arguments)}
    request["input"] = spell(_read_content(data, "the input"))
    request["files"] = {
        name: spell(_read_content(content, f"the file {name!r}"))
        for name, content in (files or {}).items()
    }
    if fuel is not None:
        request["fuel"] = fuel
    return json.dumps(request, ensure_ascii=False).encode()


def _read_content(given: bytes | str, what: str) -> bytes:
    if not isinstance(given, bytes | bytearray | memoryview | str):
        raise TypeError(f"{what} of a script is bytes or a text, not {type(given).__name__}")
    return given.encode() if isinstance(given, str) else bytes(given)


def unpack(result: "Result") -> ScriptResult:
    answer = json.loads(result)
    return ScriptResult(
        exit_code=answer["exit_code"],
        output=read(answer["output"]),
        errors=read(answer["errors"]).decode(errors="replace"),
        files={name: read(content) for name, content in answer["files"].items()},
        fuel=answer["fuel"],
        task=result.task,
        price=result.price,
    )


def spell(data: bytes) -> str | dict[str, str]:
    """Bytes in JSON: a text where they are one, else base64."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return _encode(data)


def _encode(data: bytes) -> dict[str, str]:
    return {"base64": base64.b64encode(data).decode()}


def read(value: str | dict[str, str]) -> bytes:
    return value.encode() if isinstance(value, str) else base64.b64decode(value["base64"])
