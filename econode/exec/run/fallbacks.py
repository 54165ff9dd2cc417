"""Makes the orders by which the user's node moves a waiting detached command to another seller."""

from econode.exec import transfer
from econode.exec.describe.options import Options
from econode.exec.display import format_bytes
from econode.exec.formats import messages
from econode.exec.formats.manifest import count_bytes
from econode.exec.link import NodeLink
from econode.exec.pack.environment import SNAPSHOT_BYTES_MAX
from econode.exec.pack.payload import SellerPayload
from econode.exec.place.candidates import Candidate
from econode.exec.run.purchase import order_upload
from econode.exec.run.upload import UploadedPayload, Uploader
from econode.schemas.starts import FallbackOrder


def make_fallback(
    options: Options, link: NodeLink, uploader: Uploader, payload: SellerPayload
) -> FallbackOrder:
    """Store a payload at the user's node, and return its order. Raises Problem or OSError."""
    shipment, seller = payload.shipment, payload.candidate.seller
    depot = seller.to_depot()
    included = uploader.upload_surroundings(payload, seller, depot)
    manifest = transfer.upload(depot, shipment.entries.values(), shipment.open_chunks, None)
    encoded = messages.encode(
        order_upload(options, link, UploadedPayload(payload, manifest, included))
    )
    return FallbackOrder(seller.peer, encoded, options.cores, options.memory_bytes)


def explain_immovable(bought: SellerPayload, has_input: bool) -> str | None:
    """Why a command must stay at its seller; None if it can move."""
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


def is_equal(options: Options, rival: Candidate, winner: Candidate) -> bool:
    """Whether a seller would give the command all that the winner does."""
    here, there = winner.terms, rival.terms
    lacks_gpu = here.gpus and not there.gpus and options.gpus != 0
    if lacks_gpu or (here.has_network and not there.has_network):
        return False
    return rival.system is None
