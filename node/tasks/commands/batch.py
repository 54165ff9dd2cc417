"""Lets a repeated `econode task submit` resume an interrupted submission, without paying twice.

The tasks of a submission form a job, which the node finds by a key. The command keeps that key in a
note (a small file in the node's data directory) until it has shown the results. The node stores
each task with its input file's mark, a digest of the file's content and path. A repeated command
compares the marks, and so finds the files that already have a task.
"""

import contextlib
import hashlib
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import accumulate
from pathlib import Path
from typing import TYPE_CHECKING

from node.commands.common import hint
from node.commands.progress import show_transfer
from node.tasks.commands.files import read_file_size

if TYPE_CHECKING:
    from econode.tasks.record import InputLocation
    from node.client.client import NodeClient
    from node.client.unanswered import UnansweredRequest

FOLDER = "batches"
RESUMABLE_SECONDS_MAX = 30 * 24 * 3_600
"""After this time, repeating a command starts a new job."""
_LEGACY_LINE = re.compile(
    r"^([0-9a-f]{32})[0-9a-f]{32} (?:(\d{1,5})@)?([0-9a-f]{64})$", re.MULTILINE
)
"""Matches a line of a note that an earlier release wrote: a file's mark, its number within a task
of many inputs, and that task's id.
"""


class InputBatch:
    """The input files of one submission. `is_begun` says that tasks may have been opened for them,
    and `has_succeeded` that no task has failed.
    """

    def __init__(self, files: Sequence[Path], note: UnansweredRequest) -> None:
        self.files = files
        self.note = note
        self.is_begun = note.asked_at is not None
        self.has_succeeded = True
        self._path_tags = list(_tag_paths(files))
        self._marks: dict[int, bytes] = {}

    def compute_mark(self, number: int) -> bytes:
        """The mark of the input file with this number: a digest of its content and path.

        The first call reads the file, and later ones return the cached mark. Make the first call
        just before the upload, so that the mark matches the uploaded content. Raises Problem.
        """
        from econode.tasks.record import MARK_BYTES
        from node.problem import Problem

        if number not in self._marks:
            try:
                with self.files[number].open("rb") as opened:
                    digest = hashlib.file_digest(opened, "sha256")
            except OSError as error:
                detail = f"cannot read the input file: {error.strerror}"
                raise Problem("no-file", detail, where=str(self.files[number])) from None
            digest.update(self._path_tags[number])
            self._marks[number] = digest.digest()[:MARK_BYTES]
        return self._marks[number]

    def find_submitted(self, client: NodeClient, earlier: dict[bytes, InputLocation]) -> set[int]:
        """Return the numbers of the input files that already have a task.

        `earlier` maps marks to the tasks that the node has recorded for the job. Earlier releases
        listed the tasks in the note instead; any found there are first added to `earlier`.
        """
        from econode.tasks.record import InputLocation

        lines = _LEGACY_LINE.findall(
            self.note.path.read_text("ascii", "replace") if self.note.path else ""
        )
        counts = {task: _count_items(client, task) for task in {task for _, _, task in lines}}
        for mark, digits, task in reversed(lines):
            index = int(digits or 0)
            if index < counts[task]:
                earlier.setdefault(bytes.fromhex(mark), InputLocation(task, index, counts[task]))
        if not earlier:
            return set()
        offsets = [0, *accumulate(map(read_file_size, self.files))]
        with show_transfer() as show_progress:
            for number in range(len(self.files)):
                show_progress("comparing", offsets[number], offsets[-1])
                self.compute_mark(number)
        return {number for number, mark in self._marks.items() if mark in earlier}


def _count_items(client: NodeClient, task_id: str) -> int:
    from node.problem import Problem

    try:
        task = client.task(task_id)
    except Problem as problem:
        if problem.status != 404:
            raise
        hint(f"files are submitted again: {problem.detail}", False)
        return 0
    if task.state == "cancelled":
        return 0
    return task.items or 1


@contextlib.contextmanager
def open_batch(home: Path, command: object, files: Sequence[Path]) -> Iterator[InputBatch]:
    """Yield the `InputBatch` for a command, with the note of an earlier run of that command if
    there is one. Runs are matched by the repr of `command`.

    The note is removed at the end of the block, unless the command should be resumable: it was
    interrupted after opening tasks, or some tasks failed.
    """
    from node.client.unanswered import Unanswered

    digest = hashlib.sha256(ascii(command).encode()).hexdigest()
    with Unanswered(home, FOLDER, RESUMABLE_SECONDS_MAX).take(digest) as note:
        batch = InputBatch(files, note)
        try:
            yield batch
            note.is_answered = batch.has_succeeded
        finally:
            if not batch.is_begun:
                note.is_answered = True  # nothing to resume, so the note is removed


def _tag_paths(files: Sequence[Path]) -> Iterator[bytes]:
    """Yield each file's path with the count of its earlier occurrences, to tell repeats apart."""
    seen = Counter[Path]()
    for path in map(Path.resolve, files):
        yield b"\0%b\0%d" % (bytes(path), seen[path])
        seen[path] += 1
