"""The command's part of `--after`: it tells the node what a job follows, and ends a chain's pause.

A pause ends by a *restart*: the follower gets a new snapshot of the project, which has the
delivered files of its predecessors. That happens after their fetch, and when one of them is
resumed.
"""

import os
import shlex
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace

import msgspec

from econode.exec import routes, transfer
from econode.exec.display import shorten
from econode.exec.folders import inheriting
from econode.exec.folders.baseline import load_baseline, load_terms
from econode.exec.folders.following import note_followed
from econode.exec.folders.inheriting import ChainNotes, load_chain, load_start
from econode.exec.folders.project import Project
from econode.exec.folders.receiving.accepting import Acceptance
from econode.exec.folders.receiving.held import HeldChange
from econode.exec.folders.scope import Extra, Scope
from econode.exec.folders.sending.consent import FolderConsent, read_sellers
from econode.exec.folders.sending.shipment import Shipment, pack
from econode.exec.folders.travelling import record_facts
from econode.exec.formats.manifest import EntryKind, ManifestEntry, describe_version
from econode.exec.formats.queue_messages import EDITED_MAX, PREDECESSORS_MAX
from econode.exec.inputs.inherited import add_base
from econode.exec.link import NodeLink, SellerFailed
from econode.exec.run.remote_command import CONNECT_TIMEOUT_SECONDS
from econode.exec.sweeps.notes import load_notes
from econode.problem import Problem
from econode.project.policy import HoldReason
from econode.schemas.jobs import JobShown
from econode.schemas.starts import ChainPlan, InputSource, StartPlan
from econode.text.wording import flag


class JobChain:
    """The jobs that a new job will follow. Methods raise Problem or OSError.

    It has no `predecessors` if all their files are at home already.
    """

    def __init__(self, link: NodeLink, project: Project, named: Sequence[str]) -> None:
        self._link = link
        self._project = project
        history = project.history
        jobs: list[str] = []
        self._absorbed: list[str] = []
        for job in named:
            while successor := inheriting.find_successor(history, job):
                self._absorbed.append(job)
                job = successor
            earlier = load_chain(history, job)
            jobs += [*(earlier.predecessors if earlier else ()), job]
            self._absorbed += earlier.absorbed if earlier else ()
        self.predecessors = [x for x in dict.fromkeys(jobs) if not self._is_at_home(x)]
        if len(self.predecessors) > PREDECESSORS_MAX:
            detail = f"expected at most {PREDECESSORS_MAX:,} unfetched jobs in a chain"
            raise Problem(
                "invalid-request", detail, where=flag("--after"), remedy="fetch the first ones"
            )
        for each in self.predecessors:
            _check_followable(link.call(routes.SHOW, prefix=each))

    def _is_at_home(self, job: str) -> bool:
        if not _is_absorbable(self._link, self._project, job):
            return False
        is_detached = self._link.call(routes.SHOW, prefix=job).detached
        return not (is_detached and _list_held(self._project, job))

    def find_seller(self) -> str:
        """The one seller of all predecessors; empty if they have several."""
        sellers = {peer for job in self.predecessors for peer in _list_sellers(self._link, job)}
        return sellers.pop() if len(sellers) == 1 else ""

    def has_unfetched(self) -> bool:
        """Whether the files of a predecessor are unknown here, and not merely held."""
        return not all(_is_absorbable(self._link, self._project, x) for x in self.predecessors)

    def plan(
        self,
        shipment: Shipment,
        typed: list[Extra],
        source: InputSource | None = None,
        has_same_inputs: bool = False,
    ) -> "PlannedChain":
        """Record the chain, and make its plan. Call this before the job is bought.

        With `has_same_inputs`, a sweep's sellers may start it alone if its `source` is untouched.
        """
        if shipment.project.folder != self._project.folder:
            detail = f"that job has the root {self._project.folder}, and this one another"
            remedy = "give it by " + flag("--root")
            raise Problem("invalid-request", detail, where=flag("--after"), remedy=remedy)
        notes = ChainNotes(shipment.scope, self.predecessors, self._absorbed, typed, source)
        notes.save(self._project.history, shorten(self._link.job))
        plan = _make_plan(self._link, shipment, notes)
        plan = msgspec.structs.replace(plan, expects_same_inputs=has_same_inputs)
        return PlannedChain(self._link, _list_last(self._project, self.predecessors), plan)


