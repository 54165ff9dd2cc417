"""Implements `fetch` and `undo` of `econode job`."""

import os
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from typing import NamedTuple

from econode.client.address import read_token_variable
from econode.exec.deliver.earlier_command import (
    advise_system,
    find_command,
    find_project,
    is_sweep,
    open_known_project,
)
from econode.exec.deliver.job_end import await_end
from econode.exec.deliver.reporter import JobReporter, explain_delivery_errors, has_failed
from econode.exec.display import OWN_FAILURE_EXIT_CODE, Display, describe_cost, shorten
from econode.exec.folders.baseline import NO_RUNS, load_baseline, note_abandoned, note_delivered
from econode.exec.folders.project import Project
from econode.exec.folders.receiving import undoing
from econode.exec.folders.receiving.accepting import Acceptance
from econode.exec.folders.receiving.delivery import Delivery
from econode.exec.folders.receiving.judging import DeliveredRun
from econode.exec.folders.receiving.placing import DeliveryReport
from econode.exec.folders.scope import is_within
from econode.exec.formats.manifest import list_parents
from econode.exec.formats.messages import OFFSET_PAST_LOG_END
from econode.exec.link import NodeLink, get_token
from econode.exec.path_names import PathNames, join_few
from econode.exec.routes import LIST, SHOW
from econode.exec.run.remote_command import (
    BILLING_TIMEOUT_SECONDS,
    CommandForgotten,
)
from econode.machine.cache_folder import find_cache
from econode.problem import Problem
from econode.project.filtering import RESULTS_FOLDER
from econode.schemas.jobs import JobShown
from econode.text.wording import Text, join


class _Fetched(NamedTuple):
    """One job's delivery. It `is_partial` if some files did not come, and `was_stopped` if some
    are those of a command that Econode or its seller has ended."""

    job: str
    reporter: JobReporter
    report: DeliveryReport
    is_partial: bool
    was_stopped: bool


def fetch(link: NodeLink, prefix: str, accepts: bool, paths: Sequence[str]) -> int:
    job = link.call(SHOW, prefix=prefix)
    with closing(_open_project(link, job)) as project:
        return _conclude(project, link, _fetch_into(project, link, job, accepts, paths))


def fetch_whole(link: NodeLink, prefix: str) -> bool:
    """Fetch a job for one that continues it. Returns whether all its files are here, or held."""
    job = link.call(SHOW, prefix=prefix)
    with closing(_open_project(link, job)) as project:
        return not _fetch_into(project, link, job, accepts=False, paths=())[-1].is_partial


def leave(link: NodeLink, prefix: str, texts: Sequence[str]) -> int:
    """Record that the user needs no results at these paths, now or later."""
    from econode.exec.folders.receiving.outdated import leave_there

    job = link.call(SHOW, prefix=prefix)
    link.turn_to(job.id)
    link.connect()  # the node refuses a token's link to another's job
    with closing(open_known_project(link, job)) as project:
        viewpoint = _find_viewpoint(project)
        locations = (os.path.normpath(os.path.join(viewpoint, os.fsencode(x))) for x in texts)
        paths = [(x + b"/").removeprefix(project.prefix).removesuffix(b"/") for x in locations]
        leave_there(project, paths, is_owner=not read_token_variable())
        names = PathNames(os.fsencode(project.folder), viewpoint).list_each(paths)
    link.display.print_status(
        f"results in {names} may stay held, and no longer change an exit code;"
        " `econode exec --forget` takes that back"
    )
    return 0


def _conclude(project: Project, link: NodeLink, fetched: Sequence[_Fetched]) -> int:
    """The exit code of a fetch. A job that has failed by itself still gives 0."""
    failure = link.display.summary.exit_code or OWN_FAILURE_EXIT_CODE
    if any(each.is_partial for each in fetched):
        return failure
    if any(each.was_stopped for each in fetched):
        return OWN_FAILURE_EXIT_CODE
    for each in reversed(fetched):
        # A follower may have replaced what the jobs before it had left held.
        report = replace(each.report, held=Acceptance(project, each.job).list_held())
        if each.reporter.conclude(0, report):
            return failure
    return 0


