"""Records the tasks of a submission until their results are shown, so that an interrupted command
can resume.

The same command, given after an interruption, collects those tasks and submits only the other
files. The note in the home has one line for each task: the mark of its input, and its id. A batch
that packs its files also notes where it cut them.
"""

import contextlib
import hashlib
import os
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import accumulate
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from node.commands.common import hint
from node.commands.progress import show_transfer
from node.features.tasks.commands.files import measure
from node.features.tasks.commands.outcomes import DONE
from node.features.tasks.commands.reading import Statuses

if TYPE_CHECKING:
    from node.client.client import NodeClient

FOLDER = "batches"
KEPT_S_MAX = 30 * 24 * 3_600
"""After so long without a new task the same command is a new batch."""
_LINE = re.compile(r"^([0-9a-f]{64}) (?:(\d{1,5})@)?([0-9a-f]{64})$", re.MULTILINE)
"""The number of an item comes before its pack's id, so that a torn line is never valid."""
_CUT = re.compile(r"^cut (\d{1,9}) (\d{1,9}) (pack|each)(?: (\d{1,13})us)?$", re.MULTILINE)


class Cut(NamedTuple):
    """The files of one request end before the number `end`; `is_pack`: they share one task."""

    end: int
    is_pack: bool
    run_us: int = 0
    """The run time that a pack states for each input."""


class Batch:
    """Remembers which task was submitted for each input file, so that an interrupted command can
    resume without submitting a file twice.

    `note` is the file that holds this record; without it, nothing is saved.
    """

    def __init__(self, files: Sequence[Path], note: Path | None = None) -> None:
        self.files, self._note = files, note
        self.is_kept = note is not None
        """Whether the same command would find all tasks."""
        self.ids: dict[int, str] = {}
        """By the number of the file."""
        self.ended: dict[str, bool] = {}
        """Tasks of an earlier command that had ended when this one began, and whether each has a
        result."""
        self.cuts: dict[int, Cut] = {}
        """By the number of the first file."""
        self.call: bytes | None = None
        """For a command with files, the body of each input."""
        self.is_hurried = self.is_anywhere = False
        """Whether the node may choose the committees of the tasks."""
        self.elsewhere: dict[str, str] = {}
        """The committee of each task that is in another one than the command's."""
        self._places = list(_place(files)) if note is not None else []
        self._marks: dict[int, str] = {}

    def mark(self, number: int) -> str:
        """A digest of a file's content and place; empty without a note. The file is read at the
        first call, which belongs just before its upload. Raises Problem."""
        if self._note is not None and number not in self._marks:
            self._marks[number] = _mark(self.files[number], self._places[number])
        return self._marks.get(number, "")

    def recall(self, client: "NodeClient") -> None:
        """Take over the noted tasks of unchanged files, unless they were cancelled."""
        from node.problem import Problem

        text = "" if self._note is None else self._note.read_text("ascii", "replace")
        noted = {mark: f"{id_}.{at}" if at else id_ for mark, at, id_ in _LINE.findall(text)}
        for begin, end, kind, run_us in _CUT.findall(text):
            if int(begin) < int(end):
                self.cuts[int(begin)] = Cut(
                    min(int(end), len(self.files)), kind == "pack", int(run_us or 0)
                )
        statuses = Statuses(client)
        for number, mark in enumerate(self._mark_all() if noted else ()):
            if mark not in noted:
                continue
            try:
                task = statuses.read(noted[mark])
            except Problem as problem:
                if problem.status != 404:
                    raise
                hint(f"{self.files[number]} is submitted again: {problem.detail}", False)
                continue
            if task.state != "cancelled":
                self.ids[number] = task.id
            if task.committee is not None:
                self.elsewhere[task.id[:64]] = task.committee
            if task.state in (*DONE, "failed"):
                self.ended[task.id] = task.state in DONE

    def _mark_all(self) -> list[str]:
        ends = [0, *accumulate(map(measure, self.files))]
        with show_transfer() as tell:
            for number in range(len(self.files)):
                tell("comparing", ends[number], ends[-1])
                self.mark(number)
        return list(map(self.mark, range(len(self.files))))

    def add(self, numbers: Sequence[int], ids: Sequence[str]) -> list[str]:
        """Note the tasks that were opened for the first of these files. Returns the new ones."""
        new = {n: task for n, task in zip(numbers, ids, strict=False) if n not in self.ids}
        self.ids |= new
        if self._note is not None:
            self._write("".join(f"\n{self.mark(n)} {_spell(task)}\n" for n, task in new.items()))
        return list(new.values())

    def forget(self, numbers: Sequence[int], ended: Sequence[str]) -> None:
        """The tasks `ended` have ended, and the files with these numbers need new ones."""
        self.ended = dict.fromkeys(ended, False)
        for number in numbers:
            del self.ids[number]

    def note_cut(self, begin: int, cut: Cut) -> None:
        """Note which files the next request holds."""
        self.cuts[begin] = cut
        stated = f" {cut.run_us}us" if cut.run_us else ""
        self._write(f"\ncut {begin} {cut.end} {'pack' if cut.is_pack else 'each'}{stated}\n")

    def _write(self, lines: str) -> None:
        if self._note is None or not lines or not self.is_kept:
            return
        try:
            with self._note.open("a") as file:
                file.write(lines)
                file.flush()
                os.fsync(file.fileno())
        except OSError as error:
            self.is_kept = False
            why = f"cannot write {self._note}: {error.strerror}"
            hint(f"{why}; after an interruption the same command would pay again", False)


@contextlib.contextmanager
def open_batch(home: Path, command: object, files: Sequence[Path]) -> Iterator[Batch]:
    """The batch of the command whose repr is that of `command`. Its note is removed at the end of
    the block, unless an exception ends that while there may be tasks to collect."""
    from node.client.unanswered import Unanswered

    digest = hashlib.sha256(ascii(command).encode()).hexdigest()
    with Unanswered(home, FOLDER, KEPT_S_MAX).take(digest) as note:
        batch = Batch(files, note.path)
        try:
            yield batch
            note.is_answered = True
        finally:
            note.is_answered |= note.asked_at is None and not batch.ids


def _spell(task: str) -> str:
    id_, _, number = task.partition(".")
    return f"{number}@{id_}" if number else id_


def _place(files: Sequence[Path]) -> Iterator[bytes]:
    """For each file its path, and how often it was named before."""
    seen = Counter[Path]()
    for path in map(Path.resolve, files):
        yield b"\0%b\0%d" % (bytes(path), seen[path])
        seen[path] += 1


def _mark(file: Path, place: bytes) -> str:
    from node.problem import Problem

    try:
        with file.open("rb") as opened:
            digest = hashlib.file_digest(opened, "sha256")
    except OSError as error:
        detail = f"cannot read the input file: {error.strerror}"
        raise Problem("no-file", detail, where=str(file)) from None
    digest.update(place)
    return digest.hexdigest()
