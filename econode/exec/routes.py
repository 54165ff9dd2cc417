"""The routes of the node's API that commands use. The node's features declare their rights."""

from dataclasses import dataclass
from typing import Generic, TypeVar

from econode.schemas.commands import CheckStanding, CommandBids, JobCover
from econode.schemas.jobs import JobPage, JobShown
from econode.schemas.peers import Names, Trusted
from econode.schemas.sharing import SharingState
from econode.schemas.starts import StartShown
from econode.schemas.sweeps import SweepDuties, SweepShown

_T = TypeVar("_T")


@dataclass(frozen=True)
class NodeEndpoint(Generic[_T]):
    method: str
    path: str
    response: type[_T]


OPEN = NodeEndpoint("POST", "/v1/jobs", JobShown)
REPORT = NodeEndpoint("PUT", "/v1/jobs", JobShown)
LIST = NodeEndpoint("GET", "/v1/jobs", JobPage)
SHOW = NodeEndpoint("GET", "/v1/jobs/{prefix}", JobShown)
CANCEL = NodeEndpoint("POST", "/v1/jobs/{prefix}/cancel", JobShown)
COVER = NodeEndpoint("POST", "/v1/jobs/{prefix}/cover", JobCover)
SWEEP = NodeEndpoint("GET", "/v1/jobs/{prefix}/sweep", SweepShown)
BEGIN_SWEEP = NodeEndpoint("PUT", "/v1/jobs/{prefix}/sweep", SweepShown)
SWEEP_RECEIPT = NodeEndpoint("PUT", "/v1/jobs/{prefix}/sweep/receipt", SweepShown)
SWEEP_TURN = NodeEndpoint("PUT", "/v1/jobs/{prefix}/sweep/turn", SweepDuties)
PLAN_START = NodeEndpoint("PUT", "/v1/jobs/{prefix}/start", StartShown)
CHECKS = NodeEndpoint("PUT", "/v1/jobs/{prefix}/checks", CheckStanding)
BIDS = NodeEndpoint("GET", "/v1/commands/bids", CommandBids)
NAMES = NodeEndpoint("GET", "/v1/names", Names)
TRUSTED = NodeEndpoint("GET", "/v1/trusted", Trusted)
AGREE = NodeEndpoint("PUT", "/v1/sharing", SharingState)
