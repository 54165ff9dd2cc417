"""Holds the parts of one `econode exec`, for a single command and for `--each`."""

import os
from collections.abc import Collection
from typing import TYPE_CHECKING

from econode.exec.deliver.reporter import Reporter
from econode.exec.display import shorten
from econode.exec.job import OpenJob
from econode.exec.link import Seller
from econode.exec.pack.environment import EnvironmentPacker
from econode.exec.pack.packer import ProjectPacker
from econode.exec.place.candidates import SellerChecker
from econode.exec.run.orders import OrderMaker
from econode.folders.baseline import Baseline
from econode.folders.delivery import Delivery
from econode.folders.judging import Run
from econode.folders.project import Project
from econode.schemas.jobs import (
    JobShown,
)
from econode.text.quantities import format_cost

if TYPE_CHECKING:
    from econode.exec.chains.chain import Chain


def describe_cost(job: JobShown) -> str:
    return f"{format_cost(job.cost)} credits"


class Launch:
    """One invocation of `econode exec`, with its job. Methods raise Problem or OSError.

    How much of the project goes depends on the sellers. So the order of use is `checker.check`,
    `packer.prepare`, and then `orders.make_order`. The parts share one open Project for each root.
    """

    def __init__(self, job: OpenJob) -> None:
        self.options = job.options
        self.link = job.link
        self.display = job.link.display
        self.consent = job.consent
        self.auction = job.auction
        self.probes = job.probes
        self.report = job.report
        self.note_award = job.note_award
        self.add_note = job.add_note
        self.fail_job_on_error = job.fail_on_error
        self.job = shorten(self.link.job)
        self.chain: Chain | None = None
        """The jobs that a detached job must wait for."""
        self._projects: dict[bytes, Project] = {}
        environment_packer = EnvironmentPacker(self.options, self.display)
        images = None
        if self.options.image:
            from econode.exec.pack.image import ImagePacker  # slow to import

            images = ImagePacker(self.options, self.display)
        self.checker = SellerChecker(job, self.open_project, environment_packer, images)
        self.packer = ProjectPacker(job, self.open_project, environment_packer, self.checker)
        self.orders = OrderMaker(job, self.checker, self.packer)
        self.packer.inform_auction()

    def close(self) -> None:
        self.packer.close()
        for project in self._projects.values():
            project.close()
        if self.checker.images is not None:
            self.checker.images.close()

    def open_project(self, root: bytes) -> Project:
        if root not in self._projects:
            self._projects[root] = Project(
                os.fsdecode(root), self.options.variables, self.consent.token
            )
        return self._projects[root]

    def explain_system(self, peers: Collection[str], output: bytes = b"") -> None:
        """Say what the choice of system may have to do with a failure at these sellers."""
        for line in self.packer.explain_failure(peers, output):
            self.display.print_status_once(line)

    def make_reporter(self) -> Reporter:
        return Reporter(
            self.display, self.packer.shipment.project, self.job, self.consent.working_folder
        )

    def make_delivery(self, seller: Seller, baseline: Baseline, part: str = "") -> Delivery:
        run = Run(self.job, seller.peer, seller.is_trusted(), baseline, part)
        return Delivery(self.packer.shipment.project, run)
