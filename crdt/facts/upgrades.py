"""Log records of a committee's upgrade to a new version of the consensus rules.

See `protocols/ledger/members/upgrades.py`.

Each member announces the versions that its software supports, and consents to a switch. Once a
quorum of q members has consented, the current epoch (period of fixed members and rules) ends, and
the next one uses the new version.
"""

from typing import Annotated

import msgspec

from crdt.moves import Fact
from identity.schema import Key

SEMANTICS_MAX = 65_535
Semantics = Annotated[int, msgspec.Meta(ge=1, le=SEMANTICS_MAX)]
"""A version of the rules by which operations are executed; every log begins with 1."""
Program = Annotated[str, msgspec.Meta(max_length=64)]
"""The release of a member's program as the member names it, for people to read."""


class SemanticsAnnounced(Fact, frozen=True, tag="semantics_announced"):
    """Records a member's announcement that its software supports every version of the consensus
    rules up to `semantics`."""

    account: Key
    semantics: Semantics
    program: Program


class UpgradeConsented(Fact, frozen=True, tag="upgrade_consented"):
    """Records that a member agreed to switch the committee to version `semantics` of the consensus
    rules.

    The consent that completes a quorum ends the epoch. The `EpochBegan` record that follows names
    the version that holds from then on.
    """

    account: Key
    semantics: Semantics
