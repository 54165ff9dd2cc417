"""Facts about fees."""

from crdt.moves import Fact
from identity.schema import Amount, Digest, Key


class Charged(Fact, frozen=True, tag="charged"):
    """The fee of an operation that caused no other fact; `operation` is its digest."""

    operation: Digest


class FeesShared(Fact, frozen=True, tag="fees_shared"):
    """The treasury was shared among these members, `share` credits each. `returned` is the part
    that came from burned credits: only a fixed fraction of all credits may stay burned, and the
    excess is shared too."""

    members: tuple[Key, ...]
    share: Amount
    returned: Amount
