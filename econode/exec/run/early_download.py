"""Fetches parts of an ended command's large files while its seller still reads the rest.

The parts wait in the staging folder. The delivery uses only those that the seller's final list of
changes has at the same place, fetches whatever has not arrived, and reports any failure.
"""

import shutil
import threading
from collections import Counter, deque
from collections.abc import Iterator, Sequence
from contextlib import suppress
from queue import SimpleQueue

from econode.exec.folders.baseline import Baseline
from econode.exec.folders.chunking import batch_keys
from econode.exec.folders.project import Project
from econode.exec.folders.receiving.staging import Places, Staging, locate_chunks
from econode.exec.formats.manifest import count_bytes, split_keys
from econode.exec.formats.messages import FilePiece
from econode.exec.link import SellerLink
from econode.exec.transfer import download_batches
from econode.problem import InvalidBytes, Problem
from econode.project.filtering import is_version_control

PIECES_BYTES_MAX = 16 << 20
_BYTES_PER_PIECE = 256
"""The overhead counted for each piece, so that tiny ones also reach the limit."""


class EarlyDownload:
    """Writes the pieces that a seller announces into `staging`, in a thread of its own."""

    def __init__(self, seller: SellerLink, project: Project, job: str, baseline: Baseline) -> None:
        self.staging = Staging(project, job)
        self._seller = seller
        self._project = project
        self._job = job
        self._baseline = baseline
        self._waiting = SimpleQueue[FilePiece | None]()
        self._pieces_bytes = 0
        self._fetched_before: set[bytes] = set()
        self._thread: threading.Thread | None = None
        self._is_ending = False

    def add_pieces(self, pieces: Sequence[FilePiece]) -> None:
        if self._thread is None:
            from econode.exec.folders.receiving.placing import name_placed_topic  # slow to import

            self._fetched_before = set(self._project.history.read(name_placed_topic(self._job)))
            self._thread = threading.Thread(target=self._fetch, daemon=True)
            self._thread.start()
        for piece in pieces:
            self._pieces_bytes += len(piece.path) + len(piece.keys) + _BYTES_PER_PIECE
            if self._pieces_bytes <= PIECES_BYTES_MAX and self._is_wanted(piece.path):
                self._waiting.put(piece)

    def _is_wanted(self, path: bytes) -> bool:
        """The delivery drops some paths, and finds most of a file here that was fetched before."""
        is_dropped = is_version_control(path) or self._baseline.terms.is_dependency(path)
        return not (is_dropped or path in self._fetched_before)

    def finish(self) -> None:
        """Ask for nothing more, and return once all that is under way is written or has failed."""
        self._stop_asking()
        if self._thread is not None:
            self._thread.join()

    def close(self) -> None:
        """Delete what no delivery has taken."""
        self._stop_asking()
        self.staging.close()

    def _stop_asking(self) -> None:
        self._is_ending = True
        self._waiting.put(None)

    def _fetch(self) -> None:
        asked = deque[tuple[bytes, Places]]()

        def ask() -> Iterator[list[bytes]]:
            room = shutil.disk_usage(self._project.folder).free // 2
            for path, places in self._list_batches():
                keys = list(places.values())
                room -= count_bytes(b"".join(keys))
                if self._is_ending or room < 0:
                    return
                asked.append((path, places))
                yield keys

        with suppress(Problem, InvalidBytes, OSError):
            for chunks in download_batches(self._seller.with_timeout(0), ask()):
                self.staging.write_ahead(*asked.popleft(), chunks)

    def _list_batches(self) -> Iterator[tuple[bytes, Places]]:
        """The pieces' chunks, without those of the version that the run has started from."""
        sizes = Counter[bytes]()
        path, known = b"", set[bytes]()
        while piece := self._waiting.get():
            if piece.path != path:
                path = piece.path
                known = set(split_keys(self._baseline.get_start(path).recipe))
            places = locate_chunks(piece.keys, sizes[path])
            sizes[path] += count_bytes(piece.keys)
            new = {offset: key for offset, key in places.items() if key not in known}
            offsets = iter(new)
            for keys in batch_keys(new.values()):
                yield path, {next(offsets): key for key in keys}
