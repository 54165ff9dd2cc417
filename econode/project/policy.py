"""Decides whether a seller's change to one path arrives, or is held for the user to accept.

This is the table of docs/reference/projects.md. The caller has ruled out conflicts with this
machine's files.
"""

from dataclasses import dataclass
from enum import Enum, IntEnum, auto

from econode.project.file_kinds import FileKind


class HoldReason(Enum):
    """Why a change does not arrive. The values are stored."""

    OWN_SOURCE = "own-source"
    CODE = "code"
    OPAQUE = "opaque"
    UNKNOWN = "unknown"
    USER_FILE = "user-file"
    LINKED = "linked"
    SET = "set"
    CHANGED = "changed"
    WITHHELD = "withheld"
    OPEN = "open"

    @property
    def needs_name(self) -> bool:
        """Whether accepting the change overwrites the user's work, so that no yes covers it."""
        return self in (
            HoldReason.OWN_SOURCE,
            HoldReason.CHANGED,
            HoldReason.WITHHELD,
            HoldReason.OPEN,
        )


class VersionOrigin(Enum):
    """Who made this machine's version of a path."""

    ABSENT = auto()
    RUN = auto()
    RUN_THEN_USER = auto()
    USER = auto()


class Approval(IntEnum):
    """How far the user's earlier yes covers a place. The values are stored."""

    NONE = 0
    RESULTS = 1
    GENERATED_CODE = 2


@dataclass(frozen=True, slots=True)
class FileChange:
    """`kind` is the riskier one of the old and the new version."""

    kind: FileKind
    origin: VersionOrigin
    is_deletion: bool = False
    is_own_source: bool = False
    replaces_result: bool = False
    """Whether the old version is a checkpoint or part of a store, whatever the seller sent."""
    is_linked: bool = False
    """Whether the path lies outside the project, behind a link."""


@dataclass(frozen=True, slots=True)
class Rights:
    """What the user allows one seller at one path."""

    is_trusted: bool = False
    is_output: bool = False
    may_replace_data: bool = False
    approval: Approval = Approval.NONE


def judge(change: FileChange, rights: Rights) -> HoldReason | None:
    """Why a change is held; None if it arrives."""
    is_beyond_rights = change.is_linked and not rights.is_output
    if rights.is_trusted and not is_beyond_rights:
        return None
    if change.is_own_source:
        return HoldReason.OWN_SOURCE
    if _is_approved(change, rights.approval):
        return None
    if change.kind is FileKind.CODE:
        return HoldReason.CODE
    if is_beyond_rights:
        return HoldReason.LINKED
    if change.kind is FileKind.OPAQUE:
        return HoldReason.OPAQUE
    if rights.is_output:
        return None
    if (
        change.origin is VersionOrigin.RUN
    ):  # to accept one version of a setting is not to accept the next
        return (
            HoldReason.UNKNOWN
            if change.kind is FileKind.SETTINGS and not change.is_deletion
            else None
        )
    if change.origin is VersionOrigin.ABSENT:
        return HoldReason.UNKNOWN if change.kind >= FileKind.SETTINGS else None
    if change.kind is FileKind.DATA and rights.may_replace_data and not change.is_deletion:
        return None
    return HoldReason.USER_FILE


def _is_approved(change: FileChange, approval: Approval) -> bool:
    if change.kind is FileKind.CODE:
        return approval is Approval.GENERATED_CODE
    if approval is Approval.NONE:
        return False
    # The user's own text may be settings, or source code in a language that is not listed.
    return change.origin is not VersionOrigin.USER or change.replaces_result
