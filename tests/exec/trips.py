"""A project's way to a seller and back, through all the real parts but the nodes."""

import os
import shutil
import subprocess
import tempfile
from contextlib import ExitStack, closing
from dataclasses import dataclass
from itertools import compress, count
from pathlib import Path

import pytest

from econode.exec.deliver.failure_hints import FailureHints
from econode.exec.deliver.reporter import JobReporter
from econode.exec.describe.options import Options
from econode.exec.describe.proposals import propose_named
from econode.exec.describe.variables import CommandVariables, read_terms
from econode.exec.display import Display
from econode.exec.folders.baseline import GitView, load_baseline
from econode.exec.folders.project import Project
from econode.exec.folders.receiving.accepting import Acceptance
from econode.exec.folders.receiving.delivery import Delivery
from econode.exec.folders.receiving.judging import DeliveredRun, RunEnd
from econode.exec.folders.scope import ExtraKind
from econode.exec.folders.sending.consent import FolderConsent, note_sellers
from econode.exec.folders.sending.shipment import Shipment, pack
from econode.exec.formats.manifest import count_bytes, list_keys
from econode.exec.pack.question import ConsentQuestion
from node.exec.folders.checkout import Checkout, check_tree
from node.exec.folders.chunk_store import ChunkStore

COMMIT = "git init -q . 2>/dev/null; git add -A"
OPENED = ExitStack()
"""The databases that trips have opened. conftest.py closes them after each test."""


def shell(folder, script):
    if "git init" in script and not shutil.which("git"):
        pytest.skip("no git")
    return subprocess.check_output(["sh", "-ec", script], cwd=folder, text=True)


def read_tree(folder):
    """Every path with its content, apart from Econode's own and git's."""

    def read(location, prefix):
        for entry in list(os.scandir(location)):
            name = prefix + entry.name
            if name == ".git" or "econode-" in name:
                continue
            if entry.is_symlink():
                yield name, os.readlink(entry)
            elif entry.is_dir():
                yield name, None
                yield from read(entry, f"{name}/")
            else:
                with open(entry, "rb", buffering=0) as file:
                    yield name, (file.read(), bool(entry.stat().st_mode & 0o100))

    return dict(read(folder, "")) if folder.is_dir() else {}


class Screen(Display):
    """Stands for the terminal. With an `answer` of None there is none."""

    def __init__(self):
        super().__init__(print)
        self.lines, self.questions, self.answer = [], [], None
        self.problems = []
        self.progress = []
        self.note_problem = self.problems.append
        self.print_status = self.print_status_once = lambda text: self.lines.append(str(text))

    def can_ask(self):
        return self.answer is not None

    def ask(self, question):
        self.questions.append(question)
        return self.answer

    def discard_typed(self):
        pass

    def restart_progress(self):
        pass

    def show_progress(self, text):
        self.progress.append(text)

    def read(self):
        """The text since the last call."""
        text = "\n".join(self.lines)
        self.lines.clear()
        return text


@dataclass
class TripJob:
    id: str
    seller: str
    shipment: Shipment
    checkout: Checkout
    part: str = ""


