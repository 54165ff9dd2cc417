"""Leaves a waiting detached command with the user's node, so that it can move to another seller."""

from contextlib import suppress

from econode.exec import routes, transfer
from econode.exec.describe.options import Options
from econode.exec.display import format_bytes
from econode.exec.job import OpenJob
from econode.exec.pack.environment import SNAPSHOT_BYTES_MAX
from econode.exec.pack.packer import Packer
from econode.exec.pack.payload import PackedJob, SellerPayload
from econode.exec.place.auction import Ranking
from econode.exec.place.candidates import Candidate
from econode.exec.place.placer import Placer
from econode.exec.run.purchase import Upload, order_upload
from econode.formats.commands import messages
from econode.formats.commands.manifest import count_bytes
from econode.problem import Problem
from econode.schemas.starts import Spare, StartPlan


def leave_fallbacks(
    job: OpenJob,
    placer: Placer,
    packer: Packer,
    ranking: Ranking,
    packed_job: PackedJob,
    has_input: bool,
) -> None:
    """Say whether the command can move, if there is another partner. Raises Problem or OSError."""
    options = job.options
    (bought,) = packed_job.payloads
    rivals = [
        bid
        for bid in ranking.bids
        if bid.peer != bought.candidate.peer
        and packer.may_join(packed_job, bid.peer, options.is_confirmed)
    ]
    if not rivals:
        return
    if obstacle := _find_obstacle(bought, has_input):
        job.display.print_status(f"it stays in that queue, since {obstacle}")
        return
    usable = []
    for bid in rivals:
        with suppress(Problem):  # the auction would have passed over it, too
            rival = placer.check(bid, options.argv[0])
            usable += [rival] if _is_equal(options, rival, bought.candidate) else []
    if not usable:
        return
    payloads = [*(packer.admit(packed_job, rival) for rival in usable), bought]
    fallbacks = tuple(_make_fallback(job, packer, payload) for payload in payloads)
    packer.note_recipients(packed_job, usable)
    job.link.call(routes.PLAN_START, StartPlan(spares=fallbacks), prefix=job.link.job)
    names = ", ".join(rival.seller.name for rival in usable)
    job.display.print_status(f"while your node is on, it moves to {names} if that is free first")


def _make_fallback(job: OpenJob, packer: Packer, payload: SellerPayload) -> Spare:
    shipment, seller = payload.shipment, payload.candidate.seller
    depot = seller.to_depot()
    included = packer.upload_surroundings(payload, seller, depot)
    manifest = transfer.upload(depot, shipment.entries.values(), shipment.open_chunks, None)
    encoded = messages.encode(order_upload(job, Upload(payload, manifest, included)))
    return Spare(seller.peer, encoded, job.options.cores, job.options.memory_bytes)


def _find_obstacle(bought: SellerPayload, has_input: bool) -> str | None:
    shipment = bought.shipment
    if bought.candidate.terms.has_folders:
        return "it may need a folder that this partner grants"
    if has_input:
        return "only this partner has its standard input"
    if bought.environment.system is not None:
        return "only this partner has all of your system or image"
    entries = [*shipment.entries.values(), *shipment.scan.list_included()]
    entries += bought.environment.entries.values()
    if count_bytes(b"".join(entry.recipe for entry in entries)) > SNAPSHOT_BYTES_MAX:
        return f"your node keeps at most {format_bytes(SNAPSHOT_BYTES_MAX)} of a waiting job"
    return None


def _is_equal(options: Options, rival: Candidate, winner: Candidate) -> bool:
    """Whether a seller would give the command all that the winner does."""
    here, there = winner.terms, rival.terms
    lacks_gpu = here.gpus and not there.gpus and options.gpus != 0
    if lacks_gpu or (here.has_network and not there.has_network):
        return False
    return rival.system is None
