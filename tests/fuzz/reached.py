"""Which of the program's lines and functions inputs reach, without atheris."""

import ast
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from types import CodeType, FrameType
from typing import Any

ROOT = Path(__file__).resolve().parent.parent.parent
LAYERS = ("identity", "crdt", "protocols", "node", "econode")
FOLDERS = tuple(f"{ROOT / layer}/" for layer in LAYERS)
DECODERS = {
    *("schema.decode", "schema.convert", "cbor.decode", "cbor.decode_hop", "cbor.decode_wide"),
    *("envelope.parse", "Certificate.decode", "msgspec.json.decode", "DNSIncoming"),
    *("read_varint_prefixed_bytes_limited", "Multiaddr", "ID"),
}
"""What turns bytes into values. `ParseFromString` counts, too, whoever has it."""
READERS = (
    *("identity", "crdt", "protocols", "node/pbft", "node/network/links"),
    *(
        "node/membership/invitations/claim.py",
        "node/membership/invitations/founding.py",
    ),
    "node/membership/invitations/genesis.py",
    *("node/network/nearby", "node/network/replication", "node/monitoring/evidence.py"),
)
"""Where the bytes of peers go."""


def trace_lines[T](work: Callable[[], T]) -> tuple[T, set[tuple[CodeType, int]]]:
    """What `work` gives, and the program's lines that it runs."""
    found: set[tuple[CodeType, int]] = set()

    def note(frame: FrameType, event: str, _: Any) -> Any:
        if event == "line":
            found.add((frame.f_code, frame.f_lineno))
        return note

    def enter(frame: FrameType, _event: str, _: Any) -> Any:
        return note if frame.f_code.co_filename.startswith(FOLDERS) else None

    former = sys.gettrace()
    sys.settrace(enter)
    try:
        return work(), found
    finally:
        sys.settrace(former)


def list_decoding() -> Iterator[tuple[str, str]]:
    """(file, name) of each function that decodes bytes itself."""
    for place in READERS:
        path = ROOT / place
        for file in sorted(path.rglob("*.py")) if path.is_dir() else [path]:
            name = str(file.relative_to(ROOT))
            yield from ((name, each) for each in _find_decoding(ast.parse(file.read_text())))


def _find_decoding(tree: ast.AST) -> Iterator[str]:
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            called = [
                ast.unparse(each.func) for each in ast.walk(node) if isinstance(each, ast.Call)
            ]
            if any(each in DECODERS or each.endswith(".ParseFromString") for each in called):
                yield node.name
