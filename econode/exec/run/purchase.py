"""Sends a single command's payload to its seller, and buys the run."""

import os
from contextlib import suppress

import msgspec

from econode.exec import transfer
from econode.exec.describe.option import Interface
from econode.exec.job import OpenJob
from econode.exec.pack.packer import Packer
from econode.exec.pack.payload import SellerPayload
from econode.exec.place.auction import Ranking
from econode.exec.place.candidates import Candidate
from econode.exec.run import standard_input
from econode.exec.run.orders import borrows_cores, count_cores_to_buy
from econode.exec.run.project_site import order_payload
from econode.exec.run.remote_command import RemoteCommand
from econode.folders.baseline import note_attendant, note_mcp_job
from econode.folders.project import FileChanged
from econode.formats.commands.messages import Order
from econode.machine.machine_size import count_cores
from econode.schemas.commands import CommandBid
from econode.text.quantities import format_count
from econode.text.wording import Text, flag, join

_SCANS_MAX = 3
_CLEARLY_BIGGER = 2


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


def announce_award(job: OpenJob, ranking: Ranking, winner: Candidate, starts_later: bool) -> None:
    options = job.options
    bid, name = winner.bid, winner.seller.name
    cores = count_cores_to_buy(options, bid)
    where = f"will run at {name}, which is busy," if bid.wait_s else f"runs at {name}"
    where = f"will run at {name}" if starts_later else where
    terms = _describe_terms(bid, cores, borrows_cores(options), starts_later)
    parts = [f"job {job.short_id} {where} " + terms, ranking.explain_win(bid)]
    is_intended = options.on is not None or winner.terms.gpus
    if not is_intended and (own_cores := count_cores()) >= _CLEARLY_BIGGER * bid.cores:
        parts.append(f"this machine has {own_cores} cores, and may be quicker than {name}")
    job.display.print_status(join("; ", [*parts, winner.describe_limits(options)]))
    job.note_award(ranking, bid)


def _describe_terms(bid: CommandBid, cores: int, borrows: bool, starts_later: bool = False) -> Text:
    rate = bid.rate
    size: Text = format_count(cores, "core")
    price = f"{3_600 * rate * cores:,.0f} credits an hour"
    if borrows and cores > 1:
        size = _describe_borrowing(bid, starts_later)
        price = f"{3_600 * rate:,.0f} credits an hour for each busy one"
    return "on " + size + f", for {price if rate else 'free'}"


def _describe_borrowing(bid: CommandBid, starts_later: bool) -> Text:
    """A command starts on the cores that other work leaves, whether that gave a number or not."""
    if starts_later or bid.wait_s or not bid.free_cores:
        return f"those of its {bid.cores} cores that are then free"
    size = "1 core" if bid.free_cores == 1 else f"up to {bid.free_cores} cores"
    if bid.free_cores < bid.cores:
        waiting = flag("--cores", bid.cores) + " waits for all"
        return f"{size} (other work is using the rest; " + waiting + ")"
    return size
