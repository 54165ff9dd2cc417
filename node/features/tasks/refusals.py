"""Refusals about the terms of tasks: reason -> what it means, remedy."""

_HEARTBEAT = "give another --heartbeat, or none"

EXPLAINED = {
    "too_few_judges": (
        "fewer agents offer it, beside this node, than are needed: one that works, and the judges",
        "ask for fewer judges (--panel 2 where three others offer it), or have more nodes offer it",
    ),
    "too_few_voters": (
        "fewer agents offer it, beside this node, than shall vote",
        "ask fewer (--votes 3), or have more nodes offer it",
    ),
    "too_few_invited": (
        "fewer different agents are invited than shall vote, and a vote takes three at least",
        "give --voter for each of them, or ask fewer (--votes 3)",
    ),
    "invited_cannot_vote": (
        "an invited agent does not offer it, has no bond, or is this node",
        "invite others: `econode task plan --capability NAME --json` lists who can vote",
    ),
    "too_few_seats": ("in --votes N-MAX, MAX is less than N", "give a larger one, or N alone"),
    "budget_too_small": (
        "the budget pays each agent that votes less than a credit",
        "give a larger --budget",
    ),
    "too_many_questions": (
        "an input holds at most 256 questions with a closed list of answers, and 64 others",
        "split it into several inputs",
    ),
    "invalid_answer_form": (
        "the answers that this capability is offered with make no sense",
        "take another one, or tell its owner: see `answers` in docs/reference-config.md",
    ),
    "terms_only_for_votes": (
        "votes need to know on what, and other tasks must not have them",
        "leave --votes out, or name a capability that is offered with votes",
    ),
    "votes_on_sealed": (
        "agents cannot vote on sealed inputs",
        "leave --sealed out, or choose a capability whose results are checked in another way",
    ),
    "not_offered": (
        "no agent with a standing bond offers that capability, beside this node",
        "see `econode directory find`, and the genesis for bond_min",
    ),
    "offered_otherwise": (
        "it is offered, and its results are checked in another way than that",
        "leave --verification out, or name the way that `econode directory show` tells",
    ),
    "bonds_too_small_to_sample": (
        "no agent has bonded enough for results that are checked so rarely",
        "have them checked more often: a higher --audit-ppm",
    ),
    "terms_only_for_exact": (
        "--or-judged and --audit-ppm are for results that are verified as exact",
        "leave them out",
    ),
    "lease_too_long": ("the lease is longer than lease_ms_max", "give a shorter --lease"),
    "grace_too_long": ("the grace is longer than lease_ms_max", "give a shorter --grace"),
    "heartbeat_too_short": ("heartbeats are rarer than that (heartbeat_ms_min)", _HEARTBEAT),
    "heartbeat_too_long": ("a heartbeat comes at least once in the lease", _HEARTBEAT),
    "answer_too_late": ("the time to answer is too long", "give a shorter --answer-within"),
    "not_funded": (
        "this account has no free credits for the fee",
        "have somebody pay it: `econode id` prints its PeerId for `econode stake transfer`",
    ),
}