def fetch_all(link: NodeLink) -> int:
    """Fetch the results of all own detached jobs, the oldest first."""
    display = link.display
    page = link.call(LIST)
    jobs = list(page.jobs)
    while page.next is not None:
        page = link.call(LIST, cursor=page.next)
        jobs += page.jobs
    has_cancelled = any(job.state == "cancelled" and job.run_state == "ended" for job in jobs)
    # A node that has just started does not know yet which of its jobs have ended.
    jobs = [job for job in jobs if job.unfetched or (job.detached and job.state == "running")]
    if foreign := [shorten(job.id) for job in jobs if job.foreign]:
        display.print_status(f"left to the tokens that began them: {join_few(foreign)}")
    jobs = [job for job in jobs if not job.foreign]
    if not (jobs or foreign):
        hint = "; to fetch a cancelled job, give its id" if has_cancelled else ""
        display.print_status("no detached job has unfetched results" + hint)
    exit_codes = set()
    for job in reversed(jobs):
        job = link.call(SHOW, prefix=job.id)
        if job.run_state == "released" and not job.unfetched:  # a follower's fetch has brought it
            continue
        display.print_status(f"job {shorten(job.id)}: {job.name}")
        link.turn_to(job.id)
        display.note_other_job()
        try:
            exit_codes.add(_fetch_finished(link, job))
        except (Problem, OSError) as error:
            problem = error if isinstance(error, Problem) else Problem("system", str(error))
            _print_problem(display, problem)
            exit_codes.add(display.summary.exit_code or OWN_FAILURE_EXIT_CODE)
    return min(exit_codes - {0}, key=lambda code: (code == OWN_FAILURE_EXIT_CODE, code), default=0)


def _print_problem(display: Display, problem: Problem) -> None:
    display.print_status("not fetched: " + join("; ", (problem.texts.detail, problem.texts.remedy)))


def _fetch_finished(link: NodeLink, job: JobShown) -> int:
    if job.command and find_command(link, job).poll(OFFSET_PAST_LOG_END).outcome is None:
        link.display.print_status(_describe_unended(link, job))
        return 0
    with closing(open_known_project(link, job)) as project:
        return _conclude(project, link, _fetch_into(project, link, job, accepts=False, paths=()))


def _describe_unended(link: NodeLink, job: JobShown) -> str:
    return f"it has not begun: {link.name_peers_in(job.waits)}" if job.chain else "still running"


def _fetch_into(
    project: Project, link: NodeLink, job: JobShown, accepts: bool, paths: Sequence[str]
) -> list[_Fetched]:
    """Fetch a job, after the jobs whose files it has started from."""
    from econode.exec.chains.chain import continue_followers  # `exec` never needs it
    from econode.exec.folders.inheriting import list_predecessors

    earlier = [
        link.call(SHOW, prefix=each)
        for each in list_predecessors(project.history, shorten(job.id))
        if not load_baseline(project.history, each).is_delivered
    ]
    fetched = []
    for each in (*earlier, job):
        is_last = each is job
        if earlier:
            link.display.print_status(f"job {shorten(each.id)}: {each.name}")
            link.turn_to(each.id)
            link.display.note_other_job()
        chosen = paths if is_last else ()
        fetched.append(_fetch_one(project, link, each, accepts and is_last, chosen))
        with explain_delivery_errors(shorten(each.id)):
            continue_followers(link, project, shorten(each.id))
        if fetched[-1].is_partial:
            break
    return fetched


def _fetch_one(
    project: Project, link: NodeLink, job: JobShown, accepts: bool, paths: Sequence[str]
) -> _Fetched:
    from econode.exec.sweeps.results import SweepFetch

    link.turn_to(job.id)
    link.connect()  # the node refuses a token's link to another's job
    short_id = shorten(job.id)
    link.display.note_state(job.command.exit_code if job.command else None, job.state == "running")
    acceptance = Acceptance(project, short_id)
    report = DeliveryReport()
    problems: list[Problem] = []
    was_stopped = False
    state: Text = "accepted" if accepts else "delivered before"
    with explain_delivery_errors(short_id):
        has_held = bool(acceptance.list_held())
        if job.command or job.detached:
            is_delivered = load_baseline(project.history, short_id).is_delivered
            downloads = not (accepts and is_delivered and has_held)
        elif load_baseline(project.history, short_id) == NO_RUNS:
            link.display.note_state(0)
            downloads, state = False, "all inputs had succeeded before"
        else:
            downloads = not (accepts or has_held)
        if downloads and is_sweep(job):
            sweep = SweepFetch(link, job, project)
            state = sweep.run()
            report = sweep.report
            problems = sweep.problems
            was_stopped = sweep.has_stopped_inputs()
        elif downloads:
            report, state, was_stopped = _download_changes(link, job, project)
        if paths:
            versions = _find_versions(project, acceptance, paths)
            for run in versions.values():
                report.add(acceptance.accept_version(run))
            others = [text for text in paths if text not in versions]
            chosen = _find_held_paths(project, acceptance, others, report)
            report.add(acceptance.accept_paths(chosen))
        elif accepts:
            report.add(acceptance.accept_all())
        report = replace(report, held=acceptance.list_held())
        reporter = _summarize(link.display, project, short_id, state, report)
        report = reporter.finish(report, may_ask=not accepts, repeats=not accepts)
    if not accepts and (job.command.exit_code if job.command else job.failed):
        advise_system(link, job)
    for problem in problems:
        link.display.note_problem(problem)
        _print_problem(link.display, problem)
    return _Fetched(short_id, reporter, report, bool(problems) or has_failed(report), was_stopped)


