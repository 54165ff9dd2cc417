"""Completes a sweep's inputs from its project's history, for `job show` and the dashboard."""

import os
from collections.abc import Iterable, Sequence
from contextlib import closing, suppress

from msgspec.structs import replace

from econode.exec.display import shorten
from econode.exec.folders.history import ProjectHistory, locate_history
from econode.exec.sweeps.notes import NotedInput, load_failures, load_notes
from econode.problem import Problem
from econode.schemas.sweeps import InputShown, SweepShown


def name_inputs(job: str, sweep: SweepShown, inputs: Iterable[InputShown]) -> list[InputShown]:
    """Add the numbers and texts, and the failures that only a fetch has found."""
    noted, failures = _read_history(os.fsdecode(sweep.folder), shorten(job))
    if sweep.inherited:
        noted = [NotedInput(n, x.text, b"", b"", []) for n, x in enumerate(sweep.inherited, 1)]

    def complete(shown: InputShown) -> InputShown:
        if shown.state == "done" and failures.get(shown.index):  # its files were not delivered
            shown = replace(shown, state="failed", failure=failures[shown.index])
        if shown.index >= len(noted):
            return shown
        known = noted[shown.index]
        return replace(shown, number=known.number, text=known.text.decode(errors="replace"))

    return list(map(complete, inputs))


def _read_history(folder: str, short_id: str) -> tuple[Sequence[NotedInput], dict[int, str]]:
    with suppress(Problem, OSError):  # another user began the job
        if locate_history(folder).exists():
            with closing(ProjectHistory(folder)) as history:
                return load_notes(history, short_id).inputs, load_failures(history, short_id)
    return (), {}
