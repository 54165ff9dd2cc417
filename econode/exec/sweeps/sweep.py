"""The inputs, sellers and files of one `econode exec --each`, whether attended or detached.

Every run starts from the same files, in a copy of its own. `division` says which files those are.
"""

import os
import signal
import time
from collections.abc import Collection, Mapping, Sequence

from econode.exec import routes
from econode.exec.chains.chain import pass_followers
from econode.exec.chains.predecessor import fetch_earlier, resolve_after
from econode.exec.deliver.earlier_command import find_root
from econode.exec.display import shorten
from econode.exec.inputs.placeholders import fill_placeholders
from econode.exec.inputs.sources import Input
from econode.exec.job import OpenJob
from econode.exec.pack.packer import Packer
from econode.exec.pack.parcel import Cargo, Parcel
from econode.exec.place.candidates import Candidate
from econode.exec.place.placer import Placer
from econode.exec.place.ties import read_ties
from econode.exec.run.project_site import order_parcel
from econode.exec.run.remote_command import CONNECT_TIMEOUT_SECONDS, RemoteCommand
from econode.exec.sweeps.division import Division, find_path
from econode.exec.sweeps.resume_log import Item, ResumeLog, make_items, name_topic
from econode.folders.baseline import Baseline
from econode.folders.inheriting import list_followers
from econode.folders.project import Project
from econode.formats.commands.manifest import Entry
from econode.formats.commands.messages import Done
from econode.formats.commands.queue_messages import Add
from econode.problem import Problem
from econode.schemas.commands import CommandBid
from econode.text.wording import flag


def interrupt_on_termination() -> None:
    """Treat TERM and a closed terminal like Ctrl-C."""
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)


