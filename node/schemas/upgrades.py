"""API schemas for upgrading a committee to a new version of the consensus rules."""

from crdt.facts import Semantics
from node.schemas.answer import Answer


class UpgradeMember(Answer, frozen=True):
    """One member's readiness for an upgrade: which versions of the consensus rules it supports, and
    which one it has agreed to switch to.

    It supports versions up to `semantics` (1 if it announced nothing), and has agreed to
    `consents`. `program` names its release.
    """

    peer_id: str
    semantics: int
    program: str
    consents: int | None


class Version(Answer, frozen=True):
    """One version of the consensus rules, and when the committee began to use it.

    `changes` describes it, if this program knows it. `epoch` is this committee's first epoch under
    it, starting after entry `position`, if that epoch is still on record.
    """

    semantics: int
    changes: str | None
    epoch: int | None
    position: int | None


class Upgrades(Answer, frozen=True):
    """Shows which version of the consensus rules a committee uses, and which versions its members
    support.

    Version `semantics` applies in `epoch`, after entry `start`. This node runs `program`, which
    supports versions up to `supported`. Switching to a newer version takes `q` members that
    announced it. While the committee could switch, `too_old` lists the connected partners whose
    programs lack version `supported`, and `unreachable` those that cannot be asked. Both cover the
    first 100 accounts.
    """

    committee: str
    semantics: int
    epoch: int
    start: int
    program: str
    supported: int
    n: int
    q: int
    members: tuple[UpgradeMember, ...]
    versions: tuple[Version, ...]
    too_old: tuple[str, ...] = ()
    unreachable: tuple[str, ...] = ()


class UpgradeRequest(Answer, frozen=True, forbid_unknown_fields=True):
    """A request that this member agree to switch its committee to a given version of the consensus
    rules."""

    semantics: Semantics
