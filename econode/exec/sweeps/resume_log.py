"""Stores the records of one sweep's command in one folder, for `--resume`."""

import hashlib
import os
import time
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

import msgspec

from econode.exec.describe.options import Options
from econode.exec.display import shorten
from econode.exec.folders.history import ProjectHistory
from econode.exec.sweeps.run_records import SweepRunRecord, SweepStart, stamp

_DETACHED_KEY = b"detached"
_FETCHED_KEY = b"fetched"
_UNUSED_STARTS_KEPT = 4


@dataclass(frozen=True, eq=False)
class SweepItem:
    """One input. Its `key` identifies it for `--resume`."""

    number: int
    text: str
    columns: Mapping[str, str]
    key: bytes


def make_items(inputs: Iterable[tuple[str, Mapping[str, str]]]) -> list[SweepItem]:
    """Number the inputs, each given by its text and its columns."""
    items = []
    repeats = Counter[str]()
    for number, (text, columns) in enumerate(inputs, 1):
        repeats[text] += 1
        items.append(
            SweepItem(number, text, columns, b"%d %b" % (repeats[text], os.fsencode(text)))
        )
    return items


def name_topic(options: Options, token: str) -> str:
    """The history's topic for one command line of one token."""
    argv = list(options.typed_argv or options.argv)
    command = repr((argv, sorted(options.variables.items()), *options.tools))
    command += options.image + token
    command += "" if options.entry_point is None else f" {options.entry_point!r}"
    return f"job each {hashlib.sha256(command.encode()).hexdigest()}"


def identify_sweep(options: Options, inputs: Iterable[tuple[str, object]] | None) -> str:
    """A digest that a sweep shares with its repetitions. Without `inputs`, their source counts."""
    texts = options.each if inputs is None else sorted(text for text, _ in inputs)
    identity = ascii((os.getcwd(), name_topic(options, ""), texts))
    return hashlib.sha256(identity.encode()).hexdigest()


class EarlierJob(msgspec.Struct, frozen=True):
    """A detached job of the command. `source` is its file or pattern; empty if it had neither."""

    source: bytes = b""
    is_fetched: bool = False


class ResumeLog:
    """The records of one command in one working folder. Methods raise Problem.

    A record stays until its input is about to run again. So sweeps that share a command but not
    their inputs leave each other alone.
    """

    def __init__(self, folder: bytes, topic: str) -> None:
        self._folder = folder
        self._old_topic = topic
        """Release 0.6.0 has here a stamp for each success, and its last detached job."""
        self._runs_topic = f"{topic} runs"
        self._starts_topic = f"{topic} starts"
        self._jobs_topic = f"{topic} jobs"
        self._history = ProjectHistory(os.fsdecode(folder))

    def close(self) -> None:
        self._history.close()

    # --- runs -------------------------------------------------------------------------------------

    def read_runs(self) -> dict[bytes, SweepRunRecord]:
        """By the keys of their inputs."""
        stored = self._history.read(self._runs_topic)
        return {
            key: msgspec.msgpack.decode(data, type=SweepRunRecord) for key, data in stored.items()
        }

    def note_run(self, key: bytes, record: SweepRunRecord) -> None:
        self._history.put(self._runs_topic, {key: msgspec.msgpack.encode(record)})

    def forget_runs(self, keys: Collection[bytes]) -> None:
        """Call this once the inputs with these keys are about to run."""
        self._history.forget(self._runs_topic, keys)
        self._history.forget(self._old_topic, keys)
        used = {record.job.encode() for record in self.read_runs().values()}
        used |= {shorten(job).encode() for job in self.list_jobs()}
        old = [job for job in self._history.list_keys(self._starts_topic) if job not in used]
        # An attended job of another sweep may have no record yet, so the newest starts stay.
        self._history.forget(self._starts_topic, old[:-_UNUSED_STARTS_KEPT])

    def read_start(self, job: str) -> SweepStart | None:
        stored = self._history.get(self._starts_topic, job.encode())
        return msgspec.msgpack.decode(stored, type=SweepStart) if stored else None

    def note_start(self, job: str, start: SweepStart) -> None:
        self._history.put(self._starts_topic, {job.encode(): msgspec.msgpack.encode(start)})

    # --- the records of release 0.6.0 -------------------------------------------------------------

    def list_old_successes(self, items: Iterable[SweepItem]) -> list[SweepItem]:
        stamps = self._history.read(self._old_topic)
        return [x for x in items if x.key in stamps and stamps[x.key] == self.stamp_input(x.text)]

    def note_old_success(self, key: bytes, text: bytes) -> None:
        self._history.put(self._old_topic, {key: self.stamp_input(text)})

    def stamp_input(self, text: str | bytes) -> bytes:
        prefix = b"" if os.path.isabs(text) else self._folder + b"/"
        return stamp(prefix + os.fsencode(text), prefix)

    # --- detached jobs ----------------------------------------------------------------------------

    def list_jobs(self) -> dict[str, EarlierJob]:
        """By their whole ids, the oldest first."""
        jobs = {
            job.decode(): EarlierJob(is_fetched=key == _FETCHED_KEY)
            for key in (_FETCHED_KEY, _DETACHED_KEY)
            if (job := self._history.get(self._old_topic, key))
        }
        stored = self._history.read(self._jobs_topic).items()
        decoded = (
            (x.decode(), msgspec.msgpack.decode(y, type=tuple[int, EarlierJob])) for x, y in stored
        )
        return jobs | {job: note for job, (_, note) in sorted(decoded, key=lambda x: x[1][0])}

    def note_detached(self, job: str, source: bytes) -> None:
        self._put_job(job, time.time_ns(), EarlierJob(source))

    def note_fetched(self, job: str) -> None:
        if stored := self._history.get(self._jobs_topic, job.encode()):
            began_ns, note = msgspec.msgpack.decode(stored, type=tuple[int, EarlierJob])
            self._put_job(job, began_ns, EarlierJob(note.source, is_fetched=True))
        elif self._history.get(self._old_topic, _DETACHED_KEY) == job.encode():
            self._history.put(self._old_topic, {_FETCHED_KEY: job.encode()})
            self._history.forget(self._old_topic, [_DETACHED_KEY])

    def _put_job(self, job: str, began_ns: int, note: EarlierJob) -> None:
        self._history.put(
            self._jobs_topic, {job.encode(): msgspec.msgpack.encode((began_ns, note))}
        )

    def forget_jobs(self, jobs: Collection[str]) -> None:
        self._history.forget(self._jobs_topic, [job.encode() for job in jobs])
        for key in (_FETCHED_KEY, _DETACHED_KEY):
            if (self._history.get(self._old_topic, key) or b"").decode() in jobs:
                self._history.forget(self._old_topic, [key])
