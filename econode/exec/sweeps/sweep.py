"""The inputs, sellers and files of one `econode exec --each`, whether attended or detached.

Every run starts from the same files, in a copy of its own. `dividing` says which files those are.
"""

import os
import signal
import time
from collections.abc import Collection, Sequence

from econode.exec import routes
from econode.exec.chains.chain import pass_followers
from econode.exec.chains.predecessor import fetch_earlier, resolve_after
from econode.exec.deliver.earlier_job import find_root
from econode.exec.display import shorten
from econode.exec.launch import Launch
from econode.exec.run.remote_command import CONNECT_TIMEOUT_SECONDS, RemoteCommand
from econode.exec.sweeps import inputs
from econode.exec.sweeps.division import Division, find_path
from econode.exec.sweeps.resume_log import Item, ResumeLog, name_topic
from econode.folders.baseline import Baseline
from econode.folders.inheriting import list_followers
from econode.folders.project import Project
from econode.formats.commands.messages import Done
from econode.formats.commands.queue_messages import Add
from econode.problem import Problem
from econode.schemas.commands import CommandBid


def interrupt_on_termination() -> None:
    """Treat TERM and a closed terminal like Ctrl-C."""
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)


class Sweep:
    """One job of many inputs. Its files are divided once the machines are known.

    Methods raise Problem.
    """

    division: Division

    def __init__(self, launch: Launch, given: Sequence[inputs.Input]) -> None:
        self.launch = launch
        self.cores = launch.options.cores or 1
        self.items = [Item(number, *each) for number, each in enumerate(given, 1)]
        self.program = self.fill_command(self.items[0])[0][0]
        self._resumed = ""
        self.resume_log = ResumeLog(os.getcwdb(), name_topic(launch.options, launch.consent.token))
        if launch.options.resumes:
            self._fetch_resumed()
        else:
            self.resume_log.clear()
        if launch.options.after is not None:
            resolve_after(launch)
        if self._resumed:
            followers = list_followers(self._open_resumed().history, self._resumed)
            launch.packer.chained_jobs = [*launch.packer.chained_jobs, *followers]
        self.resume_log.skip_finished(self.items)

    def close(self) -> None:
        self.resume_log.close()

    def _fetch_resumed(self) -> None:
        """Deliver the results of the last detached try, since only delivered inputs are skipped."""
        unfetched = self.resume_log.find_detached()
        if not (id_ := unfetched or self.resume_log.find_fetched()):
            return
        try:
            job = self.launch.link.call(routes.SHOW, prefix=id_)
            self.launch.link.call(routes.SWEEP, prefix=id_)
        except Problem as problem:
            if problem.type == "not-found":  # nothing can be fetched any more
                return
            raise
        self._resumed = short_id = shorten(id_)
        if not unfetched:
            return
        if job.state != "running":
            self.launch.display.print_status(f"first, the results of job {short_id}:")
            fetch_earlier(self.launch, id_)
        if self.resume_log.find_detached():
            detail = (
                f"the detached job {short_id} has these inputs, and its results are not all here"
            )
            remedy = f"wait for it, or run: econode job cancel {short_id}"
            raise Problem("invalid-request", detail, where="--resume", remedy=remedy)

    def take_over_followers(self) -> None:
        """Call this once the job is detached, or has succeeded."""
        if self._resumed:
            pass_followers(self.launch.link, self._open_resumed(), self._resumed, self.launch.job)

    def _open_resumed(self) -> Project:
        return self.launch.open_project(os.fsencode(find_root(self.launch.link, self._resumed)))

    def fill_command(self, item: Item) -> tuple[list[str], dict[str, str]]:
        argv = self.launch.options.argv
        return inputs.fill_placeholders(argv, item.text, item.number, item.columns)

    def encode_command(self, item: Item) -> tuple[tuple[bytes, ...], dict[bytes, bytes]]:
        """An input's words and variables, as a member of an array has them. Those of --env win."""
        argv, variables = self.fill_command(item)
        names = variables.keys() - self.launch.options.variables.keys()
        pairs = {os.fsencode(name): os.fsencode(variables[name]) for name in sorted(names)}
        return tuple(map(os.fsencode, argv)), pairs

    def buy_array(
        self, array: RemoteCommand, bid: CommandBid, common: bytes, included: bytes
    ) -> None:
        options = self.launch.options
        order = self.launch.orders.make_order(
            array.seller,
            options.argv,
            {"PYTHONUNBUFFERED": "1"} if options.is_detached else {},
            manifests=(common,),
            included=included,
            cores=self.cores,
            is_array=True,
            is_one_of_many=True,
            follows=self.launch.chain is not None,
            awaits_recovery=options.is_detached,
        )
        array.buy(order, min(bid.cores, self.cores * len(self.list_unfinished())), options)

    def list_unfinished(self) -> list[Item]:
        return [item for item in self.items if not item.has_succeeded]

    def check_sellers(self) -> tuple[list[CommandBid], list[Problem]]:
        """The bids of the sellers that can run the command, and why the others cannot."""
        launch = self.launch
        usable_bids = []
        problems = []
        for bid in launch.auction.list_bids():
            try:
                launch.checker.check(bid, self.program)
                usable_bids.append(bid)
            except Problem as problem:
                problems.append(problem)
        return usable_bids, problems

    def count_slots(self, bid: CommandBid, cores: int) -> int:
        """The inputs that run at once on so many of a seller's cores."""
        slots_by_memory = bid.memory_bytes // (self.launch.options.memory_bytes or 1)
        return min(cores // self.cores, slots_by_memory or 1, len(self.items))

    def divide(self) -> None:
        options = self.launch.options
        for item in self.items:
            self._locate_input(item)
        paths = {item.path for item in self.items}
        self.division = Division(
            self.launch.packer.shipment, paths, options.argv, options.shares_inputs
        )

    def _locate_input(self, item: Item) -> None:
        shipment = self.launch.packer.shipment
        path = find_path(shipment, item.text)
        if path in shipment.entries:
            item.path = path
        elif not item.has_succeeded and os.path.lexists(item.text):
            is_included = os.path.abspath(os.fsencode(item.text)) in shipment.scan.included
            if not is_included:
                item.is_local_only = True
                item.failure = "it is not among the files that are sent; see --dry-run"

    def announce_hidden_inputs(self) -> None:
        if self.division.hides_inputs:
            self.launch.display.print_status_once(
                "a run does not get the other inputs, since they are many or large;"
                " --all-inputs sends them to every run"
            )

    def make_baseline(self, item: Item, unsent: Collection[bytes] = ()) -> Baseline:
        whole = self.launch.packer.shipment.baseline
        if not (self.division.hides_inputs or unsent):
            return whole
        return whole.narrow(self.division.get_entries(item.path).keys() - unsent)


def await_array(array: RemoteCommand) -> None:
    """Wait until the seller has stored an array's order."""
    deadline_s = time.monotonic() + 2 * CONNECT_TIMEOUT_SECONDS
    while not array.seller.ask(Add(array.run, (), is_last=False), Done).is_taken:
        if problem := array.find_problem():
            raise problem
        if time.monotonic() > deadline_s:
            remedy = "check the budget, and the credits in `econode status`"
            raise array.seller.make_problem("the order has not reached it", remedy)
