"""Chooses how far floats may differ in an Executor's checks."""

import sys
from typing import NamedTuple

from econode.machine import package_index
from econode.runtime.function_call import TOLERANCE
from econode.values.closeness import FLOAT32_TOLERANCE


class Tolerances(NamedTuple):
    """The tolerances of one Executor, whose sellers all have the same architecture."""

    alike: float
    """Between two sellers, or two runs on this machine."""
    across: float
    """Between a seller and this machine."""


def choose_tolerances(named: float | None, sellers_machine: str) -> Tolerances:
    """Return the tolerance that the user has `named`, or else the defaults.

    Another processor or system rounds differently, and a Python float does not show whether it was
    computed in float32, as most losses and scores are.
    """
    if named is not None:
        return Tolerances(named, named)
    is_like_sellers = (sys.platform, package_index.MACHINE) == ("linux", sellers_machine)
    return Tolerances(TOLERANCE, TOLERANCE if is_like_sellers else FLOAT32_TOLERANCE)
