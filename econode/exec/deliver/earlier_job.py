"""Implements `logs`, `fetch` and `undo` of `econode job`, for a command started earlier."""

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from econode.exec.deliver.job_end import await_end
from econode.exec.deliver.reporter import Reporter, has_failed
from econode.exec.describe.options import PortPair
from econode.exec.display import OWN_FAILURE_EXIT_CODE, Display, shorten
from econode.exec.job import get_token
from econode.exec.launch import describe_cost
from econode.exec.link import Link
from econode.exec.path_names import PathNames, join_few
from econode.exec.place.system_answers import explain_detached_failure
from econode.exec.routes import LIST, SHOW, SWEEP
from econode.exec.run.ports import Forwarder
from econode.exec.run.remote_command import (
    BILLING_TIMEOUT_SECONDS,
    CONNECT_TIMEOUT_SECONDS,
    CommandForgotten,
    RemoteCommand,
)
from econode.exec.run.remote_stream import RemoteStream, make_stream_number
from econode.folders import undoing
from econode.folders.accepting import Acceptance
from econode.folders.baseline import load_baseline, note_abandoned, note_delivered
from econode.folders.delivery import Delivery
from econode.folders.history import locate_history
from econode.folders.judging import Run
from econode.folders.placing import Report
from econode.folders.project import Project
from econode.folders.scope import is_within
from econode.formats.commands.manifest import list_parents
from econode.formats.commands.messages import OFFSET_PAST_LOG_END, Outcome
from econode.formats.commands.revisions import SellerAbilities
from econode.formats.commands.steps import INPUT_BYTES_MAX
from econode.formats.commands.streams import Open
from econode.machine.cache_folder import find_cache
from econode.problem import Problem
from econode.project.filtering import RESULTS_FOLDER
from econode.schemas.jobs import JobShown

if TYPE_CHECKING:
    from econode.exec.sweeps.notes import NotedInput
    from econode.folders.workspace_files import WorkspaceFiles


@contextmanager
def explain_delivery_errors(job: str) -> Iterator[None]:
    remedy = f"none of your files is lost; correct that, and run: econode job fetch {job}"
    try:
        yield
    except OSError as error:
        detail = f"the command's files cannot all be delivered: {error.strerror or error}"
        where = os.fsdecode(error.filename or "")
        raise Problem("undelivered", detail, where=where, remedy=remedy) from None
    except Problem as problem:
        is_sellers = problem.type == "seller-failed"  # the user has nothing to correct
        retry = f"none of your files is lost; to ask once more, run: econode job fetch {job}"
        problem.remedy = problem.remedy or (retry if is_sellers else remedy)
        raise


def _find_command(link: Link, job: JobShown) -> RemoteCommand:
    """The job's command, once its seller has responded."""
    if job.command is None:
        detail = f"job {shorten(job.id)} has no log or files at a partner; "
        detail += "a checked `exec` and an attended `--each` keep none"
        remedy = "see `econode job list`"
        if job.kind == "exec":
            remedy = f"its output went to its terminal; `econode job show {shorten(job.id)}` tells"
            remedy += " how it went, and --detach keeps logs"
        raise Problem("not-found", detail, remedy=remedy)
    link.job = job.id
    while True:
        assert job.command is not None
        seller = link.make_seller(job.command.seller)
        run = bytes.fromhex(job.command.run)
        try:
            command = RemoteCommand(seller.with_timeout(CONNECT_TIMEOUT_SECONDS), run)
            outcome = command.poll(OFFSET_PAST_LOG_END).outcome
            is_there = outcome is None or not outcome.is_withdrawal
        except CommandForgotten:
            if not job.moving:  # else the new seller has yet to get the order
                raise
            is_there = False
        if is_there or job.state != "running":
            return RemoteCommand(seller, run)
        link.display.print_status_once("it is moving to another partner")
        job = await_end(link, job, timeout_s=0.1)


def _follow(link: Link, job: JobShown, waits: bool) -> Outcome | None:
    """Show a command's output. It may move to another seller before it has any."""
    display = link.display
    while True:
        outcome = _find_command(link, job).follow(display.write, display.print_status, waits=waits)
        if outcome is None or not outcome.is_withdrawal or job.state != "running":
            return outcome
        job = link.call_patiently(SHOW, prefix=job.id)


