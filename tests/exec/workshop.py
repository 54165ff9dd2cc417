"""A workspace without nodes: the real steps of a buyer and a seller, and no container."""

import os
import subprocess
import tempfile
from types import SimpleNamespace

import trio

from econode.exec.folders.chunking import cut_bytes
from econode.exec.folders.receiving.undoing import undo
from econode.exec.folders.workspace_files import WorkspaceFiles, note_workspace
from econode.exec.formats import messages
from econode.exec.formats.manifest import encode_manifest, make_key, split_keys
from econode.exec.formats.messages import STDERR, STDOUT
from econode.exec.formats.states import RunState
from econode.exec.workspaces.step import StepOptions, WorkspaceStep
from node.exec.seller.steps.step_requests import StepServer, _Host
from node.exec.seller.storage import BuyerStorage
from node.sandbox.containers import steps
from tests.exec.trips import OPENED, Trip


class PlainSteps(steps.Steps):
    """Runs each step to its end at once, in the seller's copy."""

    async def start(self, command, has_input, is_merged):
        step = steps.StartedStep(None)
        with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
            files = {STDOUT: output, STDERR: errors}
            streams = {"stdout": output, "stderr": errors}
            code = subprocess.call(["sh", "-c", command], cwd=self._spec.path, **streams)
            for stream, file in files.items():
                file.seek(0)
                step.outputs[stream] = os.dup(file.fileno())
        step.note_exit(code)
        return step


class Workshop:
    """A way for the workspace oracle. It is also the seller, and that one's storage."""

    peer = name = "bob"

    def __init__(self, top, patch, script, is_trusted=False):
        self.trip = trip = Trip(top, script)
        self.folder, self.is_trusted = trip.home, lambda: is_trusted
        self.output = bytearray()
        trip.screen.write = lambda stream, data: self.output.extend(data * (stream == STDOUT))
        trip.send()
        trip.screen.read()
        note_workspace(trip.job.shipment, trip.job.id)
        self.link = SimpleNamespace(job=trip.job.id)
        self.files = WorkspaceFiles(trip.project, trip.job.id)
        scratch = trip.home.with_name("scratch")
        self.space = BuyerStorage(scratch, {})
        OPENED.callback(self.space.store.close)
        self.space.store = trip.store
        (scratch / "steps").mkdir()
        patch.setattr(steps, "STEPS_FOLDER", scratch / "steps")
        recipe, chunks = cut_bytes(encode_manifest(trip.job.shipment.entries.values()))
        trip.store.put(chunks)
        self.run = HostedRun(trip.job.checkout, recipe)
        spec = SimpleNamespace(scratch=scratch, path=str(trip.there), has_host_system=True)
        container = SimpleNamespace(steps=PlainSteps(spec, None, None), shells=None)
        container.is_killed, container.ended_sessions = False, []
        self.host = _Host(self.run, SimpleNamespace(idle_s=600), container, 0)
        self.server = StepServer.__new__(StepServer)
        self.server._storage, self.server._hosts = self, {self.run: self.host}

    # --- the seller -------------------------------------------------------------------------------

    def ask(self, request, kind):
        async def handle():
            async with trio.open_nursery() as self.host.nursery:
                return await self.server.handle(self.run, request)

        return messages.decode(messages.encode(trio.run(handle)), kind)

    def ask_all(self, requests, _):
        recipes = (messages.decode(data, messages.Get).recipe for data in requests)
        return [messages.Chunks(self.space.store.get(split_keys(x))) for x in recipes]

    def open_space(self, _):
        return self.space

    async def store_chunks(self, space, chunks):
        space.store.put({make_key(chunk): chunk for chunk in chunks})

    async def ensure_free_bytes(self, *_):
        pass

    async def collect(self, space, run):
        base = space.read_entries(run.record.manifests, run.record.inherited)
        return run.checkout.collect(base, (), 1 << 30, False, True)

    # --- the user ---------------------------------------------------------------------------------

    def step(self, script):
        self.output.clear()
        command = SimpleNamespace(seller=self, run=bytes(16))
        WorkspaceStep(command, self.files, self.trip.screen).run(
            StepOptions(["sh", "-c", script]), list
        )
        return self.output.decode(), self.trip.screen.read()

    def accept(self):
        return [entry.path for entry in self.trip.accept(".").applied]

    def undo(self):
        return [entry.path for entry in undo(self.trip.project, self.trip.job.id).applied]


class HostedRun:
    buyer, state, phase, container = b"", RunState.RUNNING, "", True
    save = is_paid = lambda _: True

    def __init__(self, checkout, recipe):
        self.checkout, self.collecting = checkout, trio.Lock()
        self.record = SimpleNamespace(manifests=(recipe,), inherited=b"", mounted=())