class Trip:
    def __init__(self, top, script=""):
        self.home = Path(tempfile.mkdtemp(dir=top)) / "project"
        self.home.mkdir()
        shell(self.home, script)
        self.store = OPENED.enter_context(closing(ChunkStore(self.home.with_name("chunks"))))
        self.numbers, self.asked, self.idle = count(), [], []
        self.screen = Screen()
        self.project = None
        self.token = ""
        self.argv = ["sh"]
        self.git_view = GitView.WHOLE

    def open_project(self, root):
        if self.project is None or self.project.folder != os.fsdecode(root):
            self.project = OPENED.enter_context(closing(Project(os.fsdecode(root))))
        self.project.history.token = self.token
        return self.project

    def send(self, seller="bob", within="", job="", **options):
        """Begin a job. Returns the bytes that the seller lacked."""
        typed = [(ExtraKind(kind), path) for kind, path in options.items()]
        consent = FolderConsent(bytes(self.home / within), typed)
        consent.token = self.token
        propose_named(consent, self.argv)
        self.variables = CommandVariables(read_terms(Options(argv=self.argv), consent), self.argv)
        shipment = ConsentQuestion(
            self.screen,
            consent,
            {seller: seller},
            not self.screen.answer,
            self.open_project,
            variables=self.variables,
        ).settle(
            lambda x: pack(
                self.open_project(x.root),
                x,
                seller,
                consent.settings.replace_data,
                git_view=self.git_view,
            )
        )
        history = self.project.history
        is_first = note_sellers(history, [seller])
        self.notices = FailureHints(shipment, consent, self.argv)
        self.screen.lines += map(str, self.notices.list_lapsed())
        self.screen.lines += map(
            str, self.notices.list_before_run(consent.read_answers([seller]), is_first)
        )
        keys = list_keys(shipment.entries.values())
        keys = list(compress(keys, self.store.flag_lacking(keys)))
        chunks = shipment.open_chunks(shipment.entries.values()).read(keys)
        self.store.put(dict(zip(keys, chunks, strict=True)))
        job = job or f"j{next(self.numbers)}"
        self.job = TripJob(job, seller, shipment, self.check_out(shipment))
        shipment.baseline.save(history, self.job.id)
        return count_bytes(b"".join(keys))

    def check_out(self, shipment):
        folder = self.home.with_name(f"checkout{next(self.numbers)}")
        checkout = self.idle.pop() if self.idle else Checkout(folder, self.store, None)
        check_tree(shipment.entries)
        checkout.discard_if_changed()
        checkout.prepare(shipment.entries)
        return checkout

    @property
    def there(self):
        return self.job.checkout.folder

    def list_sent(self, **options):
        self.send(**options)
        return sorted(name for name, content in read_tree(self.there).items() if content)

    def collect(self, script="", is_over=True):
        self.output = shell(self.there, script)
        recipe = self.job.checkout.collect(self.job.shipment.entries, (), 1 << 30, is_over)
        if is_over:
            self.idle.append(self.job.checkout)
        return self.store.read_manifest(recipe)

    def deliver(self, changes, is_trusted=False, end=RunEnd.EXITED):
        def download(keys):
            self.asked += keys
            return iter(self.store.get(keys))

        job = self.job
        baseline = (
            job.shipment.baseline if job.part else load_baseline(self.project.history, job.id)
        )
        delivery = Delivery(
            self.project, DeliveredRun(job.id, job.seller, is_trusted, baseline, job.part)
        )
        delivery.deliver(changes, download, end=end)
        return delivery.report

    def tell(self, report):
        self.screen.print_status(self.reporter.describe_changes(report))
        return self.reporter.finish(report, may_ask=True)

    @property
    def reporter(self):
        working_folder = self.job.shipment.scope.working_folder
        return JobReporter(self.screen, self.project, self.job.id, working_folder)

    def exit(self, script, **options):
        """The exit code of a run whose command succeeds."""
        report = self.run(script, **options)
        return self.reporter.conclude(0, report)

    def explain(self, output, *arguments):
        """The hints after a failure with this output."""
        return "\n".join(map(str, self.notices.explain_failure(output, *arguments)))

    def fetch(self, script="", is_over=True, is_trusted=False):
        return self.tell(self.deliver(self.collect(script, is_over), is_trusted))

    def run(self, script, is_trusted=False, **options):
        self.send(**options)
        return self.fetch(script, is_trusted=is_trusted)

    def accept(self, *paths):
        acceptance = Acceptance(self.project, self.job.id)
        if not paths:
            return acceptance.accept_all()
        return acceptance.accept_paths({b"" if path == "." else path.encode() for path in paths})


def list_holds(report):
    return {held.entry.path.decode(): held.reason.value for held in report.held}