def find_running(link: Link, job: JobShown) -> RemoteCommand:
    """The job's command, if it can have a shell or a port. A waiting one will have."""
    if job.command is None or job.state != "running":
        cause = "is no single command" if job.command is None else "has ended"
        raise Problem(
            "not-found", f"job {shorten(job.id)} {cause}", remedy="see `econode job list`"
        )
    command = _find_command(link, job)
    progress = command.poll(OFFSET_PAST_LOG_END)
    if not SellerAbilities.from_revision(progress.revision).has_streams:
        raise command.seller.make_problem("its release is too old for shells and ports")
    if progress.is_waiting:
        link.display.print_status(f"{command.seller.name}: {progress.phase}")
    return command


def _takes_steps(command: RemoteCommand) -> bool:
    return SellerAbilities.from_revision(command.revision).takes_steps


def open_workspace_files(link: Link, job: JobShown, cleanup: ExitStack) -> "WorkspaceFiles | None":
    """None unless the job is a workspace that this user has begun in a project."""
    from econode.folders.workspace_files import WorkspaceFiles, is_workspace

    if (project := _find_project(link, job)) is None:
        return None
    cleanup.callback(project.close)
    short_id = shorten(job.id)
    return WorkspaceFiles(project, short_id) if is_workspace(project, short_id) else None


def run_inside(link: Link, prefix: str, argv: Sequence[str], variables: Mapping[str, str]) -> int:
    """Run a step on this process's own streams, and return its exit code."""
    job = link.call(SHOW, prefix=prefix)
    if not _takes_steps(command := find_running(link, job)):
        raise command.seller.make_problem("its release is too old for steps; its owner can upgrade")
    return _run_step(link, job, command, argv, variables)


def _run_step(
    link: Link,
    job: JobShown,
    command: RemoteCommand,
    argv: Sequence[str],
    variables: Mapping[str, str],
) -> int:
    from econode.exec.workspaces.step import Step, StepOptions, run_attended

    has_input = not os.path.samestat(os.fstat(0), os.stat(os.devnull))
    read_input = partial(os.read, 0, INPUT_BYTES_MAX) if has_input else None
    options = StepOptions(argv, variables, read_input, is_merged=os.path.sameopenfile(1, 2))
    with ExitStack() as cleanup:
        step = Step(command, open_workspace_files(link, job, cleanup), link.display)
        return run_attended(step, options, link.display, job.id)


def open_shell(link: Link, prefix: str, argv: Sequence[str]) -> int:
    from econode.exec.run.terminal import TerminalSession, read_size

    job = link.call(SHOW, prefix=prefix)
    command = find_running(link, job)
    if argv and read_size() is None and _takes_steps(command):
        return _run_step(link, job, command, argv, {})
    words = tuple(map(os.fsencode, argv))
    request = Open(command.run, make_stream_number(), argv=words, size=read_size())
    try:
        exit_code = TerminalSession(RemoteStream(command.seller, request), link.display).run()
    finally:
        link.display.reset_terminal()
    return OWN_FAILURE_EXIT_CODE if exit_code is None else exit_code


def show_log(
    link: Link,
    prefix: str,
    waits: bool,
    ports: Sequence[PortPair],
    inputs: Sequence[str] = (),
    only_failed: bool = False,
) -> int:
    display = link.display
    with ExitStack() as cleanup:
        job = link.call(SHOW, prefix=prefix)
        link.job = job.id
        try:
            if ports:
                command = find_running(link, job)
                Forwarder(ports, cleanup).start(command.seller, command.run)
            if _is_sweep(job):
                from econode.exec.sweeps.logs import Choice, SweepLogs

                logs = SweepLogs(link, *_read_inputs(link, job), Choice(inputs, only_failed))
                return logs.show(job, waits)
            if job.command and (inputs or only_failed):
                detail = f"job {shorten(job.id)} is a single command, and has no inputs to choose"
                raise Problem("invalid-request", detail, remedy="leave out --input and --failed")
            outcome = _follow(link, job, waits)
        finally:
            display.reset_terminal()
    if outcome is None:
        return 0
    if line := outcome.describe_ended_programs():
        display.print_status(line)
    if outcome.exit_code:
        _advise_system(link, job)
    if outcome.exit_code is None:
        display.print_status(f"the command did not finish: {outcome.failure}")
        return 1 if waits else 0
    return outcome.exit_code if waits else 0