@dataclass(frozen=True)
class PlannedChain:
    link: NodeLink
    last_predecessors: Sequence[str]
    plan: ChainPlan

    def announce(self) -> bool:
        """Give the node the plan of the bought job. Returns whether this machine may be off."""
        link, plan = self.link, self.plan
        needs_node = link.call(routes.PLAN_START, StartPlan(plan), prefix=link.job).needs_node
        *others, last = self.last_predecessors
        line = f"it starts when job {last} has succeeded, from the files it leaves"
        if others:
            line = f"it starts when jobs {', '.join(others)} and {last} have succeeded"
            line += ", from the files they leave"
        if plan.source is not None:
            each = os.fsdecode(plan.source.each)
            line += f"; its inputs are those that {each} then has, so your node must be on then"
            line += "" if needs_node else ", but only if that file is written again"
        elif needs_node:
            way = "your node joins them" if plan.unordered else "your node hands them on"
            line += f"; {way}, so it must be on then"
        link.display.print_status(line)
        if (job := link.call(routes.SHOW, prefix=link.job)).chain == "paused":
            link.display.print_status(f"it is paused: {job.waits}")
        return not needs_node and plan.source is None


def _check_followable(job: JobShown) -> None:
    short_id = shorten(job.id)
    if not job.detached:
        detail = f"job {short_id} is not detached, and has not succeeded"
        raise Problem("invalid-request", detail, where=flag("--after"), remedy="wait for its end")
    if job.command and job.state in ("failed", "cancelled"):
        detail = f"job {short_id} has not succeeded: {job.reason or 'it was cancelled'}"
        raise Problem("invalid-request", detail, where=flag("--after"), remedy="run it again first")


def _is_absorbable(link: NodeLink, project: Project, job: str) -> bool:
    """Whether a job has succeeded, and all its files are delivered or held."""
    shown = link.call(routes.SHOW, prefix=job)
    is_delivered = not shown.detached or load_baseline(project.history, job).is_delivered
    return shown.state == "done" and is_delivered


def _list_held(project: Project, job: str) -> list[HeldChange]:
    """The held results of a job that its followers need."""
    return [held for held in Acceptance(project, job).list_held() if not held.is_undone]


def _list_sellers(link: NodeLink, job: str) -> list[str]:
    if command := link.call(routes.SHOW, prefix=job).command:
        return [command.seller]
    return [part.seller for part in link.call(routes.SWEEP, prefix=job).parts]


def _make_plan(link: NodeLink, shipment: Shipment, notes: ChainNotes) -> ChainPlan:
    project = shipment.project
    edited = _list_edited(shipment, notes.predecessors)
    if len(edited) > EDITED_MAX:
        detail = (
            f"{len(edited):,} paths have changed here since job {notes.predecessors[0]} was sent"
        )
        remedy = f"at most {EDITED_MAX:,} may; wait for that job, and fetch it first"
        raise Problem("invalid-request", detail, where=flag("--after"), remedy=remedy)
    return ChainPlan(
        tuple(link.call(routes.SHOW, prefix=job).id for job in notes.predecessors),
        tuple(edited.items()),
        msgspec.msgpack.encode(record_facts(shipment, read_sellers(project.history))),
        obstacle=_find_obstacle(shipment, notes.absorbed),
        unordered=tuple(_list_unordered(project, notes.predecessors)),
        source=notes.source and add_base(notes.source, shipment),
    )


def _list_ancestors(project: Project, job: str) -> set[str]:
    notes = load_chain(project.history, job)
    ancestors = {*notes.predecessors, *notes.absorbed} if notes else set()
    for each in list(ancestors):  # the job may not have been told of a resume yet
        while each := inheriting.find_successor(project.history, each):
            ancestors.add(each)
    return ancestors


def _list_last(project: Project, jobs: Sequence[str]) -> list[str]:
    """The jobs that none of the others follows."""
    followed = set[str]().union(*(_list_ancestors(project, job) for job in jobs))
    return [job for job in jobs if job not in followed]


def _list_unordered(project: Project, jobs: Sequence[str]) -> Iterator[tuple[int, int]]:
    for later, job in enumerate(jobs):
        ancestors = _list_ancestors(project, job)
        yield from ((index, later) for index in range(later) if jobs[index] not in ancestors)


