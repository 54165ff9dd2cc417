"""Parses and formats a task's needs (memory, cores, GPUs, labels) and the accounts to avoid."""

import difflib
import re
from collections.abc import Mapping, Sequence

from msgspec import UNSET, UnsetType

from crdt.facts.resources import (
    AVOIDED_MAX,
    CORES_MAX,
    GPUS_MAX,
    LABEL_PATTERN,
    LABELS_MAX,
    Needs,
    Resources,
)
from econode.text.memory_sizes import format_memory_size
from econode.text.quantities import Unclear, format_count, read_size, read_whole
from identity.errors import InvalidKey
from identity.keys import parse_peer_id
from node.problem import Problem
from node.schemas.views import Machine

Written = int | str | tuple[str, ...]
_KEYS = ("memory", "cores", "gpus", "labels")
_ALIASES = {"ram": "memory", "cpu": "cores", "cpus": "cores", "tags": "labels"}
_MEMORY_BYTES_MIN = 10**6
_MEMORY_BYTES_MAX = 1 << 50
_EXAMPLE = "memory=4GB, cores=2, gpus=1 or labels=eu"


def read_needs(written: Mapping[str, Written] | None) -> Needs | UnsetType:
    """Parse a task's needs from their written form; UNSET if there are none. Raises Problem."""
    written = written or {}
    for key in written:
        if key not in _KEYS:
            names = [*_KEYS, *_ALIASES]
            similar = difflib.get_close_matches(key.lower(), names, n=1, cutoff=0.5)
            suggestion = f"did you mean {_ALIASES.get(similar[0], similar[0])}?" if similar else ""
            raise _refuse(key[:64], f"one of {', '.join(_KEYS)}", key, suggestion)
    needs = Needs(
        _read_memory(written.get("memory", 0)),
        _read_count("cores", written.get("cores", 0), CORES_MAX),
        _read_count("gpus", written.get("gpus", 0), GPUS_MAX),
        _read_labels(written.get("labels", ())),
    )
    return UNSET if needs == Needs() else needs


def _refuse(key: str, expected: str, got: object, remedy: str = "") -> Problem:
    detail = f"expected {expected}, got {repr(got)[:80]}"
    remedy = remedy or f"write needs such as {_EXAMPLE}"
    return Problem("invalid-needs", detail, where=f"needs.{key}", remedy=remedy)


def _read_memory(value: Written) -> int:
    try:
        size = read_size(value) if isinstance(value, str) else value
    except Unclear as error:
        raise _refuse("memory", "a size", value, str(error)) from None
    if not isinstance(size, int) or (size and not _MEMORY_BYTES_MIN <= size <= _MEMORY_BYTES_MAX):
        raise _refuse("memory", "1 MB to 1024 TiB", value, "give a size with its unit: 4GB")
    return size


def _read_count(key: str, value: Written, maximum: int) -> int:
    expected = f"a whole number from 0 to {maximum}"
    try:
        count = read_whole(value) if isinstance(value, str) else value
    except Unclear:
        raise _refuse(key, expected, value) from None
    if not isinstance(count, int) or not 0 <= count <= maximum:
        raise _refuse(key, expected, value)
    return count


def _read_labels(value: Written) -> tuple[str, ...]:
    labels = [part.strip() for part in value.split(",")] if isinstance(value, str) else value
    if isinstance(labels, int) or len(set(labels)) > LABELS_MAX:
        raise _refuse("labels", f"a list of at most {LABELS_MAX} labels", value)
    for label in labels:
        if not re.fullmatch(LABEL_PATTERN, label):
            expected = "1 to 32 of a-z 0-9 . _ - that begin with a letter or digit"
            raise _refuse("labels", expected, label)
    return tuple(sorted(set(labels)))


def split_needs(options: Sequence[str]) -> dict[str, Written]:
    """The needs in options such as `memory=4GB` or `cores=2,labels=eu,ssd`. Raises Problem."""
    written: dict[str, Written] = {}
    for pair in (part for option in options for part in re.split(r",(?=\s*\w+\s*=)", option)):
        key, sign, value = map(str.strip, pair.partition("="))
        if not sign or (key in written and key != "labels"):
            raise _refuse(key[:64], "KEY=VALUE, each key once", pair)
        written[key] = f"{written[key]},{value}" if key in written else value
    read_needs(written)
    return written


def read_avoided(names: Sequence[str]) -> tuple[bytes, ...] | UnsetType:
    """Parse the PeerIds to avoid into sorted keys; UNSET if there are none. Raises Problem."""
    remedy = f"give at most {AVOIDED_MAX} whole PeerIds, as `econode directory find` prints them"
    if (count := len(set(names))) > AVOIDED_MAX:
        detail = f"expected at most {AVOIDED_MAX} accounts to avoid, got {count}"
        raise Problem("invalid-option", detail, where="avoid", remedy=remedy)
    try:
        return tuple(sorted(map(parse_peer_id, set(names)))) or UNSET
    except InvalidKey as error:
        raise Problem("invalid-option", str(error), where="avoid", remedy=remedy) from None


def format_resources(resources: Needs | Resources | Machine | None) -> str:
    """Format resources, such as "4 GB, 2 cores, 1 GPU, labels: eu"; empty if none is stated."""
    if resources is None:
        return ""
    parts = [format_memory_size(resources.memory_bytes)] if resources.memory_bytes else []
    if resources.cores:
        parts.append(format_count(resources.cores, "core"))
    if resources.gpus:
        parts.append(format_count(resources.gpus, "GPU"))
    if resources.labels:
        parts.append(f"labels: {' '.join(resources.labels)}")
    return ", ".join(parts)