def _advise_system(link: Link, job: JobShown) -> None:
    """Name `--system` if a job that has failed was detached in its seller's system."""
    if job.detached and (project := _find_project(link, job)):
        with closing(project):
            if line := explain_detached_failure(project.history, shorten(job.id)):
                link.display.print_status_once(line)


def _read_inputs(link: Link, job: JobShown) -> "tuple[list[NotedInput], dict[int, str]]":
    from econode.exec.sweeps.notes import load_failures, load_notes

    if (project := _find_project(link, job)) is None:
        return [], {}
    short_id = shorten(job.id)
    with closing(project):
        inputs = load_notes(project.history, short_id).inputs
        return inputs, load_failures(project.history, short_id)


def attach(link: Link, prefix: str) -> int:
    """Show a command's whole output, and deliver its files at its end. Returns its exit code."""
    job = link.call(SHOW, prefix=prefix)
    _find_command(link, job)
    link.display.announce_attended(job.id)
    outcome = _follow(link, job, waits=True)
    assert outcome is not None
    has_lost_files = fetch(link, job.id, accepts=False, paths=())
    if outcome.exit_code is None:
        return OWN_FAILURE_EXIT_CODE
    return outcome.exit_code or (OWN_FAILURE_EXIT_CODE if has_lost_files else 0)


def fetch(link: Link, prefix: str, accepts: bool, paths: Sequence[str]) -> int:
    job = link.call(SHOW, prefix=prefix)
    with closing(_open_project(link, job)) as project:
        return _fetch_into(project, link, job, accepts, paths)


def fetch_all(link: Link) -> int:
    """Fetch the results of all own detached jobs, the oldest first."""
    display = link.display
    page = link.call(LIST)
    jobs = list(page.jobs)
    while page.next is not None:
        page = link.call(LIST, cursor=page.next)
        jobs += page.jobs
    # A node that has just started does not know yet which of its jobs have ended.
    jobs = [job for job in jobs if job.unfetched or (job.detached and job.state == "running")]
    if foreign := [shorten(job.id) for job in jobs if job.foreign]:
        display.print_status(f"left to the tokens that began them: {join_few(foreign)}")
    jobs = [job for job in jobs if not job.foreign]
    if not (jobs or foreign):
        display.print_status("no job has unfetched results")
    exit_codes = set()
    for job in reversed(jobs):
        job = link.call(SHOW, prefix=job.id)
        if job.run_state == "released" and not job.unfetched:  # a follower's fetch has brought it
            continue
        display.print_status(f"job {shorten(job.id)}: {job.name}")
        link.turn_to(job.id)
        display.summary.exit_code = None
        try:
            exit_codes.add(_fetch_finished(link, job))
        except (Problem, OSError) as error:
            problem = error if isinstance(error, Problem) else Problem("system", str(error))
            _print_problem(display, problem)
            exit_codes.add(display.summary.exit_code or OWN_FAILURE_EXIT_CODE)
    return min(exit_codes - {0}, key=lambda code: (code == OWN_FAILURE_EXIT_CODE, code), default=0)


def _print_problem(display: Display, problem: Problem) -> None:
    reason = "; ".join(filter(None, (problem.detail, problem.remedy)))
    display.print_status(f"not fetched: {reason}")


def _fetch_finished(link: Link, job: JobShown) -> int:
    if job.command and _find_command(link, job).poll(OFFSET_PAST_LOG_END).outcome is None:
        link.display.print_status("still running")
        return 0
    with closing(_open_known_project(link, job)) as project:
        return _fetch_into(project, link, job, accepts=False, paths=())


def _is_sweep(job: JobShown) -> bool:
    return job.detached and job.command is None


