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
class Endpoint(Generic[_T]):
    method: str
    path: str
    response: type[_T]


OPEN = Endpoint("POST", "/v1/jobs", JobShown)
REPORT = Endpoint("PUT", "/v1/jobs", JobShown)
LIST = Endpoint("GET", "/v1/jobs", JobPage)
SHOW = Endpoint("GET", "/v1/jobs/{prefix}", JobShown)
CANCEL = Endpoint("POST", "/v1/jobs/{prefix}/cancel", JobShown)
COVER = Endpoint("POST", "/v1/jobs/{prefix}/cover", JobCover)
SWEEP = Endpoint("GET", "/v1/jobs/{prefix}/sweep", SweepShown)
BEGIN_SWEEP = Endpoint("PUT", "/v1/jobs/{prefix}/sweep", SweepShown)
SWEEP_RECEIPT = Endpoint("PUT", "/v1/jobs/{prefix}/sweep/receipt", SweepShown)
SWEEP_TURN = Endpoint("PUT", "/v1/jobs/{prefix}/sweep/turn", SweepDuties)
PLAN_START = Endpoint("PUT", "/v1/jobs/{prefix}/start", StartShown)
CHECKS = Endpoint("PUT", "/v1/jobs/{prefix}/checks", CheckStanding)
BIDS = Endpoint("GET", "/v1/commands/bids", CommandBids)
NAMES = Endpoint("GET", "/v1/names", Names)
TRUSTED = Endpoint("GET", "/v1/trusted", Trusted)
AGREE = Endpoint("PUT", "/v1/sharing", SharingState)
