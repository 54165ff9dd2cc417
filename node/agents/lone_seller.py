"""Lets a node run a buyer's functions (the capability `native`) when it is the only seller.

Results of `native` are checked by comparing two sellers' results within a tolerance, so the
committee awards such a task only if there are two sellers. A seller can offer a capability with
only one kind of checking. So this module offers the same sandbox under a second name with the
checking kind `accepted`, where the buyer accepts the result and no second seller is needed.
"""

import logging

from msgspec.structs import replace

from crdt.facts.resources import SERVED_MAX
from econode.runtime.function_call import ACCEPTED_CAPABILITY
from node.home.config import CAPABILITIES_MAX, Config
from node.logger.lines import about
from node.native import promise as native

logger = logging.getLogger("econode.agent")


def add_accepted_native(config: Config) -> Config:
    """Add a copy of `native` as `accepted` work to the config, with the same prices and buyers."""
    by_name = {entry.name: entry for entry in config.capability}
    original = by_name.get(native.NAME)
    if original is None or original.target != native.TARGET or ACCEPTED_CAPABILITY in by_name:
        return config
    twin = replace(original, name=ACCEPTED_CAPABILITY, verification="accepted", tolerance=None)
    entries = (*config.capability, twin)
    if (
        len(entries) > CAPABILITIES_MAX
        or sum(len(entry.buyers or ()) for entry in entries) > SERVED_MAX
    ):
        message = "capability %s is not offered: config.toml names too many capabilities or buyers"
        logger.warning(message, twin.name, extra=about("capability_away"))
        return config
    return replace(config, capability=entries)