def _find_obstacle(shipment: Shipment, absorbed: Collection[str]) -> str:
    """Name a held file of these jobs that the follower would lack; empty if there is none."""
    project = shipment.project
    for job in absorbed:
        is_resumed = inheriting.find_successor(project.history, job)
        for held in _list_held(project, job):
            is_clash = held.reason is HoldReason.CHANGED
            # A clash fails its input, so the job that resumes it brings a newer version.
            if held.entry.path in shipment.baseline.overlay or (is_clash and is_resumed):
                continue
            name = held.entry.path.decode(errors="replace")[-200:]
            accept = f"--accept {shlex.quote(name)}" if is_clash else "--accept"
            return (
                f"{name} of job {job} is held; it goes on after `econode job fetch {job} {accept}`,"
                " or after a fetch once you have deleted the held files"
            )
    return ""


def _list_edited(shipment: Shipment, predecessors: Collection[str]) -> dict[bytes, bytes]:
    """The present version of each path that differs from what a predecessor has found or left."""
    project = shipment.project
    edited = {}
    for job in predecessors:
        start, _ = load_start(project, job)
        left = inheriting.read_left(project.history, job)
        paths = start.sent.keys() | shipment.scan.entries.keys()
        if start.is_delivered:  # its start is forgotten, but the files that have arrived are known
            paths = left.keys() - {x.entry.path for x in Acceptance(project, job).list_held()}
        for path in paths:
            absent = ManifestEntry(path, EntryKind.DELETED)
            version = describe_version(shipment.scan.entries.get(path, absent))
            known = [] if start.is_delivered else [start.sent.get(path, absent)]
            known += [left[path]] if path in left else []
            is_sent = not shipment.baseline.terms.is_withheld(path)
            if is_sent and version not in map(describe_version, known):
                edited[path] = version
    return edited


# --- ending a pause -------------------------------------------------------------------------------


def continue_followers(link: NodeLink, project: Project, job: str) -> None:
    """After a fetch, restart the paused followers of a job. Raises Problem or OSError."""
    for follower, notes in _list_unbegun(link, project, job):
        is_paused = follower.chain == "paused"
        absorbable = [x for x in notes.predecessors if _is_absorbable(link, project, x)]
        # A follower's follower is paused by nothing yet, but would meet the same held files.
        awaits_other = absorbable != notes.predecessors
        is_concerned = job in (*absorbable, *notes.absorbed)
        if is_concerned and (is_paused or (awaits_other and _has_paused(link, notes))):
            _restart(link, project, follower, notes)


def _has_paused(link: NodeLink, notes: ChainNotes) -> bool:
    return any(link.call(routes.SHOW, prefix=job).chain == "paused" for job in notes.predecessors)


def pass_followers(link: NodeLink, project: Project, job: str, successor: str) -> None:
    """Let the followers of a job follow the one that resumes it. Raises Problem or OSError."""
    inheriting.note_resumed(project.history, job, successor)
    for follower, notes in _list_unbegun(link, project, job):
        if job in notes.predecessors:
            awaited = [successor if each == job else each for each in notes.predecessors]
            _restart(
                link,
                project,
                follower,
                msgspec.structs.replace(
                    notes, predecessors=awaited, absorbed=[*notes.absorbed, job]
                ),
            )


def _list_unbegun(link: NodeLink, project: Project, job: str) -> list[tuple[JobShown, ChainNotes]]:
    """The followers that still wait, the last first, so that none begins before its restart."""
    followers = []
    for short_id in inheriting.list_followers(project.history, job):
        follower = link.find_job(short_id)
        if follower and follower.chain and (notes := load_chain(project.history, short_id)):
            followers.append((follower, notes))
    return sorted(followers, key=lambda pair: -len(pair[1].predecessors))


