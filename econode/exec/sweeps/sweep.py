"""The inputs, sellers and files of one `econode exec --each`, whether attended or detached.

Every run starts from the same files, in a copy of its own. `division` says which files those are.
"""

import os
import signal
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace

from econode.exec import routes
from econode.exec.chains.chain import pass_followers
from econode.exec.chains.predecessor import fetch_earlier, resolve_after
from econode.exec.deliver.earlier_command import find_root
from econode.exec.describe.options import Options
from econode.exec.describe.variables import CommandVariables, read_terms
from econode.exec.folders.baseline import NO_RUNS, Baseline
from econode.exec.folders.history import EMPTY_TOPIC
from econode.exec.folders.inheriting import list_followers
from econode.exec.folders.project import Project
from econode.exec.folders.scope import is_within
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.formats.manifest import ManifestEntry
from econode.exec.formats.messages import Done
from econode.exec.formats.queue_messages import Add
from econode.exec.inputs.confinement import read_checked
from econode.exec.inputs.inherited import describe_source, encode_command, may_inherit
from econode.exec.inputs.placeholders import fill_placeholders
from econode.exec.inputs.sources import EachInput
from econode.exec.job import JobStatus
from econode.exec.link import NodeLink
from econode.exec.pack.payload import PackedJob, SellerPayload
from econode.exec.place.candidates import Candidate
from econode.exec.preparation import JobPreparer
from econode.exec.run.project_site import order_payload
from econode.exec.run.remote_command import CONNECT_TIMEOUT_SECONDS, RemoteCommand
from econode.exec.sweeps.division import Division, find_path
from econode.exec.sweeps.resume_log import ResumeLog, SweepItem, make_items, name_topic
from econode.exec.sweeps.resumption import (
    Earlier,
    find_skips,
    list_earlier,
    name_source,
    settle_edits,
)
from econode.exec.sweeps.run_records import RunPathFinder, RunPlan, SweepStart
from econode.problem import Problem
from econode.schemas.commands import CommandBid
from econode.schemas.starts import InputSource
from econode.schemas.sweeps import SWEEP_INPUTS_MAX
from econode.text.quantities import format_count
from econode.text.wording import flag


def interrupt_on_termination() -> None:
    """Treat TERM and a closed terminal like Ctrl-C."""
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)