class Sweep:
    """The inputs of one job. Those that have not succeeded before are `pending`.

    Making one fetches the jobs that it resumes or follows. Methods raise Problem.
    """

    def __init__(self, job: OpenJob, given: Sequence[Input]) -> None:
        self.job = job
        self.cores = job.options.cores or 1
        self.items = make_items(given)
        self.program = self.fill_command(self.items[0])[0][0]
        self.resume_log = ResumeLog(os.getcwdb(), name_topic(job.options, job.consent.token))
        if not job.options.resumes:
            self.resume_log.clear()
        self._resumed = self._fetch_resumed()
        self.chain = resolve_after(job)
        self.pending = self.resume_log.list_unfinished(self.items)

    def close(self) -> None:
        self.resume_log.close()

    def _fetch_resumed(self) -> str:
        """Deliver the results of the last detached try, since only delivered inputs are skipped.

        Returns the short id of that job; empty if there is none.
        """
        link = self.job.link
        unfetched = self.resume_log.find_detached()
        if not (id_ := unfetched or self.resume_log.find_fetched()):
            return ""
        try:
            job = link.call(routes.SHOW, prefix=id_)
            link.call(routes.SWEEP, prefix=id_)
        except Problem as problem:
            if problem.type == "not-found":  # nothing can be fetched any more
                return ""
            raise
        short_id = shorten(id_)
        if unfetched and job.state != "running":
            link.display.print_status(f"first, the results of job {short_id}:")
            fetch_earlier(link, id_)
        if self.resume_log.find_detached():
            detail = (
                f"the detached job {short_id} has these inputs, and its results are not all here"
            )
            remedy = f"wait for it, or run: econode job cancel {short_id}"
            raise Problem("invalid-request", detail, where=flag("--resume"), remedy=remedy)
        return short_id

    def take_over_followers(self) -> None:
        """Call this once the job is detached, or has succeeded."""
        if self._resumed:
            pass_followers(self.job.link, self._open_resumed(), self._resumed, self.job.short_id)

    def _open_resumed(self) -> Project:
        return self.job.open_project(os.fsencode(find_root(self.job.link, self._resumed)))

    def fill_command(self, item: Item) -> tuple[list[str], dict[str, str]]:
        return fill_placeholders(self.job.options.argv, item.text, item.number, item.columns)

    def encode_command(self, item: Item) -> tuple[tuple[bytes, ...], dict[bytes, bytes]]:
        """An input's words and variables, as a member of an array has them. Those of --env win."""
        argv, variables = self.fill_command(item)
        names = variables.keys() - self.job.options.variables.keys()
        pairs = {os.fsencode(name): os.fsencode(variables[name]) for name in sorted(names)}
        return tuple(map(os.fsencode, argv)), pairs

    def count_slots(self, bid: CommandBid, cores: int) -> int:
        """The inputs that run at once on so many of a seller's cores."""
        slots_by_memory = bid.memory_bytes // (self.job.options.memory_bytes or 1)
        return min(cores // self.cores, slots_by_memory or 1, len(self.items))

    def place(self, placer: Placer) -> tuple[list[Candidate], list[Problem]]:
        """The sellers that can run the command, and why the others cannot."""
        candidates = []
        problems = []
        ties = read_ties(self.job, self.chain.find_seller() if self.chain else "")
        for bid in self.job.auction.rank(ties).bids:
            try:
                candidates.append(placer.check(bid, self.program))
            except Problem as problem:
                problems.append(problem)
        return candidates, problems

    def pack(
        self, packer: Packer, candidates: Sequence[Candidate], runs_here: bool
    ) -> "PackedSweep":
        chained_jobs = [*(self.chain.predecessors if self.chain else ())]
        if self._resumed:
            chained_jobs += list_followers(self._open_resumed().history, self._resumed)
        return PackedSweep(self, packer.pack(candidates, runs_here, chained_jobs))


class PackedSweep:
    """A sweep with its files, divided among its runs.

    The `home_only` inputs name files that exist here, but are not sent.
    """

    def __init__(self, sweep: Sweep, cargo: Cargo) -> None:
        self.sweep = sweep
        self.cargo = cargo
        shipment = cargo.shipment
        options = sweep.job.options
        paths = {item: find_path(shipment, item.text) for item in sweep.items}
        self._paths = {item: x if x in shipment.entries else b"" for item, x in paths.items()}
        self.home_only = {x for x in sweep.pending if not self._paths[x] and self._stays_here(x)}
        own_paths = set(self._paths.values())
        self.division = Division(shipment, own_paths, options.argv, options.shares_inputs)

    def _stays_here(self, item: Item) -> bool:
        is_included = os.path.abspath(os.fsencode(item.text)) in self.cargo.shipment.scan.included
        return os.path.lexists(item.text) and not is_included

    def get_own(self, item: Item) -> Mapping[bytes, Entry]:
        """The entries that only the run of this input gets."""
        return self.division.get_own(self._paths[item])

    def get_entries(self, item: Item) -> Mapping[bytes, Entry]:
        """All that the run of this input sees."""
        return self.division.get_entries(self._paths[item])

    def make_baseline(self, item: Item, unsent: Collection[bytes] = ()) -> Baseline:
        whole = self.cargo.shipment.baseline
        if not (self.division.hides_inputs or unsent):
            return whole
        return whole.narrow(self.get_entries(item).keys() - unsent)

    def announce_hidden_inputs(self) -> None:
        if self.division.hides_inputs:
            line = "a run does not get the other inputs, since they are many or large; "
            remedy = flag("--all-inputs") + " sends them to every run"
            self.sweep.job.display.print_status_once(line + remedy)

    def buy_array(
        self, array: RemoteCommand, parcel: Parcel, common: bytes, included: bytes
    ) -> None:
        sweep = self.sweep
        options = sweep.job.options
        order = order_parcel(
            sweep.job,
            parcel,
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
        array.buy(order, min(parcel.candidate.bid.cores, sweep.cores * len(sweep.pending)), options)


def await_array(array: RemoteCommand) -> None:
    """Wait until the seller has stored an array's order."""
    deadline_s = time.monotonic() + 2 * CONNECT_TIMEOUT_SECONDS
    while not array.seller.ask(Add(array.run, (), is_last=False), Done).is_taken:
        if problem := array.find_problem():
            raise problem
        if time.monotonic() > deadline_s:
            remedy = "check the budget, and the credits in `econode status`"
            raise array.seller.make_problem("the order has not reached it", remedy)