def undo(link: NodeLink, prefix: str) -> int:
    display = link.display
    job = link.call(SHOW, prefix=prefix)
    link.turn_to(job.id)
    link.connect()  # the node refuses a token's link to another's job
    project = _open_project(link, job)
    short_id = shorten(job.id)
    with closing(project):
        try:
            report = undoing.undo(project, short_id)
        except OSError as error:
            raise Problem("system", str(error), remedy="correct that, and undo again") from None
        names = PathNames(os.fsencode(project.folder), _find_viewpoint(project))
        if report == DeliveryReport():
            detail = f"job {short_id} has no delivery left to undo in {project.folder}"
            raise Problem("not-found", detail, remedy="see `econode job list`")
        state = "not wholly undone" if report.refused else "undone"
        _summarize(display, project, short_id, state, report)
    for heading, reasons in (("note", report.remarks), ("not undone", report.refused)):
        if reasons:
            display.print_status(f"{heading}: " + names.summarize_reasons(reasons))
    display.print_status(f"all other versions stay in {find_cache() / 'replaced'} for a week")
    return 1 if report.refused else 0


def _summarize(
    display: Display, project: Project, job: str, state: Text, report: DeliveryReport
) -> JobReporter:
    viewpoint = _find_viewpoint(project)
    reporter = JobReporter(display, project, job, viewpoint)
    where = "" if viewpoint == os.getcwdb() else f" in {project.folder}"
    display.print_status(state + f"; {reporter.describe_changes(report)}{where}")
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
    project: Project, acceptance: Acceptance, texts: Sequence[str], report: DeliveryReport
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


def _open_project(link: NodeLink, job: JobShown) -> Project:
    return find_project(link, job) or Project(os.getcwd(), token=get_token(job))


def _download_changes(
    link: NodeLink, job: JobShown, project: Project
) -> tuple[DeliveryReport, str, bool]:
    """The delivery's report, the job's state in words, and whether the command was stopped."""
    from econode.exec.folders.inheriting import load_start, note_left

    short_id = shorten(job.id)
    try:
        command = find_command(link, job)
    except CommandForgotten:
        note_abandoned(project.history, short_id)
        raise
    outcome = command.poll(OFFSET_PAST_LOG_END).outcome
    seller = command.seller
    run = DeliveredRun(short_id, seller.peer, seller.is_trusted(), load_start(project, short_id)[0])
    report = command.fetch(outcome, Delivery(project, run), link.display)
    job = link.call(SHOW, prefix=job.id)
    if outcome is not None and outcome.exit_code is None:  # the node adds why it was stopped
        job = await_end(link, job, timeout_s=BILLING_TIMEOUT_SECONDS)
    cost = describe_cost(job)
    # The node may learn of the end only later.
    link.display.note_state(outcome.exit_code if outcome else None, is_running=outcome is None)
    if outcome is None:
        return report, f"{_describe_unended(link, job)}, {cost} so far", False
    if outcome.exit_code == 0:
        note_left(project.history, short_id, command.changes)
    note_delivered(project.history, short_id)
    if outcome.exit_code is not None:
        return report, f"exit code {outcome.exit_code}, {cost}", False
    reason = job.reason or outcome.failure
    link.display.note_problem(Problem("stopped", reason))
    return report, f"{reason}, {cost}", True
