"""Submits the input files of `econode task submit` as a job (a group of tasks that the node tracks
together), and shows the outcome.

`InputBatch` identifies the files, so that a repeated command resumes its job. `Feeder` submits them
at the pace that `TaskScheduler` sets, and may put many into one task (a pack). `JobAttempt` reports
the job's progress to the node. A "command with files" is a capability that takes a large file,
which is uploaded separately. With `--funded-by`, credits first travel from another committee.
"""

from collections.abc import Sequence
from contextlib import closing, nullcontext, suppress
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import typer

from econode.client.transport import finish, iterate
from econode.errors import Error, Refused
from econode.outcomes import OpenTask
from econode.tasks.driver import drive, submit_all
from econode.tasks.feeder import REQUEST_BYTES_MAX, TASKS_PER_REQUEST, BatchItem, Feeder, TaskInputs
from econode.tasks.record import JobAttempt
from econode.tasks.scheduler import AHEAD, SchedulingOptions, TaskScheduler
from node.client.client import NodeClient
from node.client.http import explain
from node.commands.common import MAIN, hint, open_client, open_home, render_table, shorten, show
from node.problem import Problem
from node.schemas.tasks import Task, TaskRequest
from node.tasks.commands import funding
from node.tasks.commands.batch import InputBatch, open_batch
from node.tasks.commands.files import (
    Uploads,
    encode_params,
    read_file_size,
    show_sending,
)
from node.tasks.commands.inputs import (
    RERUN_HINT,
    SentInputs,
    find_files,
    read_file,
    tell_part,
)
from node.tasks.commands.outcomes import DONE, Saved, plan_saving, show_ended
from node.tasks.commands.prices import check_before_paying, tell_unwanted
from node.tasks.commands.reading import Statuses
from node.tasks.commands.verdicts import SubmissionTerms
from node.tasks.commands.wait import (
    TaskProgressWatcher,
    WaitProgress,
    tell_goes_on,
    warn_may_be_submitted,
)


class SubmitSettings(NamedTuple):
    """The options that say which files to submit, the job's name and budget, and where results
    go."""

    inputs: list[Path]
    folder: Path | None
    skip: int
    out: Path | None
    force: bool
    params: list[str]
    wait: bool
    hurry: bool
    name: str | None
    budget: int | None
    json: bool


def run(
    terms: SubmissionTerms, settings: SubmitSettings, committee: str | None, home: Path | None
) -> None:
    """Submit the files; exit with 1 if a task failed. Without a `committee`, the node may choose
    among several."""
    target = MAIN if committee is None else committee
    file_params = encode_params(home, target, terms.capability, settings.params)
    files = find_files(
        settings.inputs, settings.folder, settings.skip, settings.json, file_params is not None
    )
    if terms.options.pool and len(files) > TASKS_PER_REQUEST:
        raise Problem(
            "too-many-files",
            f"a bonus pool is for at most {TASKS_PER_REQUEST} tasks (the pool is the"
            " credits set aside for a batch's bonuses)",
            remedy="submit smaller batches, each with its own pool; nothing was submitted",
        )
    paths = [path and path.resolve() for path in (settings.folder, *settings.inputs)]
    command = (target, terms, paths, settings.skip, *settings.params)
    with (
        open_client(home, target) as client,
        open_batch(open_home(home).path, command, files) as batch,
    ):
        submission = _Submission(client, terms, settings, batch, file_params)
        batch.has_succeeded = submission.run(in_any_committee=committee is None)
    if not batch.has_succeeded:
        raise typer.Exit(1)


