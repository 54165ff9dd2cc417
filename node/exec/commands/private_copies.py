"""Gives each run of `--each` on this machine a copy of the project, as a seller does.

bubblewrap shows the copy at the project's own path, and leaves the rest of the machine as it is.
A run's changes are then delivered like a trusted seller's, so that two runs overwrite nothing.
"""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import chain, compress
from math import inf
from pathlib import Path
from typing import NamedTuple

from econode.exec.folders.chunking import batch_keys
from econode.exec.folders.project import LocalChunks
from econode.exec.folders.sending.shipment import Shipment
from econode.exec.formats.manifest import ManifestEntry, count_bytes, list_keys
from econode.exec.formats.messages import SHARED_BYTES_MIN, SHARED_FILES_MAX
from econode.machine.cache_folder import find_cache
from econode.project.filtering import Omission
from node.exec.folders.checkout import Checkout
from node.exec.folders.chunk_store import ChunkStore
from node.sandbox import folders
from node.sandbox.containers.bubblewrap_path import find_bubblewrap

_SLOT_STORE_BYTES = 256 << 20
"""A slot's store is emptied once it has this size."""


def _make_launcher() -> list[str]:
    return [find_bubblewrap() or "bwrap", "--dev-bind", "/", "/"]


def has_bubblewrap() -> bool:
    try:
        trial = subprocess.run(
            [*_make_launcher(), "true"], stdin=subprocess.DEVNULL, capture_output=True
        )
    except OSError:
        return False
    return trial.returncode == 0


class StartingFiles:
    """The common files as they were at the job's start, since results may replace them meanwhile.

    Large ones are read-only in all runs, and so need no copy. Methods raise OSError or Problem.
    """

    def __init__(self, shipment: Shipment, common: Mapping[bytes, ManifestEntry]) -> None:
        self.shipment = shipment
        large = [x for x in sorted(common) if count_bytes(common[x].recipe) >= SHARED_BYTES_MIN]
        self.large = large[:SHARED_FILES_MAX]
        self._small = [entry for path, entry in common.items() if path not in self.large]
        parent = find_cache() / "copies"
        parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        _remove_abandoned(parent)
        self.folder = Path(tempfile.mkdtemp(prefix=f"{os.getpid()}-", dir=parent))
        self._store = ChunkStore(self.folder / "snapshot")

    def count_fitting_copies(self) -> int:
        """How many copies half of the free disk holds, beside the snapshot."""
        size = count_bytes(b"".join(entry.recipe for entry in self._small))
        return max(0, shutil.disk_usage(self.folder).free // 2 // max(1, size) - 1)

    def take(self) -> None:
        originals = self.shipment.open_chunks(self._small)
        for keys in batch_keys(list_keys(self._small)):
            self._store.put(dict(zip(keys, originals.read(keys), strict=True)))

    def open_chunks(self, originals: LocalChunks) -> _SnapshotChunks:
        return _SnapshotChunks(self._store, originals)

    def close(self) -> None:
        self._store.close()
        folders.remove(self.folder)


class _SnapshotChunks(NamedTuple):
    """Reads chunks from the snapshot, and those of inputs and large files from the project."""

    store: ChunkStore
    originals: LocalChunks

    def read(self, keys: Sequence[bytes]) -> list[bytes]:
        others = list(compress(keys, self.store.flag_lacking(keys)))
        stored = list(set(keys).difference(others))
        chunks = self.store.get(stored) + self.originals.read(others)
        by_key = dict(zip(stored + others, chunks, strict=True))
        return [by_key[key] for key in keys]


def _remove_abandoned(parent: Path) -> None:
    """Remove the copies of commands that were killed."""
    for folder in parent.glob("[0-9]*-*"):
        if not os.path.exists(f"/proc/{folder.name.partition('-')[0]}"):
            folders.remove(folder)


class PrivateCopy:
    """The copy in which one slot runs its inputs, one at a time. Raises OSError or Problem."""

    def __init__(self, snapshot: StartingFiles, number: int) -> None:
        self._shipment = shipment = snapshot.shipment
        self._snapshot = snapshot
        self._store = ChunkStore(snapshot.folder / f"{number}.store")
        self._checkout = Checkout(snapshot.folder / str(number), self._store, None)
        left = shipment.scan.left.items()
        environments = [x for x, why in left if why is Omission.ENVIRONMENT and x[:1] != b"/"]
        self._mounted = {*snapshot.large, *environments}
        self._base: Mapping[bytes, ManifestEntry] = {}

    def prepare(
        self, entries: Mapping[bytes, ManifestEntry], own: Collection[ManifestEntry]
    ) -> list[str]:
        """Fill the copy, with an input's `own` entries. Returns a command's first words."""
        if self._store.count_bytes() > _SLOT_STORE_BYTES:
            self._store.evict(inf, set())
        self._base = entries
        copied = {path: entries[path] for path in entries.keys() - self._mounted}
        source = self._snapshot.open_chunks(self._shipment.open_chunks(own))
        self._checkout.prepare_or_remove(copied, source.read)
        project = self._shipment.project
        words = [*_make_launcher(), "--bind", str(self._checkout.folder), project.folder]
        for path in sorted(self._mounted):
            location = os.fsdecode(project.prefix + path)
            words += ["--ro-bind-try", location, location]
        return [*words, "--chdir", os.fsdecode(self._shipment.scope.working_folder), "--"]

    def collect(self) -> list[ManifestEntry]:
        free_bytes = shutil.disk_usage(self._checkout.folder).free
        recipe = self._checkout.collect(self._base, self._mounted, free_bytes, True)
        if self._checkout.skipped:
            raise OSError(0, f"{self._checkout.skipped} paths are too long or too many")
        return self._store.read_manifest(recipe)

    def download(self, keys: Collection[bytes]) -> Iterator[bytes]:
        return chain.from_iterable(map(self._store.get, batch_keys(keys)))

    def close(self) -> None:
        self._store.close()