def _restart(link: NodeLink, project: Project, follower: JobShown, notes: ChainNotes) -> None:
    history = project.history
    short_id = shorten(follower.id)
    absorbed = [job for job in notes.predecessors if _is_absorbable(link, project, job)]
    awaited = [job for job in notes.predecessors if job not in absorbed]
    sellers = _list_sellers(link, short_id)
    scope, refusal = _renew_scope(project, notes, sellers)
    notes = msgspec.structs.replace(notes, predecessors=awaited, absorbed=notes.absorbed + absorbed)
    only_seller = sellers[0] if len(sellers) == 1 else None
    terms = load_terms(history, short_id)
    note_followed(history, short_id, notes.absorbed)  # release 0.7.0 has not recorded them
    may_replace, git_view = terms.may_replace_data, terms.git_view
    shipment = pack(project, scope, only_seller, may_replace, git_view=git_view, follower=short_id)
    common = dict(shipment.entries)
    baseline = shipment.baseline
    sweep = None if follower.command else load_notes(history, short_id)
    if sweep and sweep.common is not None:  # each input keeps the files that it was sent with
        own = {path for each in sweep.inputs for path in each.own} - set(sweep.common)
        before = load_baseline(history, short_id).sent
        earlier = (x for job in notes.absorbed for x in inheriting.read_left(history, job).values())
        sent = {path: describe_version(before[path]) for path in own & before.keys()}
        rewritten = (x.path for x in earlier if sent.get(x.path) not in (None, describe_version(x)))
        if stale := next(rewritten, b""):
            name = stale.decode(errors="replace")[-200:]
            refusal = f"it has an older {name} than the job before it has left; cancel this job"
        common = {
            path: x for path, x in common.items() if path not in own or x.kind is EntryKind.FOLDER
        }
        baseline = replace(
            baseline, sent={**baseline.sent, **{x: before[x] for x in own & before.keys()}}
        )
        sweep = msgspec.structs.replace(sweep, common=list(common))
    plan = _make_plan(link, shipment, notes)
    if refusal:
        plan = msgspec.structs.replace(plan, obstacle=refusal)
    if not plan.obstacle:
        try:
            base = _upload(link, follower, sellers, shipment, common.values())
            plan = msgspec.structs.replace(plan, base=base)
        except SellerFailed as failure:
            obstacle = f"{failure.detail[:300]}; then run `econode job fetch {notes.absorbed[-1]}`"
            plan = msgspec.structs.replace(plan, obstacle=obstacle)
    link.call(routes.PLAN_START, StartPlan(plan), prefix=follower.id)
    notes.save(history, short_id)
    if plan.obstacle:
        link.display.print_status(f"job {short_id} is paused: {plan.obstacle}")
        return
    baseline.save(history, short_id)
    if sweep:
        msgspec.structs.replace(sweep, held_sets=dict(baseline.held_sets)).save(history, short_id)
    then = f"follows job {notes.predecessors[-1]}" if notes.predecessors else "goes on"
    link.display.print_status(f"job {short_id} {then}, with the project as it is now")


def _renew_scope(project: Project, notes: ChainNotes, sellers: list[str]) -> tuple[Scope, str]:
    """What a follower's sellers may still get, and why they may get nothing; that may be empty."""
    scope = notes.scope
    if not read_sellers(project.history).issuperset(sellers):
        return scope, "a partner may no longer have this project; cancel this job"
    if notes.typed is None:
        return scope, ""
    typed = [(kind, os.fsdecode(path)) for kind, path in notes.typed if os.path.lexists(path)]
    consent = FolderConsent(scope.working_folder, typed).for_token(project.history.token)
    agreed = consent.find_scope(sellers)
    if agreed.root != scope.root:
        return (
            scope,
            f"the project's root is now {os.fsdecode(agreed.root)[-200:]}; cancel this job",
        )
    return replace(scope, extras=scope.extras & agreed.extras), ""


def _upload(
    link: NodeLink,
    job: JobShown,
    sellers: list[str],
    shipment: Shipment,
    entries: Collection[ManifestEntry],
) -> bytes:
    """Send a snapshot to a job's sellers. The inputs of one that misses it go to the others."""
    recipes = []
    problems = []
    for peer in sellers:
        seller = link.make_seller(peer).with_timeout(CONNECT_TIMEOUT_SECONDS)
        try:
            recipes.append(transfer.upload(seller, entries, shipment.open_chunks, link.display))
        except Problem as problem:
            problems.append(problem)
            link.display.print_status(f"job {shorten(job.id)} lacks new files at {problem.detail}")
    if not recipes:
        raise problems[0]
    return recipes[0]
