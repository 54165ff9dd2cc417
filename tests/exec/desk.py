"""Sweeps and chains without nodes: the real command's side, and a stand-in for its node."""

import os
import subprocess
from contextlib import closing
from dataclasses import dataclass, field
from types import SimpleNamespace

import msgspec

from econode.exec import routes
from econode.exec.chains.chain import continue_followers
from econode.exec.chains.predecessor import resolve_after
from econode.exec.describe.options import Options
from econode.exec.folders.baseline import load_baseline, note_delivered
from econode.exec.folders.inheriting import list_predecessors, load_start, note_left
from econode.exec.folders.receiving.delivery import Delivery
from econode.exec.folders.receiving.judging import DeliveredRun
from econode.exec.folders.receiving.undoing import undo
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.formats.manifest import list_keys
from econode.exec.formats.messages import Outcome
from econode.exec.inputs.inherited import list_commands
from econode.exec.pack.payload import PackedJob
from econode.exec.sweeps.notes import NotedInput, SweepNotes
from econode.exec.sweeps.results import SweepFetch
from econode.exec.sweeps.resume_log import name_topic
from econode.exec.sweeps.resumption import name_source
from econode.exec.sweeps.sweep import PackedSweep, Sweep
from protocols.exec.chains import lay_over, merge
from tests.exec.pipeline_oracle import SELLERS
from tests.exec.trips import Trip


@dataclass
class DeskJob:
    """What the node shows of a job, and what its seller has."""

    id: str
    seller: str
    command: object
    entries: dict = field(default_factory=dict)
    commands: list = field(default_factory=list)
    plan: object = None
    inherited: list = field(default_factory=list)
    results: list = field(default_factory=list)
    state: str = "running"
    chain: str | None = None
    kind, foreign, detached = "exec", False, True
    name = reason = waits = ""


