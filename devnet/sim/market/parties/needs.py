"""Adds hardware to a simulated market: sellers' machines differ, and tasks have requirements.

Some sellers also serve only one buyer. Some tasks exclude a certain seller, and some refer to one
large file that they all share.
"""

import hashlib
import random

from msgspec import UNSET
from msgspec.structs import replace

from crdt.facts.resources import Needs, Resources
from crdt.facts.tasks import FileRef
from devnet.sim.market.parties.plan import Errand, MarketPlan, PlannedSeller, make_key

_GB = 10**9
_SHARED = FileRef(hashlib.sha256(b"market file").digest(), 500 * 10**6)


def add_needs(plan: MarketPlan) -> MarketPlan:
    """Return a copy of `plan` with random hardware for its sellers, and random requirements for its
    tasks. The plan must use version 5 of the rules or a later one from the start.
    """
    rng = random.Random(f"market/{plan.seed}/needs")
    traders = tuple(_equip(rng, plan, each) for each in plan.traders)
    errands = tuple(_narrow(rng, plan, each) for each in plan.errands)
    return replace(plan, traders=traders, errands=errands)


def _equip(rng: random.Random, plan: MarketPlan, trader: PlannedSeller) -> PlannedSeller:
    memory = rng.choice((4, 8, 8, 16, 16, 16)) * _GB
    resources = Resources(memory, memory, trader.workers, rng.randrange(4))
    is_choosy = not rng.randrange(8)
    return replace(trader, resources=resources, buyers=plan.requesters[:1] if is_choosy else ())


def _narrow(rng: random.Random, plan: MarketPlan, errand: Errand) -> Errand:
    needs = rng.choice((None, Needs(_GB), Needs(6 * _GB, 1), Needs(gpus=1)))
    avoid = () if rng.randrange(4) else (make_key(rng.choice(plan.traders).name),)
    files = (_SHARED,) if rng.randrange(2) else ()
    return replace(errand, needs=needs or UNSET, avoid=avoid or UNSET, files=files or UNSET)
