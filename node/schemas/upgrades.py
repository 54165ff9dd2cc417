"""API schemas for versions of the rules."""

from crdt.facts import Semantics
from node.schemas.answer import Answer


class UpgradeMember(Answer, frozen=True):
    """A member's announcement: its program supports versions up to `semantics` (1 if it announced
    nothing), and `program` names its release. `consents` is the version to which it has agreed to
    switch."""

    peer_id: str
    semantics: int
    program: str
    consents: int | None


class Version(Answer, frozen=True):
    """A version of the rules. `changes` describes it, if this program knows it. `epoch` is this
    committee's first epoch under it, starting after entry `position`, if that epoch is still on
    record."""

    semantics: int
    changes: str | None
    epoch: int | None
    position: int | None


class Upgrades(Answer, frozen=True):
    """The upgrade status of a committee. Version `semantics` applies in `epoch`, after entry
    `start`. This node runs `program`, which supports versions up to `supported`. Switching to a
    newer version takes `q` members that announced it."""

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
    """A request to consent to a version of the rules."""

    semantics: Semantics
