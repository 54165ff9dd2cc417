"""Turns the reason code with which a committee refused a request into an explanation and a
suggested fix."""

from crdt.facts import Rejected
from econode.errors import MORE_CREDITS
from identity.errors import EconodeError
from node.feature_list import import_from_features
from node.problem import Problem


class Rejection(EconodeError):
    """Raised when the committee processed a signed request and refused it."""

    def __init__(self, rejected: Rejected) -> None:
        super().__init__(
            f"{rejected.reason}: {rejected.detail}" if rejected.detail else rejected.reason
        )
        self.reason = rejected.reason
        self.detail = rejected.detail


EXPLAINED = {
    "no_evidence": (
        "the two statements do not contradict each other, so they are no evidence of cheating",
        "see docs/spec/protocol.md",
    ),
    "already_punished": (
        "the accused node is already punished: its security deposit is destroyed, and it is banned",
        "nothing is left to do",
    ),
    "insufficient_credits": (
        "the account has too few free credits for the operation and its fee",
        (f"a task reserves its budget, bonus and verifiers' fees; {MORE_CREDITS}"),
    ),
    "insufficient_bond": (
        (
            "the amount to withdraw exceeds the bond (security deposit), not counting credits that"
            " are already being withdrawn"
        ),
        "check the bond with `econode stake show`",
    ),
    "bond_needed": (
        (
            "the bond (security deposit) would become too small: a member must keep the network's"
            " member_bond_min, and a node that is running tasks its bond_min"
        ),
        (
            "unbond less, leave the committee first (econode member leave), or wait for the tasks"
            " to end"
        ),
    ),
    "too_many_unbondings": (
        (
            "an account can have at most eight withdrawals from its bond (security deposit) in"
            " progress"
        ),
        "wait until one has finished: econode stake show",
    ),
    "too_few_verifiers": (
        (
            "too few other members offer that capability (kind of task) to verify results by"
            " running it again; max(2, f+1) are needed, where f is the number of faulty members"
            " tolerated"
        ),
        (
            "ask more members to offer it (`econode serve`, or [[capability]] in their"
            ' config.toml); spot checks (--checks spot, or checks="spot") need only any two other'
            " agents that offer it now"
        ),
    ),
    "duration_too_short": (
        "the deadline leaves no time for an auction and the work",
        "set a longer --deadline",
    ),
    "duration_too_long": ("the deadline is too far away", "set a shorter --deadline"),
    "unknown_task": ("the task has ended", "`econode task show` shows the outcome"),
    "not_requester": (
        "another account submitted the task, and only that account may do this",
        "`econode task show` shows the requester",
    ),
    "work_sealed": (
        "the task's work is done and awaits verification, so the task can no longer be cancelled",
        "wait for the result",
    ),
    "too_many_accounts": (
        "the committee has reached its limit of accounts",
        "pay an existing account",
    ),
    "too_many_tasks": ("too many tasks are in progress", "wait until some have ended"),
    "input_not_held": (
        "too few members have confirmed that they store a task's input",
        "submit it again",
    ),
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
        (
            "the members voted to replace this node's key, and moved its membership and credits to"
            " the new key"
        ),
        "use the node that has the new key",
    ),
    "bond_too_small": (
        "the bond (security deposit) is below the minimum for a member",
        "bond more with --bond N; the minimum is member_bond_min in the genesis",
    ),
    "committee_full": ("the committee has reached its limit of members", "wait until one leaves"),
    "epoch_full": (
        "too many membership changes were made at once",
        "try again: the earlier changes have taken effect now",
    ),
    "semantics_passed": (
        (
            "the committee already follows that version of the consensus rules or a newer one, and"
            " cannot go back"
        ),
        "see `econode upgrade status`",
    ),
    "semantics_missing": (
        "the committee follows a newer version of the consensus rules than this program supports",
        "install a newer release of Econode: econode upgrade status",
    ),
    "not_announced": (
        "this node's program does not support that version of the consensus rules",
        "install a release that does, and start it: it announces the version by itself",
    ),
    "too_few_announced": (
        (
            "fewer than a quorum of the members run a program that supports that version of the"
            " consensus rules"
        ),
        "have them install it first: econode upgrade status shows who has",
    ),
    "already_announced": (
        "this node has already announced that it supports that version of the consensus rules",
        "nothing is left to do",
    ),
    "newer_semantics": (
        (
            "credits cannot come from a committee that follows a newer version of the consensus"
            " rules than the receiving committee"
        ),
        "upgrade the receiving committee, too: econode upgrade status",
    ),
    "members_needed": (
        "this is the last member and no candidate is ready, or rules before version 7 keep four",
        "have another owner run `econode member join` first",
    ),
    "name_taken": (
        (
            "that name is taken by an existing or proposed committee, or by a variable (a shared"
            " setting)"
        ),
        "choose another name",
    ),
    "too_few_members": ("a committee needs at least four members", "add more with --member"),
    "duplicate_member": (
        "a member is named twice in the proposal for the new committee",
        "name each once",
    ),
    "unknown_member": (
        "a proposed member has no account in this committee",
        "transfer some credits to it first",
    ),
    "banned_member": ("a proposed member is banned for proven cheating", "choose other members"),
    "share_too_small": (
        (
            "each member of the new committee needs a bond (security deposit) of at least the"
            " network's bond_min, and enough spendable credits for one fee"
        ),
        "give more with --bond and --free",
    ),
    "formation_too_long": (
        "the time that proposed members get to consent to the new committee is too long",
        "give a shorter --duration",
    ),
    "too_many_proposals": (
        "too many proposals for new committees are open",
        "wait until some have ended",
    ),
    "too_many_committees": (
        "this committee has already formed as many new committees as it may",
        "propose the new committee in another existing one, with --committee NAME",
    ),
    "unknown_proposal": (
        (
            "there is no such open proposal for a new committee: the committee was formed, or the"
            " time to consent has ended"
        ),
        "see `econode committee list`",
    ),
    "not_named": (
        "the proposal for the new committee does not name this account as a member",
        "nothing is to be done",
    ),
    "already_consented": (
        "this account has already consented to this proposal",
        "wait for the others",
    ),
    "unknown_committee": (
        (
            "credits can move directly between two committees' ledgers only if one committee"
            " formed the other"
        ),
        (
            "list its neighbours with `econode stake show --committee NAME`, and transfer one step"
            " at a time"
        ),
    ),
    "frozen": (
        (
            "the other committee was caught signing two conflicting versions of its ledger, so"
            " transfers of credits with it are frozen"
        ),
        "see `econode stake show`; credits in transit stay in transit",
    ),
    "stale_border": (
        (
            "transfers of credits from the other committee have stopped, because the stored list"
            " of its members is too old to check its signatures (older than the network's"
            " unbonding_ms)"
        ),
        "a quorum of members can vote to resume them: econode committee reopen NAME",
    ),
    "already_imported": (
        (
            "these transfers of credits from another committee have already been booked, at"
            " another node's request"
        ),
        "nothing is left to do",
    ),
    "not_next": (
        (
            "transfers of credits from another committee are booked (imported) in order, and an"
            " earlier one is missing"
        ),
        "import the earlier transfer first",
    ),
    "nothing_new": (
        (
            "the request contains nothing new about the other committee: no new transfer of"
            " credits, and no newer list of its members"
        ),
        "nothing is left to do",
    ),
    "invalid_proof": (
        (
            "the proof that another committee sent these credits is not signed by that committee's"
            " known members"
        ),
        "create the proof again, on a node that has the whole log",
    ),
    "proof_too_long": (
        (
            "a proof of a transfer from another committee may cover at most eight changes of that"
            " committee's membership, and one log record"
        ),
        "first submit proofs of the membership changes alone, up to eight at a time",
    ),
    "banned": ("this account is banned for a proven offence", "nothing is left to do"),
    "unknown_account": (
        (
            "the named account does not exist, or its id is not a valid public key, so credits"
            " sent to it would be lost"
        ),
        "check the PeerId",
    ),
}
for _module in import_from_features("refusals"):
    EXPLAINED |= _module.EXPLAINED


def explain_refusal(refused: Rejection) -> Problem:
    """The Problem to show for a request that the committee refused. Its type is the reason code."""
    detail, remedy = EXPLAINED.get(refused.reason, (str(refused), ""))
    return _make_problem(refused.reason, f"the committee refused it: {detail}", remedy)


def explain_reason(reason: str, detail: str = "", remedy: str = "", *, where: str = "") -> Problem:
    """The Problem for a request that the node refuses itself, before sending it to the committee.

    `detail` and `remedy` replace the standard texts for `reason`.
    """
    default_detail, default_remedy = EXPLAINED.get(reason, (reason.replace("_", " "), ""))
    return _make_problem(reason, detail or default_detail, remedy or default_remedy, where)


def _make_problem(reason: str, detail: str, remedy: str, where: str = "") -> Problem:
    return Problem(reason.replace("_", "-"), detail, where=where, remedy=remedy, status=409)
