"""One run's result, and the list of the parts in which two of them differ."""

import os
import re
import shutil
import stat
import tempfile
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from msgspec.structs import replace

from econode.exec.checks import texts, timings
from econode.exec.checks.files import FileDiffer, weigh_bytes
from econode.exec.checks.part import DifferingPart, PartsComparison
from econode.exec.folders.baseline import Baseline
from econode.exec.folders.chunking import write_file
from econode.exec.folders.receiving.delivery import Delivery
from econode.exec.folders.receiving.placing import DeliveryReport
from econode.exec.folders.receiving.staging import Download
from econode.exec.formats.manifest import EntryKind, ManifestEntry, count_bytes, split_keys
from econode.exec.formats.messages import STDOUT, Outcome
from econode.functions.results.differences import Address
from econode.problem import Problem
from econode.project.build_state import find_environments
from econode.project.filtering import is_version_control

EXIT_CODE: Address = ("exit code",)
_STANDARD_OUTPUT: Address = ("standard output",)
_GENERATED = re.compile(rb"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{8,}|\d+")
"""Matches what programs put into the names of runs: a UUID, a digest, or a number."""


@dataclass(eq=False)
class WitnessResult:
    """A run that has ended. `output` has the files of its two streams, and `changes` its files.

    `fetch` delivers those. `release` lets its machine delete them.
    """

    outcome: Outcome
    output: Mapping[int, Path]
    changes: list[ManifestEntry]
    download: Download
    fetch: Callable[[Delivery], DeliveryReport]
    release: Callable[[], None]


class ResultUnavailable(Exception):
    """A file of this `result` cannot be had for a comparison."""

    def __init__(self, result: WitnessResult, detail: str) -> None:
        super().__init__(detail)
        self.result = result


class CommandComparer:
    """Compares results that began from one `baseline`. Methods raise ResultUnavailable or OSError.

    Only files that differ are downloaded, into `folder`.
    """

    def __init__(self, baseline: Baseline, folder: Path) -> None:
        self._baseline = baseline
        self._folder = folder
        self._saved: dict[bytes, Path] = {}
        self._known: dict[tuple[WitnessResult, WitnessResult], PartsComparison] = {}

    def compare(self, first: WitnessResult, second: WitnessResult) -> PartsComparison:
        if (first, second) not in self._known:
            self._known[first, second] = self._compare(first, second)
        return self._known[first, second]

    def _compare(self, first: WitnessResult, second: WitnessResult) -> PartsComparison:
        found = PartsComparison()
        codes = first.outcome.exit_code, second.outcome.exit_code
        if codes[0] != codes[1]:
            found.parts[EXIT_CODE] = DifferingPart("the exit code", "{} against {}".format(*codes))
        outputs = first.output[STDOUT], second.output[STDOUT]
        # Equal outputs are divided too, since labels are no data.
        output = texts.compare("standard output", *outputs, is_log=True)
        found.add(_STANDARD_OUTPUT, output or FileDiffer("standard output").compare(*outputs))
        ours, theirs = self._index(first), self._index(second)
        for address in sorted(ours.keys() | theirs.keys()):
            either = ours.get(address) or theirs[address]
            start = self._baseline.get_start(either.path)
            our, their = ours.get(address, start), theirs.get(address, start)
            name = os.fsdecode(either.path)
            if our.path != their.path:
                example = f"{os.fsdecode(our.path)!r} against {os.fsdecode(their.path)!r}"
                likeness = timings.rate_pair(our.path, their.path)
                is_dated = likeness is timings.Likeness.CLEAR
                part = DifferingPart(f"the name of {name}", example, 0, bool(likeness), is_dated)
                found.parts[*address, "name"] = part
            if (our.mode ^ their.mode) & stat.S_IXUSR and our.kind is their.kind:
                found.parts[*address, "mode"] = DifferingPart(f"the mode of {name}")
            weight = weigh_bytes(count_bytes(either.recipe))
            if (our.kind, our.content) == (their.kind, their.content):
                found.count_equal(weight if our.recipe else 0)
            elif our.kind is their.kind is EntryKind.FILE:
                paths = self._save(first, our), self._save(second, their)
                found.add((*address, "content"), FileDiffer(name).compare(*paths))
            else:
                found.parts[address] = DifferingPart(name, _describe_kinds(our, their), weight)
        return found

    def _index(self, result: WitnessResult) -> dict[tuple[bytes, int], ManifestEntry]:
        """A run's changes by address. New paths correspond in their order, whatever their numbers
        are, since programs name a run's folder after the time."""
        counts = Counter[bytes]()
        entries = {}
        terms = self._baseline.terms
        paths = [entry.path for entry in result.changes]
        rebuilt = find_environments(paths, self._baseline.sent, terms.withheld)
        for entry in result.changes:
            path = entry.path
            if is_version_control(path) or terms.is_dependency(path) or path in rebuilt:
                continue
            if self._baseline.get_start(entry.path).kind is EntryKind.DELETED:
                pattern = _GENERATED.sub(b"#", entry.path)
                counts[pattern] += 1
                entries[pattern, counts[pattern]] = entry
            else:
                entries[entry.path, 0] = entry
        return entries

    def _save(self, result: WitnessResult, entry: ManifestEntry) -> Path:
        if entry.content not in self._saved:
            if (size := count_bytes(entry.content)) > shutil.disk_usage(self._folder).free // 2:
                detail = f"a file of {size:,} bytes must be compared, and the disk is too full"
                raise ResultUnavailable(result, detail)
            path = Path(tempfile.mkdtemp(dir=self._folder), "file")
            chunks = result.download(split_keys(entry.content))
            try:
                write_file(bytes(path), replace(entry, mode=0o600), chunks, None)
            except Problem as problem:
                raise ResultUnavailable(result, problem.detail) from None
            self._saved[entry.content] = path
        return self._saved[entry.content]


def _describe_kinds(our: ManifestEntry, their: ManifestEntry) -> str:
    if our.kind is their.kind:
        return "the link's target differs"
    words = {EntryKind.FILE: "a file", EntryKind.FOLDER: "a folder", EntryKind.LINK: "a link"}
    return f"{words.get(our.kind, 'nothing')} against {words.get(their.kind, 'nothing')}"