class _Submission:
    """One run of `econode task submit`. `file_params` holds the encoded --param values if the
    capability is a command with files, and is None otherwise."""

    def __init__(
        self,
        client: NodeClient,
        terms: SubmissionTerms,
        settings: SubmitSettings,
        batch: InputBatch,
        file_params: bytes | None,
    ) -> None:
        self._client = client
        self._terms = terms
        self._settings = settings
        self._file_params = file_params
        self._batch = batch
        self._files = batch.files
        self._json = settings.json
        self._progress = WaitProgress("submitting", len(batch.files))
        self._sent = SentInputs()
        self._uploads = Uploads(client, batch.files, terms.sealed, self._progress.set_note)
        self._task_ids: dict[int, str] = {}
        self._ended: dict[int, Task] = {}
        self._result_saver: Saved | None = None
        self._printed: set[str] = set()

    def run(self, in_any_committee: bool) -> bool:
        """Submit the files, wait if asked to, and show the outcome. Returns whether all went
        well."""
        client = self._client
        files = self._files
        json = self._json
        try:
            if self._terms.funded_by in (None, client.committee):
                with explain(self._batch.note):
                    self._run_job(in_any_committee and len(files) > 1 and not self._settings.hurry)
            else:
                self._submit_funded()
            if not self._settings.wait:
                self._show_sent()
                return True
            ended = [task for _, task in sorted(self._ended.items())]
            if not (has_succeeded := show_ended(client, ended, files, self._result_saver, json)):
                tell_unwanted(client, ended, json)
        except (Problem, KeyboardInterrupt) as error:
            self._report_stop(error)
            raise
        return has_succeeded

    def _run_job(self, in_any_committee: bool) -> None:
        client = self._client
        terms = self._terms
        settings = self._settings
        batch = self._batch
        total = len(self._files)
        name = settings.name or terms.capability
        order = {"name": name, "key": batch.note.key, "total": total, "budget": settings.budget}
        record = JobAttempt(client.caller, self._print_once, kind="submit", **order)
        if batch.is_begun:
            finish(record.open())
        paid_files = batch.find_submitted(client, record.earlier_tasks)
        self._result_saver = plan_saving(
            settings.out, settings.force, self._files, settings.folder, paid_files
        )
        if paid_files:
            resumed = f"{len(paid_files)} of {total} tasks of an interrupted run of this command"
            hint(f"resuming {resumed}; they are not paid again", False)
        size = read_file_size(self._files[0]) if self._file_params is None else 0
        is_checked = total > len(paid_files) and check_before_paying(
            client, terms, total - len(paid_files), self._json, size
        )
        finish(record.open())
        # Put several inputs into one task only if checkers verify the results. An unchecked result
        # must be accepted by the owner, one by one, and so needs a task of its own.
        may_pack = is_checked and total > AHEAD and not settings.hurry
        pace = SchedulingOptions(may_pack)
        request = {"budget": terms.budget, "duration_ms": terms.duration_ms}
        feeder = Feeder(
            client.caller,
            terms.capability,
            range(total),
            self._read_input,
            {**request, "options": msgspec.to_builtins(terms.options)},
            sealed=terms.sealed,
            key=None,
            anywhere=in_any_committee,
            hurry=settings.hurry,
        )
        feeder.join(record, TaskScheduler(pace), batch.compute_mark)
        feeder.count_uploaded_bytes = lambda: self._uploads.done
        feeder.on_notice = self._on_notice
        was_begun = batch.is_begun
        batch.is_begun = True
        has_node_responded = True
        try:
            if settings.wait:
                self._submit_and_wait(feeder, record)
            else:
                self._submit_without_waiting(feeder)
        except Error as error:
            has_node_responded = isinstance(error, Refused) and not feeder.unanswered_request
            if has_node_responded:
                batch.is_begun = (
                    was_begun or bool(self._task_ids) or error.type == "outcome-unknown"
                )
            raise
        finally:
            with suppress(Error):  # a failure to update the job's record must not lose the results
                if has_node_responded:
                    counts = self._count_outcomes() if len(self._ended) == total else {}
                    finish(record.report(closed=True, **counts))
        if record.status and total > 1 and not settings.wait:
            hint(f"see the progress: `econode job show {shorten(record.status['id'])}`", self._json)

    def _submit_without_waiting(self, feeder: Feeder[int]) -> None:
        with self._progress:
            for parcel in iterate(submit_all(feeder)):
                self._progress.advance(len(self._note_opened(parcel)))

    def _submit_and_wait(self, feeder: Feeder[int], record: JobAttempt) -> None:
        client = self._client
        progress = self._progress
        watch = TaskProgressWatcher(client, progress)
        sending = (
            nullcontext()
            if self._file_params is None
            else show_sending(client, progress.set_fallback_note)
        )
        events: Any = iterate(drive(feeder, watch.follower))
        with progress, sending, closing(events):
            for event in events:
                if isinstance(event, OpenTask):
                    before = len(self._ended)
                    self._note_ended(feeder, event)
                    watch.drop(event, len(self._ended) - before)
                    finish(record.report(done=len(self._ended)))
                elif event.fault is not None:
                    raise event.fault
                else:
                    self._note_opened(event)
                    watch.phases.add(event.task)

    def _note_opened(self, parcel: TaskInputs[int] | OpenTask) -> dict[int, str]:
        """Record and return the task id of each of the parcel's files, by the file's number."""
        items: Sequence[BatchItem[Any]] = parcel.inputs
        names = {
            item.number: f"{parcel.task}.{index}" if len(parcel.inputs) > 1 else parcel.task
            for index, item in enumerate(items)
            if item.number >= 0
        }
        self._task_ids |= names
        return names

    def _note_ended(self, feeder: Feeder[Any], opened: OpenTask) -> None:
        if len(opened.inputs) == 1 and self._task_ids[opened.inputs[0].number] != opened.task:
            message = f"the second copy {opened.task[:12]} won"
            if opened.state == "delivered":
                message += "; accept or reject it, or it is paid in full"
            hint(message, self._json)
        statuses = Statuses(self._client)
        for number, name in self._note_opened(opened).items():
            if (task := statuses.read(name)).left_out:
                del self._task_ids[number]
                continue
            self._ended[number] = task
            if self._result_saver is not None and task.state in DONE:
                self._result_saver.save_one(
                    self._client, number, name
                )  # `show_ended` reports failures
        feeder.requeue([item for item in opened.inputs if item.number not in self._task_ids])

    def _count_outcomes(self) -> dict[str, Any]:
        reasons = [task.reason for task in self._ended.values() if task.state not in DONE]
        failed = len(reasons)
        last = reasons[-1] if reasons else ""
        return {"done": len(self._ended) - failed, "failed": failed, "reason": last}

    def _submit_funded(self) -> None:
        """Submit with credits from another committee; the tasks open when the credits arrive."""
        client = self._client
        sent = self._sent
        files = self._files
        settings = self._settings
        capability, budget, duration_ms, options, payer, sealed = self._terms
        self._result_saver = plan_saving(settings.out, settings.force, files, settings.folder)
        with client.together(), self._progress:
            while sent.count < len(files):
                part = []
                size = 0
                for number in range(sent.count, min(len(files), sent.count + TASKS_PER_REQUEST)):
                    if size < REQUEST_BYTES_MAX or options.pool:
                        part.append(number)
                        size += read_file_size(files[number])
                tasks = [
                    TaskRequest(capability, blob)
                    for blob in client.put_blobs(map(self._read_input, part), sealed)
                ]
                sent.fundings.append(
                    client.fund_tasks(tasks, budget, duration_ms, payer or "", options)
                )
                capability = sent.fundings[0].capability or capability  # all parts run one version
                sent.count += len(part)
                self._progress.advance(len(part))
        ended = funding.follow(client, sent.fundings, self._json, to_end=settings.wait)
        self._task_ids = dict(enumerate(task for transfer in ended for task in transfer.tasks))
        if settings.wait:
            self._ended = {number: client.task(task) for number, task in self._task_ids.items()}

    def _read_input(self, number: int) -> bytes:
        if self._file_params is None:
            return read_file(self._files[number], self._terms.options.questions)
        return self._uploads.put(self._files[number], self._file_params)

    def _print_once(self, text: str, topic: str = "") -> None:
        if (topic or text) not in self._printed:
            self._printed.add(topic or text)
            hint(text, False)

    def _on_notice(self, notice: str | Refused) -> None:
        if isinstance(notice, str):
            self._print_once(notice)
        else:
            when = "as tasks end" if notice.type == "must-wait" else "if sellers return"
            self._print_once(f"waiting: {notice.detail}; the rest is submitted {when}", "waiting")

    def _show_sent(self) -> None:
        pairs = [(task, self._files[number]) for number, task in sorted(self._task_ids.items())]
        document = [{"id": task, "input": str(file)} for task, file in pairs]
        rows = [(shorten(task), file) for task, file in pairs]
        show({"tasks": document}, self._json, lambda: render_table(("task", "input"), rows))

    def _report_stop(self, error: Problem | KeyboardInterrupt) -> None:
        sent = self._sent
        ids = self._task_ids
        files = self._files
        sent.ids = [task for _, task in sorted(ids.items())]
        sent.stopped = error
        sent.count = sent.count or len(ids)
        is_resumable = self._batch.note.is_kept and not sent.fundings
        if 0 < sent.count < len(files):
            submitted_first = sorted(range(len(files)), key=lambda number: number not in ids)
            tell_part(
                sent,
                [files[number] for number in submitted_first],
                self._settings.skip,
                self._json,
                is_resumable,
            )
        if isinstance(error, KeyboardInterrupt) and not sent.count:
            warn_may_be_submitted()
        elif isinstance(error, KeyboardInterrupt):
            if ids:
                self._show_sent()
            tell_goes_on(sent.ids or [transfer.id for transfer in sent.fundings], self._json)
            if is_resumable:
                hint(RERUN_HINT, self._json)
