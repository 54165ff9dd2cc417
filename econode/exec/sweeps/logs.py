"""Prints the output of a detached sweep's inputs, each below its name."""

import os
import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from econode.exec import routes
from econode.exec.deliver.job_end import await_end
from econode.exec.formats import messages
from econode.exec.formats.messages import OFFSET_PAST_LOG_END, Outcome
from econode.exec.link import NodeLink
from econode.exec.run.remote_command import CONNECT_TIMEOUT_SECONDS
from econode.exec.sweeps.notes import NotedInput
from econode.exec.sweeps.results import poll_part
from econode.problem import Problem
from econode.schemas.jobs import JobShown
from econode.schemas.sweeps import SweepPart

_POLLS_PER_SECOND = 200


@dataclass(frozen=True)
class InputSelection:
    """The inputs to show: those with these `names` or numbers, or else all."""

    names: Sequence[str] = ()
    only_failed: bool = False


class SweepLogs:
    """`inputs` are the project's notes; without them, inputs are known only by their numbers.

    `failures` are those that a fetch has found. They include inputs that have exited with 0.
    """

    def __init__(
        self,
        link: NodeLink,
        inputs: Sequence[NotedInput],
        failures: Mapping[int, str],
        choice: InputSelection,
    ) -> None:
        self._failures = failures
        self._link = link
        self._display = link.display
        self._inputs = inputs
        self._choice = choice
        self._printed = set[bytes]()
        """By run, since an input that moves gets a new one."""

    def show(self, job: JobShown, waits: bool) -> int:
        """Print each input's output whole. Unless it `waits`, running inputs show theirs so far."""
        link = self._link
        chosen = {index for name in self._choice.names for index in self._find(name, job)}
        while True:
            is_last = not waits or job.state != "running"
            is_whole = True
            for part in link.call_patiently(routes.SWEEP, prefix=job.id).parts:
                try:
                    self._print_part(part, chosen, is_last)
                except Problem as problem:  # the other sellers may answer
                    self._display.print_status_once(problem.detail)
                    is_whole = False
            if is_last:
                self._display.print_status(f"{job.done} of {job.total} done, {job.failed} failed")
                return 1 if not is_whole or (waits and job.state != "done") else 0
            time.sleep(((job.total or 0) - job.done - job.failed) / _POLLS_PER_SECOND)
            job = await_end(link, job, or_progress=True)

    def _find(self, name: str, job: JobShown) -> list[int]:
        """The indexes of the inputs with this text, or else with this number."""
        text = os.fsencode(name)
        inputs = list(enumerate(self._inputs))
        if found := [index for index, noted in inputs if noted.text == text]:
            return found
        numbers = [noted.number for noted in self._inputs] or range(1, (job.total or 0) + 1)
        if found := [index for index, number in enumerate(numbers) if str(number) == name]:
            return found
        detail = f"expected the text or the number of an input that this job has run, got {name!r}"
        raise Problem("not-found", detail, where="--input", remedy="`econode job show` lists them")

    def _print_part(self, part: SweepPart, chosen: Collection[int], is_last: bool) -> None:
        seller = self._link.make_seller(part.seller).with_timeout(CONNECT_TIMEOUT_SECONDS)
        runs = zip(part.inputs, part.runs, strict=True)
        skipped = {x for x, run in runs if run in self._printed or (chosen and x not in chosen)}
        if self._choice.only_failed or not is_last:
            for index, command, progress in poll_part(
                seller, part, set(skipped), OFFSET_PAST_LOG_END
            ):
                outcome = progress.outcome
                if outcome is None or (self._choice.only_failed and self._is_done(index, outcome)):
                    skipped.add(index)
                    self._printed.update([command.run] if outcome else [])
        for index, command, progress in poll_part(seller, part, skipped, 0):
            self._printed.add(command.run)
            outcome = progress.outcome
            if not progress.is_known:
                self._display.print_status_once(
                    f"{seller.name} no longer has the logs of some inputs"
                )
            elif outcome is not None and outcome.is_withdrawal:
                continue  # it is on its way to another seller
            elif outcome is not None:
                if progress.log or chosen or not self._is_done(index, outcome):
                    self._print_name(index, seller.name, outcome)
                for stream, data in messages.split_log(progress.log):
                    self._display.write(stream, data)
            elif progress.log or chosen:  # it still runs, or its log has several parts
                self._print_name(index, seller.name, command.poll(OFFSET_PAST_LOG_END).outcome)
                command.follow(self._display.write, lambda _: None, waits=False)

    def _is_done(self, index: int, outcome: Outcome) -> bool:
        return outcome.exit_code == 0 and not self._failures.get(index)

    def _print_name(self, index: int, seller: str, outcome: Outcome | None) -> None:
        name = f"input {index + 1}"
        if index < len(self._inputs):
            noted = self._inputs[index]
            name = f"input {noted.number}, {os.fsdecode(noted.text)}"
        ending = (
            "not ended" if outcome is None else outcome.failure or f"exit code {outcome.exit_code}"
        )
        ending = self._failures.get(index) or f"{ending}, at {seller}"
        self._display.print_status(f"{name}: {ending}")