def _fetch_into(
    project: Project, link: Link, job: JobShown, accepts: bool, paths: Sequence[str]
) -> int:
    """Fetch a job, after the jobs whose files it has started from."""
    from econode.exec.chains.chain import continue_followers  # `exec` never needs it
    from econode.folders.inheriting import list_predecessors

    earlier = [
        link.call(SHOW, prefix=each)
        for each in list_predecessors(project.history, shorten(job.id))
        if not load_baseline(project.history, each).is_delivered
    ]
    for each in (*earlier, job):
        is_last = each is job
        if earlier:
            link.display.print_status(f"job {shorten(each.id)}: {each.name}")
            link.turn_to(each.id)
            link.display.summary.failed_inputs.clear()
        exit_code = _fetch_one(project, link, each, accepts and is_last, paths if is_last else ())
        with explain_delivery_errors(shorten(each.id)):
            continue_followers(link, project, shorten(each.id))
        if exit_code:
            break
    return exit_code


def _fetch_one(
    project: Project, link: Link, job: JobShown, accepts: bool, paths: Sequence[str]
) -> int:
    from econode.exec.sweeps.results import SweepFetch

    link.job = job.id
    link.connect()  # the node refuses a token's link to another's job
    short_id = shorten(job.id)
    link.display.summary.running = job.state == "running"
    link.display.summary.exit_code = job.command.exit_code if job.command else None
    acceptance = Acceptance(project, short_id)
    report = Report()
    problems: list[Problem] = []
    state = "accepted" if accepts else "delivered before"
    with explain_delivery_errors(short_id):
        has_held = bool(acceptance.list_held())
        if job.command or job.detached:
            is_delivered = load_baseline(project.history, short_id).is_delivered
            downloads = not (accepts and is_delivered and has_held)
        else:
            downloads = not (accepts or has_held)
        if downloads and _is_sweep(job):
            sweep = SweepFetch(link, job, project)
            state = sweep.run()
            report = sweep.report
            problems = sweep.problems
        elif downloads:
            report, state = _download_changes(link, job, project)
        if paths:
            versions = _find_versions(project, acceptance, paths)
            for run in versions.values():
                report.add(acceptance.accept_version(run))
            others = [text for text in paths if text not in versions]
            chosen = _find_held_paths(project, acceptance, others, report)
            report.add(acceptance.accept_paths(chosen))
        elif accepts:
            report.add(acceptance.accept_all())
        report.held = acceptance.list_held()
        reporter = _summarize(link.display, project, short_id, state, report)
        reporter.finish(report, may_ask=not accepts, repeats=not accepts)
    if not accepts and (job.command.exit_code if job.command else job.failed):
        _advise_system(link, job)
    for problem in problems:
        link.display.note_problem(problem)
        _print_problem(link.display, problem)
    if problems or has_failed(report):
        return link.display.summary.exit_code or OWN_FAILURE_EXIT_CODE
    return 0


def undo(link: Link, prefix: str) -> int:
    display = link.display
    job = link.call(SHOW, prefix=prefix)
    link.job = job.id
    link.connect()  # the node refuses a token's link to another's job
    project = _open_project(link, job)
    short_id = shorten(job.id)
    with closing(project):
        try:
            report = undoing.undo(project, short_id)
        except OSError as error:
            raise Problem("system", str(error), remedy="correct that, and undo again") from None
        names = PathNames(os.fsencode(project.folder), _find_viewpoint(project))
        if report == Report():
            detail = f"job {short_id} has no delivery left to undo in {project.folder}"
            raise Problem("not-found", detail, remedy="see `econode job list`")
        state = "not wholly undone" if report.refused else "undone"
        _summarize(display, project, short_id, state, report)
    for heading, reasons in (("note", report.remarks), ("not undone", report.refused)):
        if reasons:
            display.print_status(f"{heading}: {names.summarize_reasons(reasons)}")
    display.print_status(f"all other versions stay in {find_cache() / 'replaced'} for a week")
    return 1 if report.refused else 0


def _summarize(
    display: Display, project: Project, job: str, state: str, report: Report
) -> Reporter:
    viewpoint = _find_viewpoint(project)
    reporter = Reporter(display, project, job, viewpoint)
    where = "" if viewpoint == os.getcwdb() else f" in {project.folder}"
    display.print_status(f"{state}; {reporter.describe_changes(report)}{where}")
    return reporter


def _find_viewpoint(project: Project) -> bytes:
    """The folder to which typed and printed paths are relative."""
    root = os.fsencode(project.folder)
    return os.getcwdb() if is_within(os.getcwdb(), root) else root


