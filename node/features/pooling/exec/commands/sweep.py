"""The inputs, sellers and files of one `econode exec --each`, whether attended or detached.

Every run starts from the same files, in a copy of its own. `dividing` says which files those are.
"""

import os
import signal
from collections.abc import Collection, Sequence

from econode.exec import routes
from econode.exec.launch import Launch
from econode.exec.resuming import Item, ResumeLog, name_topic
from econode.folders.baseline import Baseline
from econode.schemas.commands import CommandBid
from node.commands.common import shorten
from node.features.pooling.exec.commands import inputs
from node.features.pooling.exec.commands.dividing import Division, find_path
from node.problem import Problem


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

    def __init__(self, launch: Launch, texts: Sequence[str]) -> None:
        self.launch = launch
        self.cores = launch.options.cores or 1
        self.items = [Item(number, text) for number, text in enumerate(texts, 1)]
        first_argv, _ = inputs.fill_placeholders(launch.options.argv, texts[0], 1)
        self.program = first_argv[0]
        self.resume_log = ResumeLog(os.getcwdb(), name_topic(launch.options, launch.consent.token))
        if launch.options.resumes:
            self._require_fetched()
        else:
            self.resume_log.clear()
        self.resume_log.skip_finished(self.items)

    def close(self) -> None:
        self.resume_log.close()

    def _require_fetched(self) -> None:
        """Refuse to run inputs again whose results may wait at a seller."""
        if not (job := self.resume_log.find_detached()):
            return
        try:
            self.launch.link.call(routes.SWEEP, prefix=job)
        except Problem as problem:
            if problem.type == "not-found":  # nothing can be fetched any more
                return
            raise
        job = shorten(job)
        detail = f"the detached job {job} has these inputs, and its results are not all here"
        remedy = f"wait for it or cancel it, and then run: econode job fetch {job}"
        raise Problem("invalid-request", detail, where="--resume", remedy=remedy)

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
