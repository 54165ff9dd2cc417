"""Makes the order for a command, for every interface. It does no I/O."""

import os
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from econode.exec.describe.options import Options
from econode.exec.formats.messages import Done, Order
from econode.exec.formats.queue_messages import NO_BID
from econode.exec.formats.revisions import REVISION
from econode.exec.formats.steps import WORKSPACE_ARGV
from econode.exec.pack.environment import Environment
from econode.machine.machine_size import count_cores
from econode.schemas.commands import CommandBid


class Zone(NamedTuple):
    """The value of TZ, and the rule that replaces it at a seller which lacks that zone."""

    name: str
    rule: str


class CommandSite(msgspec.Struct, frozen=True):
    """The surroundings of a command at one seller. Its project appears at `path`."""

    path: bytes
    environment: Environment
    zone: Zone
    working_folder: bytes = b""
    git_programs: str = ""
    umask: int = 0


def borrows_cores(options: Options) -> bool:
    """Only a single command does. The runs of a check need equal cores, for equal sums."""
    is_single = options.each is None and not options.is_checked
    return options.cores is None and is_single


def count_cores_to_buy(options: Options, bid: CommandBid) -> int:
    """The cores of a single command's purchase."""
    return bid.cores if borrows_cores(options) else options.cores or bid.free_cores or bid.cores


def _allow_mpi_ranks(count: int) -> dict[str, str]:
    """Open MPI counts CPUs at each `mpirun`, and borrowed ones may be gone by then.

    Its release 5 binds no rank if it may oversubscribe, so each would get more threads than at
    home. With slots and a mapping by node, it binds them whenever the CPUs suffice.
    """
    return {
        "OMPI_MCA_rmaps_base_oversubscribe": "1",  # for release 4
        "PRTE_MCA_prte_set_default_slots": str(count),
        "PRTE_MCA_rmaps_default_mapping_policy": "node",
        "OMPI_MCA_mpi_yield_when_idle": "1",  # ranks may come to share a CPU
    }


def make_order(
    options: Options,
    job: bytes,
    bid: CommandBid,
    terms: Done,
    site: CommandSite,
    argv: Sequence[str],
    variables: Mapping[str, str],
    **fields: Any,
) -> Order:
    """`argv` and `variables` are those of this run. `fields` name its files and its streams."""
    environment = site.environment
    borrows = borrows_cores(options)
    pairs = {
        **environment.variables,
        **({"PYTHONUNBUFFERED": "1"} if options.is_detached else {}),
        **(_allow_mpi_ranks(max(bid.cores, count_cores())) if borrows else {}),
        **variables,
        **options.variables,
        "TZ": site.zone.name,
    }
    words = tuple(map(os.fsencode, WORKSPACE_ARGV if options.idle_s else argv))
    return Order(
        job=job,
        argv=words,
        path=site.path,
        environment=environment.description,
        tools=environment.tools,
        variables={os.fsencode(name): os.fsencode(value) for name, value in pairs.items()},
        revision=REVISION,
        working_folder=site.working_folder,
        mounts=environment.mounts,
        scratch_folders=environment.scratch_folders,
        programs=os.fsencode(site.git_programs),
        image=environment.image,
        entry_point=tuple(map(os.fsencode, environment.entry_point)),
        system=environment.system,
        account=environment.account,
        zone_rule=site.zone.rule,
        umask=site.umask,
        borrows=borrows,
        idle_s=options.idle_s,
        gpus=options.gpus if terms.gpus else 0,
        rate=round(1_000 * bid.rate),
        bid=options.bid or NO_BID,
        time_limit_s=options.time_limit_s,
        may_retry=options.may_retry,
        is_checked=options.is_checked,
        has_terminal=options.has_terminal,
        has_forwarded_ports=bool(options.ports),
        **fields,
    )