class Desk:
    """A way for the pipeline oracle. It is also the link to the node."""

    def __init__(self, top, patch):
        self.trip = Trip(top)
        self.folder, self.display = self.trip.home, self.trip.screen
        self.jobs, self.job = {}, ""
        patch.chdir(self.folder)
        for module in ("chains.predecessor", "sweeps.sweep"):
            patch.setattr(f"econode.exec.{module}.find_root", lambda *_: str(self.folder))
            patch.setattr(f"econode.exec.{module}.fetch_earlier", lambda _, x: self.deliver(x))
        patch.setattr("econode.exec.chains.chain._upload", self.upload)

    # --- the node ---------------------------------------------------------------------------------

    def find_job(self, prefix):
        return self.jobs[prefix]

    def call(self, route, body=None, prefix="", first=0):
        job = self.jobs[prefix]
        if route is routes.PLAN_START:
            job.plan, job.chain = body.chain, "paused" if body.chain.obstacle else "waiting"
            return SimpleNamespace(needs_node=True)
        if route is routes.SWEEP:
            return SimpleNamespace(parts=[job], inherited=job.inherited)
        return job

    def upload(self, _, job, sellers, shipment, entries):
        keys = list_keys(entries)
        self.trip.store.put(dict(zip(keys, shipment.open_chunks(entries).read(keys), strict=True)))
        job.entries = {entry.path: entry for entry in entries}
        return b""

    def read(self, entry):
        return b"".join(self.trip.store.get(list_keys([entry])))

    def advance(self):
        while any(self.try_to_run(job) for job in self.jobs.values() if job.state == "running"):
            pass

    def try_to_run(self, job):
        if plan := job.plan:
            earlier = [self.jobs[each] for each in plan.predecessors]
            if any(each.state == "failed" for each in earlier):
                job.chain = "paused"
            if job.chain == "paused" or any(each.state != "done" for each in earlier):
                return False
            left = [[x for _, changes in each.results for x in changes] for each in earlier]
            changes, conflicts = merge(left, dict(plan.edited), set(plan.unordered))
            if conflicts:
                job.chain = "paused"
                return False
            job.entries, job.chain = lay_over(job.entries, changes.values()), None
            if plan.source:
                job.inherited = list_commands(plan.source, changes, self.read)
                job.commands = [(x.argv, dict(x.variables)) for x in job.inherited]
        job.results = [self.run(job, *command) for command in job.commands]
        job.state = "failed" if any(code for code, _ in job.results) else "done"
        return True

    def run(self, job, argv, variables):
        checkout = self.trip.check_out(job)
        environment = {**os.environb, **variables}
        code = subprocess.run(argv, cwd=checkout.folder, env=environment, check=False).returncode
        recipe = checkout.collect(job.entries, (), 1 << 30, True)
        self.trip.idle.append(checkout)
        return code, self.trip.store.read_manifest(recipe)

    def read_state(self, job):
        return self.jobs[job].chain or self.jobs[job].state

    # --- the commands -----------------------------------------------------------------------------

    def submit(self, order, after, avoided):
        self.job = self.short_id = f"j{len(self.jobs)}"
        seller = SELLERS[avoided == SELLERS[0]]
        command = None if order.each else SimpleNamespace(seller=seller)
        job = self.jobs[self.job] = DeskJob(self.job, seller, command, commands=[(order.argv, {})])
        given = {"each": order.each, "has_columns": order.has_columns, "resumes": order.resumes}
        given["after_edit"] = order.after_edit if order.resumes else None
        options = Options(argv=order.argv, is_detached=True, after=after, **given)
        consent = FolderConsent(bytes(self.folder), [])
        status, open_project = SimpleNamespace(note_total=lambda _: None), self.trip.open_project
        if order.each:
            with closing(Sweep(options, self, consent, status, open_project, None)) as sweep:
                self.detach(job, sweep)
        else:
            chain = resolve_after(options, self, status, open_project)
            shipment = self.send(job)
            if chain:
                chain.plan(shipment, []).announce()
        return job.id, self.display.read()

    def send(self, job):
        self.trip.send(job.seller, job=job.id)
        self.trip.idle.append(self.trip.job.checkout)
        job.entries = self.trip.job.shipment.entries
        return self.trip.job.shipment

    def detach(self, job, sweep):
        options = sweep.options
        job.commands = list(map(sweep.encode_command, sweep.pending))
        if not (sweep.pending or sweep.source):
            job.state, job.detached = "done", False
            self.display.print_status("all inputs have succeeded before")
            sweep.finish_without_runs()
            return
        shipment = self.send(job)
        packed = PackedSweep(sweep, PackedJob(shipment, []))
        if sweep.chain:
            sweep.chain.plan(shipment, [], sweep.source).announce()
        inputs = [
            NotedInput(x.number, os.fsencode(x.text), x.key, b"", [], packed.plan_run(x))
            for x in sweep.pending
        ]
        notes = SweepNotes(os.getcwdb(), name_topic(options, ""), inputs, None, {})
        start, skipped = packed.describe_start(), sweep.list_skipped_keys()
        notes = msgspec.structs.replace(notes, start=start, skipped=skipped, source=sweep.source)
        notes.save(shipment.project.history, job.id)
        sweep.begin()
        sweep.resume_log.note_detached(job.id, name_source(options))
        sweep.take_over_followers()

    def fetch(self, job):
        for each in (*list_predecessors(self.trip.project.history, job), job):
            self.deliver(each)
        return self.display.read()

    def deliver(self, short_id):
        job, project = self.jobs[short_id], self.trip.project
        if not job.detached or load_baseline(project.history, job.id).is_delivered:
            return
        runs = [self.describe_run(job, *result) for result in job.results]
        if job.command:
            run = DeliveredRun(job.id, job.seller, False, load_start(project, job.id)[0])
            runs[0].fetch(None, Delivery(project, run), None)
            note_left(project.history, job.id, runs[0].changes)
            note_delivered(project.history, job.id)
        else:
            fetch = SweepFetch(self, job, project)
            fetch._fetch_all = lambda: [
                fetch._deliver(False, index, run, Outcome(exit_code=run.code))
                for index, run in enumerate(runs)
            ]
            fetch._summarize = str
            fetch.run()
        continue_followers(self, project, job.id)

    def describe_run(self, job, code, changes):
        def fetch(outcome, delivery, display):
            delivery.deliver(changes, lambda keys: iter(self.trip.store.get(keys)))
            return delivery.report

        seller = SimpleNamespace(peer=job.seller, name=job.seller)
        return SimpleNamespace(seller=seller, code=code, changes=changes, fetch=fetch)

    def undo(self, job):
        undo(self.trip.project, job)
