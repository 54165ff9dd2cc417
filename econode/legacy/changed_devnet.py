"""Keeps former parameters and attributes of `devnet`, the test network and simulators, working.

Each statement declares an adapter with a helper from `adapters.py`, for programs that were written
for an earlier release. In an adapter, `today` is the current function.
"""

from typing import Any

from econode.legacy.adapters import (
    Function,
    former_call,
    former_method,
    load,
    rename_parameters,
    reorder_parameters,
    serve_former_names,
)
from econode.legacy.changed_core import FIRST_SEMANTICS

serve_former_names("devnet.sim.market.parties.plan")

rename_parameters("devnet.sim.mutate:propose", seq="position")
rename_parameters("devnet.sim.promises:Promises.on_executed", seq="position")
reorder_parameters(
    "devnet.summary:Observed.__init__",
    "self nodes seed liars files plain seconds results histories violations heads roots banned "
    "messages rss_bytes restarted faults folder",
    when=lambda args, _: len(args) > 13 and isinstance(args[13], int),
)


@former_method("devnet.sim.market.referee.fold:LogFold.offering", "offers", is_property=True)
def _offering(self: Any) -> dict[bytes, bool]:
    return {agent: bool(capabilities) for agent, capabilities in self.offers.items()}


@former_call("devnet.sim.market.parties.plan:make_genesis")
def _make_genesis(
    today: Function, n: int, traders: int, requesters: int, spares: int, parameters: Any
) -> Any:
    return today(n, traders, requesters, spares, parameters, FIRST_SEMANTICS)


@former_call("devnet.sim.market.trial:draw_rules")
def _draw_rules(_today: Function, rng: Any) -> Any:
    """Draw a simulation's random parameters as earlier releases did, so that an old seed still
    gives the same parameters."""
    parameters = load("protocols.genesis:Parameters")
    dice = rng.randrange(4)
    if dice == 0:
        return parameters(
            halt_awards_min=4, halt_after_ms=1_000, halt_ms=20_000, price_interval_ms=5_000
        )
    if dice == 1:
        return parameters(auction_work_max=rng.choice((0, 100, 1_000, 3_000)))
    return parameters()
