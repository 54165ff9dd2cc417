"""Decides from a bid and a probe's response whether a seller suits a command. It does no I/O."""

import os
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from econode.exec.describe.options import Options
from econode.exec.display import format_bytes
from econode.exec.formats.messages import Done
from econode.exec.formats.revisions import REVISION_MIN, REVISION_OF_OWN_FOLDERS, TOO_OLD
from econode.machine.platforms import MACHINE
from econode.problem import Problem
from econode.project.ignoring import IGNORE_FILE
from econode.project.target import TargetPlatform
from econode.schemas.commands import CommandBid
from econode.text.memory_sizes import format_memory_size
from econode.text.quantities import format_count, render_duration
from econode.text.wording import Text, flag


class Objection(NamedTuple):
    """Why a seller cannot run a command."""

    reason: Text
    remedy: Text = ""


def vet_seller(
    options: Options,
    bid: CommandBid,
    terms: Done | None = None,
    description: bytes = b"",
) -> Objection | None:
    """Without `terms`, only the bid is judged. `description` is that of the packages."""
    if obstacle := find_obstacle(bid, options.cores, options.memory_bytes):
        return Objection(obstacle)
    if terms is None:
        return None
    if objection := vet_release(terms.revision):
        return objection
    if (options.gpus or 0) > terms.gpus:
        remedy = "its owner grants GPUs by `econode peers --grant NAME --gpu`"
        return Objection(f"it gives you {format_count(terms.gpus, 'GPU')}", remedy)
    if options.time_limit_s > terms.time_limit_s > 0:
        limit = render_duration(1_000 * terms.time_limit_s)
        return Objection(f"it stops a command after {limit}", "lower " + flag("--time"))
    return vet_driver(terms, description) if options.gpus else None


def vet_release(revision: int) -> Objection | None:
    if revision < REVISION_MIN:
        return Objection(f"it {TOO_OLD}", "ask its owner to upgrade it, and to restart its node")
    return None


def vet_driver(terms: Done, description: bytes) -> Objection | None:
    """Whether the described packages could not use the seller's GPU."""
    if terms.cuda is None or not description:
        return None
    from econode.exec.environments.cuda_needs import explain_cuda_mismatch  # slow to import

    if (mismatch := explain_cuda_mismatch(description, terms.cuda)) is None:
        return None
    remedy = f"install a build for CUDA {terms.cuda[0]} here, or ask its owner for a newer driver"
    return Objection(mismatch, remedy)


def vet_room(options: Options, terms: Done, size: int) -> Objection | None:
    """Whether an image of this size must go whole, and cannot fit."""
    room = terms.room_bytes
    if room is None or size <= room or not explain_whole_copy(options, terms):
        return None
    reason = f"it has room for {format_bytes(room)}, and the image has {format_bytes(size)}"
    return Objection(reason, "have its owner free the disk or raise [storage] command_bytes_max")


def require_room(rooms: Sequence[int | None], is_sweep: bool, sizes: Mapping[bytes, int]) -> None:
    """Refuse files for which no seller has room, before they are read. Raises Problem.

    A sweep's files may be divided among its runs, so only the largest must fit.
    """
    if not (sizes and rooms) or None in rooms:
        return
    room = max(filter(None, rooms), default=0)
    largest = max(sizes, key=sizes.__getitem__)
    if (size := sizes[largest] if is_sweep else sum(sizes.values())) > room:
        detail = f"the files have at least {format_bytes(size)}, and a partner has room for at most"
        detail += f" {format_bytes(room)}; the largest has {format_bytes(sizes[largest])}"
        remedy = f"name it in {IGNORE_FILE}, or have the partner's owner free the disk or raise"
        remedy += " [storage] command_bytes_max"
        raise Problem("too-large", detail, where=os.fsdecode(largest), remedy=remedy)


def find_obstacle(bid: CommandBid, cores: int | None, memory_bytes: int) -> str:
    """Why a bid rules out a command of this size; empty if it does not."""
    if bid.obstacle:
        return bid.obstacle
    if (cores or 1) > bid.cores:
        return f"it shares only {format_count(bid.cores, 'core')}"
    if memory_bytes > bid.memory_bytes:
        return f"it gives a command at most {format_memory_size(bid.memory_bytes)}"
    return ""


def explain_whole_copy(options: Options, terms: Done) -> str:
    """Why all of an image must go before the start; empty if it need not."""
    return "the job is detached" if options.is_detached else terms.fuse_obstacle


def explain_whole_system(options: Options, terms: Done) -> str:
    """Likewise for a system. A detached command that can begin at once gets the rest meanwhile."""
    is_alone = options.each is None and not (options.after or options.idle_s)
    if is_alone and terms.revision >= REVISION_OF_OWN_FOLDERS:
        return terms.fuse_obstacle
    return explain_whole_copy(options, terms)


def read_target(machine: str, response: Done) -> TargetPlatform:
    """A seller's platform, from the processor in its bid and its response to a probe."""
    return TargetPlatform(
        machine or MACHINE,
        response.glibc,
        response.has_gpu,
        response.channels,
        response.lacking,
        response.cuda,
        response.linux,
        response.microarchitecture,
    )
