"""Sends a single command's payload to its seller, and buys the run."""

import os
from contextlib import suppress

import msgspec

from econode.exec import transfer
from econode.exec.describe.option import Interface
from econode.exec.job import OpenJob
from econode.exec.pack.packer import Packer
from econode.exec.pack.payload import SellerPayload
from econode.exec.run import standard_input
from econode.exec.run.orders import count_cores_to_buy
from econode.exec.run.project_site import order_payload
from econode.exec.run.remote_command import RemoteCommand
from econode.folders.baseline import note_attendant, note_mcp_job
from econode.folders.project import FileChanged
from econode.formats.commands.messages import Order

_SCANS_MAX = 3


class Upload(msgspec.Struct, frozen=True):
    """A payload at its seller, with the recipes of its two manifests."""

    payload: SellerPayload
    manifest: bytes
    included: bytes


class Purchase(msgspec.Struct, frozen=True):
    payload: SellerPayload
    order: Order
    command: RemoteCommand


def upload(job: OpenJob, packer: Packer, payload: SellerPayload) -> Upload:
    """A file may change between the scan and its upload. The project is then scanned again."""
    for _ in range(_SCANS_MAX - 1):
        with suppress(FileChanged):
            return _try_upload(job, packer, payload)
        payload = packer.rescan(payload)
    return _try_upload(job, packer, payload)


def _try_upload(job: OpenJob, packer: Packer, payload: SellerPayload) -> Upload:
    shipment, seller = payload.shipment, payload.candidate.seller
    included = packer.upload_surroundings(payload, seller)
    history = shipment.project.history
    source = shipment.open_unhashed_chunks
    entries, root = shipment.entries.values(), shipment.scope.root
    manifest = transfer.upload(seller, entries, source, job.display, history, root)
    return Upload(payload, manifest, included)


def buy(job: OpenJob, sent: Upload, follows: bool) -> Purchase:
    """The baseline is saved first, so `econode job fetch` works even if this process is killed."""
    options = job.options
    shipment, candidate = sent.payload.shipment, sent.payload.candidate
    has_input = not options.has_terminal and standard_input.has_input(job)
    order = order_upload(job, sent, has_input, follows)
    shipment.baseline.save(shipment.project.history, job.short_id)
    if not options.is_detached:
        note_attendant(shipment.project.history, job.short_id)
    if options.interface is Interface.MCP:
        note_mcp_job(shipment.project.history, job.short_id)
    if order.idle_s:
        from econode.folders.workspace_files import note_workspace

        note_workspace(shipment, job.short_id)
    command = RemoteCommand(candidate.seller)
    command.buy(order, count_cores_to_buy(options, candidate.bid), options)
    job.display.forward_signals(command.send_signal)
    if not (options.is_detached or order.idle_s):
        job.display.announce_attended(job.link.job)
    return Purchase(sent.payload, order, command)


def order_upload(
    job: OpenJob, sent: Upload, has_input: bool = False, follows: bool = False
) -> Order:
    """The order of a single command, with this process's streams."""
    options = job.options
    terminals = [] if options.is_detached else job.display.terminals
    variables = {}
    columns = rows = 0
    if terminals:
        variables["TERM"] = "dumb" if os.environ.get("TERM") == "dumb" else "xterm-256color"
        columns, rows = os.get_terminal_size(terminals[0])
    if options.has_terminal:
        from econode.exec.run.terminal import read_size

        rows, columns = read_size() or (0, 0)
        variables["PROMPT_TOOLKIT_NO_CPR"] = "1"  # nobody answers where the cursor is
    return order_payload(
        job,
        sent.payload,
        options.argv,
        variables,
        manifests=(sent.manifest,),
        included=sent.included,
        follows=follows,
        has_input=has_input,
        terminals=tuple(terminals),
        is_merged=not options.is_detached and os.path.sameopenfile(1, 2),
        size=(min(rows, 1_000), min(columns, 1_000)),
    )
