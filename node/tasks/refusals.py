"""Turns the code with which the committee refuses a task's settings into an explanation and a
suggested fix for the user."""

_HEARTBEAT = "give another --heartbeat, or none"

EXPLAINED = {
    "too_few_judges": (
        (
            "too few other nodes offer this kind of task: one must run it, and others must judge"
            " its result"
        ),
        "ask for fewer judges (--panel 2 where three others offer it), or have more nodes offer it",
    ),
    "terms_not_for_packs": (
        "a pack (a task with many inputs) cannot be encrypted, judged, voted on or audited",
        "submit each input as a task of its own",
    ),
    "too_few_voters": (
        (
            "fewer other nodes offer this kind of task than were requested to run it and vote on"
            " the result"
        ),
        "request fewer votes (--votes 3), or have more nodes offer it",
    ),
    "too_few_invited": (
        (
            "fewer distinct nodes are invited to vote on the result than votes are requested; a"
            " vote needs at least three"
        ),
        "give --voter for each voter, or request fewer votes (--votes 3)",
    ),
    "invited_cannot_vote": (
        (
            "a node that you invited to vote on the result does not offer this kind of task, has"
            " no bond (security deposit), or is this node"
        ),
        "invite others: `econode task plan --capability NAME --json` lists who can vote",
    ),
    "too_few_seats": ("in --votes N-MAX, MAX is less than N", "raise MAX, or give only N"),
    "budget_too_small": (
        "the budget is less than one credit for each node that votes on the result",
        "give a larger --budget",
    ),
    "too_many_questions": (
        (
            "the input of a task that nodes vote on may have at most 256 questions with a fixed"
            " list of answers, or 64 of other kinds"
        ),
        "split it into several inputs",
    ),
    "invalid_answer_form": (
        (
            "this capability (kind of task) is offered with an invalid description of the answers"
            " that its voters may give"
        ),
        "choose another capability, or tell its owner: see `answers` in docs/reference/config.md",
    ),
    "terms_only_for_votes": (
        (
            "voting options are required for kinds of task whose result several nodes vote on, and"
            " not allowed for others"
        ),
        "leave --votes out, or name a capability that is offered with votes",
    ),
    "meter_without_time": (
        "a task has limits for the time used, but states no run time or is voted on",
        "state `run_us` in its terms, or leave `meter` out",
    ),
    "votes_on_sealed": (
        "nodes cannot vote on the result of a task whose input is encrypted (--sealed)",
        "leave --sealed out, or choose a capability whose results are checked in another way",
    ),
    "not_offered": (
        (
            "no other node with a sufficient bond (security deposit) offers that capability (kind"
            " of task)"
        ),
        "a node does not hire itself; see `econode directory find`, and the genesis for bond_min",
    ),
    "offered_otherwise": (
        "this kind of task is offered only with another method of verifying results",
        "omit --verification, or use the method that `econode directory show` lists",
    ),
    "bonds_too_small_to_sample": (
        (
            "results may be checked this rarely only if the seller's bond (security deposit) covers"
            " the fine for a wrong one, and no seller's does; with spot checks the fine is up to 64"
            " times the budget of one input"
        ),
        "use --checks all or a higher --audit-ppm, or have sellers bond more",
    ),
    "terms_not_for_spot_checks": (
        (
            "spot checks are for results that are verified as exact, without --sealed, --or-judged"
            " and --audit-ppm"
        ),
        "leave those options out, or use --checks all",
    ),
    "terms_not_for_tolerance": (
        (
            "a tolerance is for capabilities that are verified as exact or declare a tolerance,"
            " without --or-judged and --audit-ppm"
        ),
        "leave those options out, or --tolerance",
    ),
    "too_few_to_compare": (
        (
            "a task with a tolerance needs two agents other than its buyer that offer the"
            " capability, one to run it and one to check it, and fewer do"
        ),
        "have another node offer it; `econode directory show` lists who does",
    ),
    "item_not_proven": (
        "a verifier's opening does not prove the item of its sample that it has to show",
        "install the same release as the members",
    ),
    "all_or_nothing": (
        "a result that is disputed in a spot check is accepted or refused as a whole",
        "pay the whole price, or nothing",
    ),
    "terms_only_for_exact": (
        (
            "--or-judged and --audit-ppm are only for results that other nodes verify by running"
            " the task again (verification `exact`)"
        ),
        "leave them out",
    ),
    "lease_too_long": (
        (
            "the lease (the time allowed for running the task) is longer than the network's"
            " lease_ms_max"
        ),
        "give a shorter --lease",
    ),
    "grace_too_long": (
        (
            "the grace period, in which a late result still counts, is longer than the network's"
            " lease_ms_max"
        ),
        "give a shorter --grace",
    ),
    "heartbeat_too_short": (
        "the heartbeat interval is shorter than the network's minimum, heartbeat_ms_min",
        _HEARTBEAT,
    ),
    "heartbeat_too_long": (
        "the heartbeat interval is longer than the lease (the time allowed for running the task)",
        _HEARTBEAT,
    ),
    "answer_too_late": (
        "the time that the buyer gets to accept or reject a result is too long",
        "give a shorter --answer-within",
    ),
    "not_funded": (
        "this account has no free credits for the fee",
        (
            "ask somebody to send credits with `econode stake transfer`; `econode id` prints this"
            " account's PeerId"
        ),
    ),
}
