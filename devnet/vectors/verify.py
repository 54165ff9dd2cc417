"""Verifies a folder of test vectors, Econode's or another implementation's, with Econode's code."""

import hashlib
from collections.abc import Iterator
from pathlib import Path

import msgspec

from devnet.vectors.checks.check import VectorRefused, run_check
from devnet.vectors.form import (
    FILES_MAX,
    InvalidVectors,
    Vector,
    VectorFile,
    decode_file,
    read_bytes,
)
from devnet.vectors.generate import MANIFEST, SCHEMA, read_manifest
from devnet.vectors.traces import consensus_traces, economy_traces
from devnet.vectors.traces.trace_form import TRACE_PREFIX, EconomyTrace, Trace, decode_trace

FAILURES_SHOWN_MAX = 100


class FailedVector(msgspec.Struct, frozen=True):
    """A vector for which Econode's verdict differs from the expected one."""

    id: str
    comment: str
    expected: str
    got: str


class VectorReport(msgspec.Struct, frozen=True):
    """The counts from verifying a folder.

    `negative` counts the vectors that must be rejected, and `acceptable` those for which either
    verdict is allowed. `failed` counts the vectors and traces whose outcome was not the expected
    one.
    """

    total: int
    negative: int
    failed: int
    acceptable: int
    kinds: int
    traces: int
    failures: tuple[FailedVector, ...]


def read_folder(folder: Path) -> Iterator[VectorFile]:
    """The files of vectors of a folder. Raises InvalidVectors."""
    for path in _list_files(folder):
        if not path.name.startswith(TRACE_PREFIX):
            yield decode_file(read_bytes(path), path.name)


def read_traces(folder: Path) -> Iterator[Trace]:
    """The traces of a folder. Raises InvalidVectors."""
    for path in _list_files(folder):
        if path.name.startswith(TRACE_PREFIX):
            yield decode_trace(read_bytes(path), path.name)


def _list_files(folder: Path) -> list[Path]:
    """Files of vectors and traces; they must match the manifest if there is one."""
    if not folder.is_dir():
        raise InvalidVectors(f"{folder} is no folder")
    paths = sorted(path for path in folder.glob("*.json") if path.name not in (MANIFEST, SCHEMA))
    if not paths or len(paths) > FILES_MAX:
        raise InvalidVectors(
            f"{folder} holds {len(paths)} files of vectors, 1 to {FILES_MAX} are allowed"
        )
    sums = read_manifest(folder)
    for path in paths if sums is not None else ():
        if (sums or {}).get(path.name) != hashlib.sha256(read_bytes(path)).hexdigest():
            raise InvalidVectors(f"{path.name} is not the file that {MANIFEST} names")
    return paths


def judge(file: VectorFile, vector: Vector) -> str:
    """Check a vector; return `valid`, or `invalid (LAYER)` with the layer that rejects it."""
    try:
        run_check(file.check, file.setting, bytes.fromhex(vector.data))
    except VectorRefused as refused:
        return f"invalid ({refused.layer})"
    return "valid"


def expect(vector: Vector) -> str:
    if vector.layer is None:
        return vector.verdict
    return f"{vector.verdict} ({vector.layer})"


def is_as_expected(vector: Vector, got: str) -> bool:
    """Whether `got` matches the vector's verdict. Other implementations may omit the layer."""
    if vector.verdict == "acceptable":
        return True
    if vector.layer is None:
        return got.split()[0] == vector.verdict
    return got == expect(vector)


def verify(folder: Path) -> VectorReport:
    """Judge every vector of a folder. Raises InvalidVectors if something in it is not a vector."""
    total = negative = acceptable = kinds = failed = 0
    failures: list[FailedVector] = []
    for file in read_folder(folder):
        kinds += 1
        for vector in file.tests:
            total += 1
            negative += vector.verdict == "invalid"
            acceptable += vector.verdict == "acceptable"
            got = judge(file, vector)
            if is_as_expected(vector, got):
                continue
            failed += 1
            if len(failures) < FAILURES_SHOWN_MAX:
                failures.append(FailedVector(vector.id, vector.comment, expect(vector), got))
    traces = list(read_traces(folder))
    for trace in traces:
        difference = replay(trace)
        if difference is not None:
            failed += 1
            failures.append(FailedVector(trace.name, trace.about, "as told", difference))
    return VectorReport(total, negative, failed, acceptable, kinds, len(traces), tuple(failures))


def replay(trace: Trace) -> str | None:
    """Replay a trace, and describe the first output that differs from the recorded one.

    Returns None if there is none. Raises InvalidVectors.
    """
    if isinstance(trace, EconomyTrace):
        return economy_traces.replay(trace)
    return consensus_traces.replay(trace)


def find_vector(folder: Path, id_: str) -> tuple[VectorFile, Vector]:
    """Find a vector and its file by the vector's id. Raises InvalidVectors if there is none."""
    for file in read_folder(folder):
        for vector in file.tests:
            if vector.id == id_:
                return file, vector
    raise InvalidVectors(f"no vector is called {id_[:128]}; `econode vectors list` names the kinds")
