"""Runs buyers' scripts and WASI modules in the built-in sandboxes.

Their computation is metered and sold as "fuel"; the task's lease (its time allowance) sets how much
a run gets.
"""

from econode.agents.calling import RunFailed
from node.agents.work.items import RunResult
from node.agents.work.runners.base import CapabilityRun, CapabilityRunner
from node.agents.work.runners.functions import Functions
from node.home.capability import CapabilitySpec
from node.scripts.forms import FUELLED, compute_sold_s, refuse_unpaid
from node.scripts.python import ENDED_BY_SANDBOX


class Sandboxed(Functions):
    bounds_addresses = True
    call_several = CapabilityRunner.call_several  # no batching: one input per call

    def handles(self, spec: CapabilitySpec) -> bool:
        return spec.target in FUELLED

    async def call(self, run: CapabilityRun, data: bytes) -> RunResult:
        if isinstance(result := await super().call(run, data), RunFailed):
            result.rejection = None  # a script's errors are part of its result
        return result

    def find_refusal(self, run: CapabilityRun, data: bytes) -> RunResult | None:
        return refuse_unpaid(str(run.spec.target), data, run.lease_ms)

    def get_wall_s(self, run: CapabilityRun) -> float:
        return run.limits.wall_s + compute_sold_s(run.spec.target, run.lease_ms)

    def counts_for_health(self, result: RunResult) -> bool:
        return isinstance(result, bytes) or ENDED_BY_SANDBOX not in result.detail
