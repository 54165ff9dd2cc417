"""Routes of the local API for commands."""

from econode.schemas.commands import (
    CheckReport,
    CheckStanding,
    CommandBids,
    CommandLog,
    CommandUsage,
    JobCover,
    MachineQueue,
    Queues,
)
from econode.schemas.jobs import JobShown
from econode.schemas.starts import StartPlan, StartShown
from econode.schemas.sweeps import SweepDuties, SweepPlan, SweepReceipt, SweepShown, SweepTurn
from node.exec.schemas import (
    CommandChanges,
    CommandOrder,
    CommandOutput,
    StepOrder,
    StepOutput,
)
from node.routes.route import Route

BIDS = Route("GET", "/v1/commands/bids", CommandBids, right="trade", problems=(409,))
START = Route(
    "POST",
    "/v1/commands",
    JobShown,
    right="trade",
    repeat="adds",
    body=CommandOrder,
    body_bytes_max=1 << 20,
    problems=(404, 409, 502),
)
OUTPUT = Route("GET", "/v1/jobs/{prefix}/output", CommandOutput, right="trade", problems=(502,))
START_STEP = Route(
    "POST",
    "/v1/jobs/{prefix}/steps",
    StepOutput,
    right="trade",
    repeat="adds",
    body=StepOrder,
    body_bytes_max=1 << 20,
    problems=(409, 502),
)
STEP = Route("GET", "/v1/jobs/{prefix}/steps/{step}", StepOutput, right="trade", problems=(502,))
KILL_STEP = Route(
    "POST",
    "/v1/jobs/{prefix}/steps/{step}/cancel",
    JobShown,
    right="trade",
    repeat="harmless",
    problems=(409, 502),
)
CHANGES = Route("GET", "/v1/jobs/{prefix}/changes", CommandChanges, right="trade", problems=(502,))
FILES = Route("GET", "/v1/jobs/{prefix}/files", bytes, right="trade", problems=(502,))
LOG = Route("GET", "/v1/jobs/{prefix}/log", CommandLog, right="trade", problems=(502,))
USAGE = Route("GET", "/v1/jobs/{prefix}/usage", CommandUsage, right="trade")
COVER = Route(
    "POST", "/v1/jobs/{prefix}/cover", JobCover, right="trade", repeat="harmless", replay="never"
)
SWEEP = Route("GET", "/v1/jobs/{prefix}/sweep", SweepShown, right="trade")
BEGIN_SWEEP = Route(
    "PUT",
    "/v1/jobs/{prefix}/sweep",
    SweepShown,
    right="trade",
    repeat="harmless",
    replay="never",
    body=SweepPlan,
    body_bytes_max=64 << 20,
    problems=(507,),
)
SWEEP_RECEIPT = Route(
    "PUT",
    "/v1/jobs/{prefix}/sweep/receipt",
    SweepShown,
    right="trade",
    repeat="harmless",
    replay="never",
    body=SweepReceipt,
)
SWEEP_TURN = Route(
    "PUT",
    "/v1/jobs/{prefix}/sweep/turn",
    SweepDuties,
    right="trade",
    repeat="harmless",
    replay="never",
    body=SweepTurn,
    body_bytes_max=16 << 20,
    problems=(507,),
)
PLAN_START = Route(
    "PUT",
    "/v1/jobs/{prefix}/start",
    StartShown,
    right="trade",
    repeat="harmless",
    replay="never",
    body=StartPlan,
    body_bytes_max=128 << 20,
    problems=(409, 507),
)
CHECKS = Route(
    "PUT",
    "/v1/jobs/{prefix}/checks",
    CheckStanding,
    right="trade",
    repeat="harmless",
    replay="never",
    body=CheckReport,
)
QUEUES = Route("GET", "/v1/queue", Queues, right="read")
DRAIN = Route(
    "POST", "/v1/queue/drain", MachineQueue, right="operate", repeat="harmless", replay="never"
)
CANCEL_GUEST = Route(
    "POST", "/v1/queue/{prefix}/cancel", MachineQueue, right="operate", repeat="harmless"
)
