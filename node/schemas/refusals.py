"""Turns the reason code with which a committee refused a request into an explanation and a
suggested fix."""

from crdt.facts import Rejected
from identity.errors import EconodeError
from node.features import import_from_features
from node.problem import Problem


class Rejection(EconodeError):
    """Raised when the committee processed a signed request and refused it."""

    def __init__(self, rejected: Rejected) -> None:
        super().__init__(
            f"{rejected.reason}: {rejected.detail}" if rejected.detail else rejected.reason
        )
        self.reason = rejected.reason
        self.detail = rejected.detail


_EXPLAINED = {
    "no_evidence": ("the two statements do not contradict each other", "see docs/protocol.md"),
    "already_punished": (
        "the offender's bond is already burned, and it is already banned",
        "nothing is left to do",
    ),
    "insufficient_credits": (
        "the account has too few free credits for the operation and its fee",
        (
            "check the balance with `econode stake show`; a task reserves its budget, bonus and"
            " verifiers' fees"
        ),
    ),
    "insufficient_bond": (
        "the amount exceeds the bond, not counting credits already being unbonded",
        "check the bond with `econode stake show`",
    ),
    "bond_needed": (
        "a member must keep member_bond_min bonded, and an agent with unfinished tasks bond_min",
        (
            "unbond less, leave the committee first (econode member leave), or wait for the tasks"
            " to end"
        ),
    ),
    "too_many_unbondings": (
        "an account can have at most eight unbondings in progress",
        "wait until one has finished: econode stake show",
    ),
    "too_few_verifiers": (
        "fewer than max(2, f+1) other members offer that capability, so results cannot be verified",
        (
            "ask more members to offer it ([[capability]] in their config.toml); if at least two"
            " other agents do, they can check each other with --checks spot"
        ),
    ),
    "duration_too_short": (
        "the deadline leaves no time for an auction and the work",
        "set a longer --deadline",
    ),
    "duration_too_long": ("the deadline is too far away", "set a shorter --deadline"),
    "unknown_task": ("the task has ended", "`econode task show` shows the outcome"),
    "not_requester": (
        "another account submitted the task",
        "`econode task show` shows the requester",
    ),
    "work_sealed": ("the task's work is done and awaits verification", "wait for the result"),
    "too_many_accounts": (
        "the committee has reached its limit of accounts",
        "pay an existing account",
    ),
    "too_many_tasks": ("too many tasks are in progress", "wait until some have ended"),
    "input_not_held": ("too few members have stored an input", "submit it again"),
    "already_member": ("this account is a member already", "see `econode member list`"),
    "not_a_member": ("this account is not a member", "see `econode member list`"),
    "own_membership": (
        "a member cannot vote on its own membership",
        "leave with `econode member leave`",
    ),
    "no_such_member": ("that account is not a member", "see `econode member list`"),
    "already_voted": ("this member has already cast that vote", "see `econode member list`"),
    "too_few_votes": (
        "fewer than a quorum of the members have voted for this account as the replacement",
        "ask them to run: econode member replace OLD NEW; econode member list shows who has voted",
    ),
    "account_closed": (
        "the members moved this account's seat and credits to another key",
        "use the home of that key",
    ),
    "bond_too_small": (
        "the bond is below the minimum for a member",
        "bond more with --bond N; the minimum is member_bond_min in the genesis",
    ),
    "committee_full": ("the committee has reached its limit of members", "wait until one leaves"),
    "epoch_full": (
        "too many membership changes were made in this epoch",
        "try again: the next epoch has begun",
    ),
    "semantics_passed": (
        (
            "the committee already follows that version of the rules or a newer one, and cannot go"
            " back"
        ),
        "see `econode upgrade status`",
    ),
    "semantics_missing": (
        "the committee follows a newer version of the rules than this program supports",
        "install a newer release of Econode: econode upgrade status",
    ),
    "not_announced": (
        "this node's program does not support that version",
        "install a release that does, and start it: it announces the version by itself",
    ),
    "too_few_announced": (
        "fewer than a quorum of the members run a program that supports that version",
        "have them install it first: econode upgrade status shows who has",
    ),
    "already_announced": ("this node has already announced that version", "nothing is left to do"),
    "newer_semantics": (
        "the other committee follows a newer version of the rules than this one",
        "upgrade this one, too: econode upgrade status",
    ),
    "members_needed": (
        "without this member, the committee would tolerate no faulty member or be empty",
        "have a new member join first: econode member join",
    ),
    "name_taken": (
        "a committee or a variable of that name exists or is proposed",
        "choose another name",
    ),
    "too_few_members": ("a committee needs at least four members", "add more with --member"),
    "duplicate_member": ("a member is named twice", "name each once"),
    "unknown_member": (
        "a proposed member has no account in this committee",
        "transfer some credits to it first",
    ),
    "banned_member": ("a member is banned for a proven offence", "choose other members"),
    "share_too_small": (
        "the bond is below the network's bond_min, or the free credits do not cover a fee",
        "give more with --bond and --free",
    ),
    "formation_too_long": ("the time to consent is too long", "give a shorter --duration"),
    "too_many_proposals": ("too many proposals are open", "wait until some have ended"),
    "too_many_committees": (
        "this committee has reached its limit of child committees",
        "propose it in another committee",
    ),
    "unknown_proposal": (
        (
            "there is no such open proposal: the committee was formed, or the time to consent has"
            " ended"
        ),
        "see `econode committee list`",
    ),
    "not_named": ("the proposal does not name this account", "nothing is to be done"),
    "already_consented": ("this account has already consented", "wait for the others"),
    "unknown_committee": (
        "credits can move only between a committee and its parent or children",
        (
            "list its neighbours with `econode stake show --committee NAME`, and transfer one step"
            " at a time"
        ),
    ),
    "frozen": (
        "the other committee signed conflicting logs, so the bridge to it is frozen",
        "see `econode stake show`; credits in transit stay in transit",
    ),
    "stale_border": (
        "the known member list of the other committee is older than the network's unbonding_ms",
        "a quorum of members can reopen the bridge: econode committee reopen NAME",
    ),
    "already_imported": (
        "another node has already imported these transfers",
        "nothing is left to do",
    ),
    "not_next": (
        "transfers are imported in order, and an earlier one is missing",
        "import the earlier transfer first",
    ),
    "nothing_new": ("the bridge already has this information", "nothing is left to do"),
    "invalid_proof": (
        "the proof of these transfers is not signed by known members of the other committee",
        "create the proof again, on a node that has the whole log",
    ),
    "proof_too_long": (
        "a proof may span at most eight epochs and prove one fact",
        "renew the bridge in steps first, by imports without transfers",
    ),
    "banned": ("this account is banned for a proven offence", "nothing is left to do"),
    "unknown_account": (
        "no key belongs to that account, so the credits would be lost",
        "check the PeerId",
    ),
}
for _module in import_from_features("refusals"):
    _EXPLAINED |= _module.EXPLAINED


def explain_refusal(refused: Rejection) -> Problem:
    """The problem to show; its type is the reason's word."""
    detail, remedy = _EXPLAINED.get(refused.reason, (str(refused), ""))
    return _make(refused.reason, f"the committee refused it: {detail}", remedy)


def explain_reason(reason: str, detail: str = "", remedy: str = "") -> Problem:
    """The problem of what was not even sent; `detail` and `remedy` say it better where more is
    known."""
    known, usual = _EXPLAINED.get(reason, (reason.replace("_", " "), ""))
    return _make(reason, detail or known, remedy or usual)


def _make(reason: str, detail: str, remedy: str) -> Problem:
    return Problem(reason.replace("_", "-"), detail, remedy=remedy, status=409)
