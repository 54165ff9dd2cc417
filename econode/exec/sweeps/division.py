"""Divides a project among the runs of `--each`: the files that all see, and each input's own."""

import os
import re
from collections import ChainMap, defaultdict
from collections.abc import Collection, Mapping, Sequence

from econode.exec.folders.sending.shipment import Shipment
from econode.exec.formats.manifest import EntryKind, ManifestEntry, count_bytes, list_parents

COMMON_INPUT_BYTES_MAX = 16_000_000
COMMON_INPUT_FILES_MAX = 1_000
"""Inputs within both limits go to every run. Each run checks them all, so that costs n² steps."""


def find_path(shipment: Shipment, text: str) -> bytes:
    """The project's name for a path that the user has typed."""
    location = os.path.join(shipment.scope.working_folder, os.fsencode(text))
    return os.path.relpath(location, shipment.scope.root)


class Division:
    """`common` has the entries that every run gets. It `hides_inputs` if that is not all."""

    def __init__(
        self, shipment: Shipment, inputs: Collection[bytes], argv: Sequence[str], shares_all: bool
    ) -> None:
        entries = shipment.entries
        self.common: dict[bytes, ManifestEntry] = {}
        self._own = defaultdict[bytes, dict[bytes, ManifestEntry]](dict)
        self._divide(shipment, set(inputs), argv)
        hidden = [entries[path].recipe for path in entries.keys() - self.common.keys()]
        is_cheap = (
            len(hidden) <= COMMON_INPUT_FILES_MAX
            and count_bytes(b"".join(hidden)) <= COMMON_INPUT_BYTES_MAX
        )
        self.hides_inputs = not (is_cheap or shares_all)
        if not self.hides_inputs:
            self.common = dict(entries)
            self._own.clear()

    def get_own(self, input_path: bytes) -> dict[bytes, ManifestEntry]:
        return self._own.get(input_path, {})

    def get_entries(self, input_path: bytes) -> Mapping[bytes, ManifestEntry]:
        """All that the run of one input sees."""
        own = self.get_own(input_path)
        return ChainMap(own, self.common) if own else self.common

    def _divide(self, shipment: Shipment, inputs: set[bytes], argv: Sequence[str]) -> None:
        # A file that the command names, such as its script, may match the pattern too.
        words = [*argv, *re.findall(r"""[^\s=,;:<>|&()'"]+""", " ".join(argv))]
        entries = shipment.entries
        prefix = shipment.project.prefix
        links = (path for path, entry in entries.items() if entry.kind is EntryKind.LINK)
        referenced = {find_path(shipment, word) for word in (".", *words)}
        referenced.update(os.path.realpath(prefix + path).removeprefix(prefix) for path in links)
        folders = {path for path, entry in entries.items() if entry.kind is EntryKind.FOLDER}
        referenced -= folders - inputs
        for path in entries:
            lineage = [path, *list_parents(path)]
            owners = inputs.intersection(lineage)
            for owner in owners:
                self._own[owner].update((part, entries[part]) for part in lineage)
            if not owners or not referenced.isdisjoint(lineage):
                self.common.update((part, entries[part]) for part in lineage)
