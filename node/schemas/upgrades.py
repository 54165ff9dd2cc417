"""Answers and requests of the local API about versions of the semantics."""

from crdt.facts import Semantics
from node.schemas.answer import Answer


class UpgradeMember(Answer, frozen=True):
    """What a member announced: its program executes versions up to `semantics` (1 without an
    announcement); `program` names its release. `consents` is the version that it wants to switch
    to."""

    peer_id: str
    semantics: int
    program: str
    consents: int | None


class Version(Answer, frozen=True):
    """A version of the semantics. `changes` is what came with it, where this program knows it;
    `epoch` is the first one in which it held in this committee, after entry `position`, where
    that epoch is still remembered."""

    semantics: int
    changes: str | None
    epoch: int | None
    position: int | None


class Upgrades(Answer, frozen=True):
    """`semantics` is in force in `epoch`, after entry `start`; this node runs `program`, which
    executes versions up to `supported`. `q` members, who announced it, switch to a newer one."""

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


class UpgradeRequest(Answer, frozen=True, forbid_unknown_fields=True):
    """A version to consent to."""

    semantics: Semantics
