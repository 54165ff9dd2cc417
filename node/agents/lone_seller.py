"""Lets a node that offers `native` serve a buyer that has no second seller.

The rules give a task with a tolerance only to two sellers, and an agent can offer one capability
in only one way. So the same sandbox is offered once more, as `accepted` work.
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
    """The configuration with that second offer, at the prices and for the buyers of the first."""
    named = {each.name: each for each in config.capability}
    first = named.get(native.NAME)
    if first is None or first.target != native.TARGET or ACCEPTED_CAPABILITY in named:
        return config
    twin = replace(first, name=ACCEPTED_CAPABILITY, verification="accepted", tolerance=None)
    entries = (*config.capability, twin)
    if len(entries) > CAPABILITIES_MAX or sum(len(x.buyers or ()) for x in entries) > SERVED_MAX:
        said = "capability %s is not offered: config.toml names too many capabilities or buyers"
        logger.warning(said, twin.name, extra=about("capability_away"))
        return config
    return replace(config, capability=entries)
