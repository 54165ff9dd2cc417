"""Generates all files of test vectors from fixed seeds, so that the bytes are always the same."""

import hashlib
from collections.abc import Iterator
from pathlib import Path

import msgspec

from devnet.vectors.form import FORMAT, VERSION, InvalidVectors, VectorFile, encode_file, read_json
from devnet.vectors.generators import (
    auction_results,
    commands,
    contradictions,
    epoch_changes,
    file_proofs,
    operation_steps,
    plain,
    proofs,
    rules,
    seals,
    spaces,
    statements,
    steps,
    view_changes,
)
from devnet.vectors.traces import consensus_traces, economy_traces
from devnet.vectors.traces.trace_form import TRACE_PREFIX, Trace, encode_trace
from node.machine.installation import find_shared

MANIFEST = "manifest.json"
SCHEMA = "schema.json"
README = "README.md"
MAKERS = (
    statements.make_files,
    plain.make_files,
    proofs.make_files,
    contradictions.make_files,
    epoch_changes.make_files,
    rules.make_files,
    seals.make_files,
    spaces.make_files,
    steps.make_files,
    operation_steps.make_files,
    file_proofs.make_files,
    view_changes.make_files,
    auction_results.make_files,
    commands.make_files,
)


def make_files() -> Iterator[VectorFile]:
    for make in MAKERS:
        yield from make()


def generate() -> dict[str, bytes]:
    """Generate the contents of all files except the manifest, by file name."""
    files = {f"{file.kind}.json": encode_file(file) for file in make_files()}
    traces: list[Trace] = [*consensus_traces.make_traces(), *economy_traces.make_traces()]
    for trace in traces:
        files[f"{TRACE_PREFIX}{trace.name}.json"] = encode_trace(trace)
    files[SCHEMA] = make_schema()
    return files


def make_schema() -> bytes:
    """JSON Schema (2020-12) of a file of vectors or of a trace."""
    forms, parts = msgspec.json.schema_components([VectorFile, Trace])
    draft = "https://json-schema.org/draft/2020-12/schema"
    whole = {"$schema": draft, "anyOf": forms, "$defs": parts}
    return msgspec.json.format(msgspec.json.encode(whole), indent=1) + b"\n"


def make_manifest(folder: Path) -> bytes:
    """Make the manifest, a JSON file with the SHA-256 of every other file in the folder."""
    files = {
        str(path.relative_to(folder)): hashlib.sha256(path.read_bytes()).hexdigest()
        for path in sorted(folder.rglob("*"))
        if path.is_file() and path.name != MANIFEST
    }
    manifest = {"format": f"{FORMAT}-manifest", "version": VERSION, "sha256": files}
    return msgspec.json.format(msgspec.json.encode(manifest), indent=1) + b"\n"


def write(folder: Path) -> list[str]:
    """Write all generated files into `folder`, with a manifest of all files there.

    Files of kinds that no longer exist are deleted if the manifest lists them; unlisted files are
    somebody else's, and stay. Returns the names that changed.
    """
    folder.mkdir(parents=True, exist_ok=True)
    made = generate()
    changed = []
    for name in sorted((read_manifest(folder) or {}).keys() - made.keys()):
        if name.endswith(".json") and (folder / name).is_file() and "/" not in name:
            (folder / name).unlink()
            changed.append(name)
    for name, data in made.items():
        path = folder / name
        if not path.exists() or path.read_bytes() != data:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(data)
            changed.append(name)
    (folder / MANIFEST).write_bytes(make_manifest(folder))
    return sorted(changed)


def find_differences(folder: Path) -> list[str]:
    """Names of files that differ from what the program produces. Raises InvalidVectors if there is
    no folder."""
    if not folder.is_dir():
        raise InvalidVectors(f"{folder} is no folder")
    made = generate()
    there = {path.name for path in folder.glob("*.json")} - {MANIFEST}
    found = [
        name
        for name in sorted(made.keys() | there)
        if name not in made or not _holds(folder / name, made[name])
    ]
    if not _holds(folder / MANIFEST, make_manifest(folder)):
        found.append(MANIFEST)
    return found


def read_manifest(folder: Path) -> dict[str, str] | None:
    """The digests in the manifest; None if there is no manifest. Raises InvalidVectors."""
    path = folder / MANIFEST
    if not path.exists():
        return None
    match read_json(path):
        case {"sha256": {**sums}}:
            return {str(name): str(value) for name, value in sums.items()}
    raise InvalidVectors(f"{MANIFEST}: no sha256 of files in it")


def _holds(path: Path, data: bytes) -> bool:
    try:
        return path.read_bytes() == data
    except OSError:
        return False


def find_folder() -> Path:
    """The folder of the vectors that belong to this program. Raises InvalidVectors."""
    folder = find_shared("tests/vectors")
    if (folder / MANIFEST).is_file():
        return folder
    raise InvalidVectors(f"no vectors in {folder}: name their folder")