def _find_versions(
    project: Project, acceptance: Acceptance, texts: Sequence[str]
) -> dict[str, str]:
    """The typed paths that name the folder of an unconfirmed run, each with that run."""
    runs = {held.run for held in acceptance.list_held() if held.is_unconfirmed}
    by_folder = {os.path.join(project.folder, RESULTS_FOLDER, run): run for run in runs}
    viewpoint = os.fsdecode(_find_viewpoint(project))
    folders = {text: os.path.normpath(os.path.join(viewpoint, text)) for text in texts}
    return {text: by_folder[folder] for text, folder in folders.items() if folder in by_folder}


def _find_held_paths(
    project: Project, acceptance: Acceptance, texts: Sequence[str], report: Report
) -> set[bytes]:
    """The project's paths for the typed ones, which may also name the files where they wait."""
    records = acceptance.list_held()
    by_location = {held.location: held.entry.path for held in records}
    known = {b"", *(held.entry.path for held in records), *(x.path for x in report.applied)}
    known.update(*map(list_parents, list(known)), (held.set_root for held in records))
    paths = set()
    for text in texts:
        location = os.path.normpath(os.path.join(_find_viewpoint(project), os.fsencode(text)))
        path = (location + b"/").removeprefix(project.prefix).removesuffix(b"/")
        path = by_location.get(path, path)
        if path in known and text and location != b"/":
            paths.add(path)
        else:
            report.refused[location] = "this job holds nothing there"
    return paths


def find_root(link: Link, prefix: str) -> str:
    """The folder in which this user began a job. Raises Problem."""
    with closing(_open_known_project(link, link.call(SHOW, prefix=prefix))) as project:
        return project.folder


def _open_known_project(link: Link, job: JobShown) -> Project:
    if (project := _find_project(link, job)) is None:
        detail = "the job's folder is gone, or this user has no record of it"
        remedy = f"in the right folder, run: econode job fetch {shorten(job.id)}"
        raise Problem("not-found", detail, remedy=remedy)
    return project


def _open_project(link: Link, job: JobShown) -> Project:
    return _find_project(link, job) or Project(os.getcwd(), token=get_token(job))


def _find_project(link: Link, job: JobShown) -> Project | None:
    """The project in which this user began the job.

    Any token that may trade can name a job's folder, so the user's own record must confirm it.
    """
    named = [job.command.folder] if job.command else []
    if _is_sweep(job):
        with suppress(Problem):  # a restored home lacks the record, which an undo does not need
            named = [os.fsdecode(link.call(SWEEP, prefix=job.id).folder)]
    for folder in (*named, *map(str, (Path.cwd(), *Path.cwd().parents))):
        if os.path.isdir(folder) and locate_history(folder).exists():
            project = Project(folder, token=get_token(job))
            if project.history.get(f"job {shorten(job.id)}", b"base") is not None:
                return project
            project.close()
    return None


def _download_changes(link: Link, job: JobShown, project: Project) -> tuple[Report, str]:
    from econode.folders.inheriting import load_start, note_left

    short_id = shorten(job.id)
    try:
        command = _find_command(link, job)
    except CommandForgotten:
        note_abandoned(project.history, short_id)
        raise
    outcome = command.poll(OFFSET_PAST_LOG_END).outcome
    seller = command.seller
    run = Run(short_id, seller.peer, seller.is_trusted(), load_start(project, short_id)[0])
    report = command.fetch(outcome, Delivery(project, run), link.display)
    job = link.call(SHOW, prefix=job.id)
    if outcome is not None and outcome.exit_code is None:  # the node adds why it was stopped
        job = await_end(link, job, timeout_s=BILLING_TIMEOUT_SECONDS)
    cost = describe_cost(job)
    summary = link.display.summary  # the node may learn of the end only later
    summary.running = outcome is None
    summary.exit_code = outcome.exit_code if outcome else None
    if outcome is None:
        return report, f"still running, {cost} so far"
    if outcome.exit_code == 0:
        note_left(project.history, short_id, command.changes)
    note_delivered(project.history, short_id)
    if outcome.exit_code is not None:
        return report, f"exit code {outcome.exit_code}, {cost}"
    reason = job.reason or outcome.failure
    link.display.note_problem(Problem("stopped", reason))
    return report, f"{reason}, {cost}"
