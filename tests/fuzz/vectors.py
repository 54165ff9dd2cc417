"""The published vectors, as they stand in `tests/vectors`."""

from functools import cache
from pathlib import Path

from devnet.vectors.form import VectorFile, decode_file
from devnet.vectors.traces.trace_form import Trace, decode_trace

VECTORS = Path(__file__).resolve().parent.parent / "vectors"


@cache
def load_vectors(kind: str) -> VectorFile:
    return decode_file((VECTORS / f"{kind}.json").read_bytes(), kind)


@cache
def load_trace(name: str) -> Trace:
    return decode_trace((VECTORS / f"{name}.json").read_bytes(), name)