class Sweep:
    """The inputs of one job. Those that `--resume` does not skip are `pending`.

    Making one fetches the jobs that it resumes or follows. With a `source`, the jobs of its `chain`
    may still change its inputs. `items` are `given` unless the job follows others.
    Methods raise Problem.
    """

    def __init__(
        self,
        options: Options,
        link: NodeLink,
        consent: FolderConsent,
        status: JobStatus,
        open_project: Callable[[bytes], Project],
        given: Sequence[EachInput] | None,
        entry_point: Sequence[str] = (),
    ) -> None:
        self.options = options
        self.link = link
        self.consent = consent
        self.status = status
        self._open_project = open_project
        self.entry_point = entry_point
        self.cores = options.cores or 1
        self.chain = resolve_after(options, link, status, open_project)
        self.items = self._read_items(given)
        texts = (item.text for item in self.items)
        self.variables = CommandVariables(read_terms(options, consent), options.argv, texts)
        # A run with another value of a variable is another command, which `--resume` repeats.
        valued = replace(options, variables={**self.variables.named, **options.variables})
        self.resume_topic = name_topic(valued, consent.token)
        self.resume_log = ResumeLog(os.getcwdb(), self.resume_topic)
        self._earlier = list_earlier(
            self.resume_log, name_source(options), self.items, self._open_earlier
        )
        if options.resumes and self._fetch_earlier():  # that has fetched their predecessors, too
            self.chain = resolve_after(options, link, status, open_project)
            self.items = self._read_items(given)
        self.program = self.fill_command(self.items[0])[0][0] if self.items else options.argv[0]
        for item in self.items if entry_point else ():  # no run may start before a refusal
            self.fill_command(item)
        self.pending = self._list_pending()
        if given is None and self.items:
            status.note_total(len(self.items))

    def close(self) -> None:
        self.resume_log.close()

    @property
    def source(self) -> InputSource | None:
        scope = self.consent.make_scope(self.consent.proposed)
        if self.chain is None or not may_inherit(self.options, scope):
            return None
        return describe_source(self.options, scope, self.entry_point)

    def _read_items(self, given: Sequence[EachInput] | None) -> list[SweepItem]:
        try:
            return make_items(
                read_checked(self.options, self.consent, self.link.display)
                if given is None
                else given
            )
        except Problem as problem:
            if problem.type == "no-input" and self.source is not None:
                return []
            raise

    def _list_pending(self) -> list[SweepItem]:
        if not self.options.resumes:
            return self.items
        if self.chain is not None and (self.source is not None or self.chain.has_unfetched()):
            line = " skips nothing, since the jobs before this one may change any input's files"
            self.link.display.print_status(flag("--resume") + line)
            return self.items
        answers = self.variables.read_answers(self.consent.list_sellers())
        declined = {name for name, is_agreed in answers.items() if not is_agreed}
        skips = find_skips(
            self.resume_log,
            self.options,
            self.items,
            self.fill_command,
            self._open_project,
            declined,
        )
        settle_edits(skips, self.resume_log, self.options, self.link.display)
        for remark in skips.describe(os.getcwdb()):
            self.link.display.print_status(remark)
        return [item for item in self.items if item not in skips.items]

    def list_skipped_keys(self) -> list[bytes]:
        pending = set(self.pending)
        return [item.key for item in self.items if item not in pending]

    def has_partners_inputs(self) -> bool:
        """Whether the jobs that this one follows may have written its inputs, or their names."""
        options = self.options
        if not (options.after and name_source(options)):
            return False
        paths = (
            [name_source(options)]
            if os.path.isfile(name_source(options))
            else [os.fsencode(x.text) for x in self.items]
        )
        roots = map(os.fsencode, self.consent.list_roots())
        projects = map(self._open_project, roots)
        delivered = {
            project.prefix + path
            for project in projects
            for topic in ("delivered", EMPTY_TOPIC)
            for path in project.history.read(topic)
        }
        spellings = (*map(os.path.abspath, paths), *map(os.path.realpath, paths))
        return not delivered.isdisjoint(spellings)

    # --- earlier jobs -----------------------------------------------------------------------------

    def _open_earlier(self, job: str) -> Project | None:
        link = self.link
        try:
            link.call(routes.SWEEP, prefix=job)
            return self._open_project(os.fsencode(find_root(link, job)))
        except Problem as problem:
            if problem.type == "not-found":
                return None
            raise

    def _fetch_earlier(self) -> bool:
        """Deliver the results of detached tries, since only delivered inputs are skipped."""
        link = self.link
        unfetched = [each for each in self._earlier if not each.is_fetched]
        for each in unfetched:
            if link.call(routes.SHOW, prefix=each.id).state != "running":
                link.display.print_status(f"first, the results of job {each.short_id}:")
                fetch_earlier(link, each.id)
            if not self.resume_log.list_jobs()[each.id].is_fetched:
                detail = f"the detached job {each.short_id} has these inputs"
                detail += ", and its results are not all here"
                remedy = f"wait for it, or run: econode job cancel {each.short_id}"
                raise Problem("invalid-request", detail, where=flag("--resume"), remedy=remedy)
        return bool(unfetched)

    def begin(self) -> None:
        """Drop the records that this job replaces. Call this once its runs can start."""
        self.resume_log.forget_runs([item.key for item in self.pending])
        if not self.options.resumes:
            self.resume_log.forget_jobs(
                [each.id for each in self._earlier if each.has_same_source or self._covers(each)]
            )

    def _covers(self, earlier: Earlier) -> bool:
        return {item.key for item in self.items}.issuperset(earlier.keys)

    def take_over_followers(self) -> None:
        """Call this once the job is detached, or has succeeded."""
        records = self.resume_log.read_runs()
        for each in self._earlier if self.options.resumes else ():
            if not (left_out := each.list_left_out(self.items, records)):
                pass_followers(self.link, each.project, each.short_id, self.link.short_id)
            elif list_followers(each.project.history, each.short_id):
                count = format_count(len(left_out), "failed input")
                line = f"the jobs after job {each.short_id} still wait"
                self.link.display.print_status(f"{line}, since this sweep lacks {count} of that")

    def finish_without_runs(self) -> None:
        """Let other jobs follow this one, which has nothing left to run."""
        consent = self.consent
        root = consent.find_scope(consent.list_sellers()).root
        NO_RUNS.save(self._open_project(root).history, self.link.short_id)
        self.take_over_followers()

    # --- the stages -------------------------------------------------------------------------------

    def fill_command(self, item: SweepItem) -> tuple[list[str], dict[str, str]]:
        argv = self.options.argv
        return fill_placeholders(argv, item.text, item.number, item.columns, self.entry_point)

    def encode_command(self, item: SweepItem) -> tuple[tuple[bytes, ...], dict[bytes, bytes]]:
        return encode_command(*self.fill_command(item), self.options.variables)

    def count_slots(self, bid: CommandBid, cores: int) -> int:
        """The inputs that run at once on so many of a seller's cores."""
        slots_by_memory = bid.memory_bytes // (self.options.memory_bytes or 1)
        count = SWEEP_INPUTS_MAX if self.source else len(self.items)
        return min(cores // self.cores, slots_by_memory or 1, count)

    def place(self, preparer: JobPreparer) -> tuple[list[Candidate], list[Problem]]:
        """The sellers that can run the command, and why the others cannot."""
        candidates = []
        problems = []
        for bid in preparer.rank_bids(self.chain.find_seller() if self.chain else "").bids:
            try:
                candidates.append(preparer.placer.check(bid, self.program))
            except Problem as problem:
                problems.append(problem)
        return candidates, problems

    def pack(
        self, preparer: JobPreparer, candidates: Sequence[Candidate], runs_here: bool
    ) -> "PackedSweep":
        chained_jobs = [*(self.chain.predecessors if self.chain else ())]
        for each in self._earlier if self.options.resumes else ():
            chained_jobs += list_followers(each.project.history, each.short_id)
        return PackedSweep(self, preparer.pack(candidates, runs_here, chained_jobs, self.variables))


class PackedSweep:
    """A sweep with its files, divided among its runs.

    The `home_only` inputs name files that exist here, but are not sent.
    """

    def __init__(self, sweep: Sweep, packed_job: PackedJob) -> None:
        self.sweep = sweep
        self.packed_job = packed_job
        self.payloads = packed_job.payloads
        self.shipment = shipment = packed_job.shipment
        options = sweep.options
        paths = {item: find_path(shipment, item.text) for item in sweep.items}
        self._paths = {item: x if x in shipment.entries else b"" for item, x in paths.items()}
        self.home_only = {x for x in sweep.pending if not self._paths[x] and self._stays_here(x)}
        own_paths = set(self._paths.values())
        self.division = Division(shipment, own_paths, options.argv, options.shares_inputs)
        self._planner = RunPathFinder(options.argv, shipment.scope)

    def plan_run(self, item: SweepItem) -> RunPlan:
        return self._planner.plan(*self.sweep.fill_command(item), self.shipment.entries)

    def list_code(self, paths: Collection[bytes]) -> set[bytes]:
        """Those of the paths that may be the command's code, and are no input's own."""
        code = set(filter(self._planner.is_code, paths))
        if not code:
            return code
        names = [name for item in self.sweep.pending for name in self.plan_run(item).names]
        return {path for path in code if not is_within(path, *names)}

    def describe_start(self) -> SweepStart:
        """Without its listing."""
        scope = self.shipment.scope
        is_checked = self.sweep.options.is_checked
        unsent = frozenset(self.sweep.variables.named.keys() - self.packed_job.variables.keys())
        return SweepStart(scope, {}, self._planner.list_data(), is_checked, [], unsent)

    def _stays_here(self, item: SweepItem) -> bool:
        is_included = os.path.abspath(os.fsencode(item.text)) in self.shipment.scan.included
        return os.path.lexists(item.text) and not is_included

    def get_own(self, item: SweepItem) -> Mapping[bytes, ManifestEntry]:
        """The entries that only the run of this input gets."""
        return self.division.get_own(self._paths[item])

    def get_entries(self, item: SweepItem) -> Mapping[bytes, ManifestEntry]:
        """All that the run of this input sees."""
        return self.division.get_entries(self._paths[item])

    def make_baseline(self, item: SweepItem, unsent: Collection[bytes] = ()) -> Baseline:
        whole = self.shipment.baseline
        if not (self.division.hides_inputs or unsent):
            return whole
        return whole.narrow(self.get_entries(item).keys() - unsent)

    def announce_hidden_inputs(self) -> None:
        if self.division.hides_inputs:
            line = "a run does not get the other inputs, since they are many or large; "
            remedy = flag("--all-inputs") + " sends them to every run"
            self.sweep.link.display.print_status_once(line + remedy)

    def buy_array(
        self, array: RemoteCommand, payload: SellerPayload, common: bytes, included: bytes
    ) -> None:
        sweep = self.sweep
        options = sweep.options
        order = order_payload(
            options,
            payload,
            options.argv,
            {},
            manifests=(common,),
            included=included,
            cores=sweep.cores,
            is_array=True,
            is_one_of_many=True,
            follows=sweep.chain is not None,
            awaits_recovery=options.is_detached,
        )
        count = SWEEP_INPUTS_MAX if sweep.source else len(sweep.pending)
        array.buy(order, min(payload.candidate.bid.cores, sweep.cores * count), options)


def await_array(array: RemoteCommand) -> None:
    """Wait until the seller has stored an array's order."""
    deadline_s = time.monotonic() + 2 * CONNECT_TIMEOUT_SECONDS
    while not array.seller.ask(Add(array.run, (), is_last=False), Done).is_taken:
        if problem := array.find_problem():
            raise problem
        if time.monotonic() > deadline_s:
            remedy = "check the budget, and the credits in `econode status`"
            raise array.seller.make_problem("the order has not reached it", remedy)
