"""Descriptions of each kind of anomaly and its detection rule, for users and the docs."""

from typing import NamedTuple, get_args

from protocols.auction.screening import Screen
from protocols.extras.anomalies import watch
from protocols.extras.anomalies.rates import TRIALS_KEPT_MAX
from protocols.extras.anomalies.robust import SPREADS, UNLIKELY

_CHANCE = f"less likely than 1 in {UNLIKELY} (exact binomial tail)"
_SPREAD = f"{SPREADS} times 1.4826 times the median absolute deviation"
_RATE = f"of the newest {TRIALS_KEPT_MAX} at most"
_NEWEST = f"median of the newest {watch.NEWEST}"


class AnomalyRuleText(NamedTuple):
    """Describes, for users, how one kind of unusual behaviour is detected and which harmless causes
    can look the same."""

    what: str
    alike: str


RULES: dict[str, AnomalyRuleText] = {
    "fails_often": AnomalyRuleText(
        f"Share of an executor's agreements {_RATE} graded poor or byzantine,"
        f" {watch.AGREEMENTS_MIN} or more; {_CHANCE} at the median share of the others, at least"
        f" {watch.FAIL_FLOOR_PPM // 10_000} %.",
        "an agent whose machine or service is down",
    ),
    "slower_than_before": AnomalyRuleText(
        f"Time from award to committed result, {_NEWEST} of one executor and capability, above the"
        f" median of its {watch.PAST_MIN} or more earlier ones plus {_SPREAD}, at least"
        f" {watch.SLOW_SLACK_MS} ms and as much again.",
        "larger inputs; more work at once. Tasks with a stated run time or with files are left out",
    ),
    "slower_than_others": AnomalyRuleText(
        f"The same {_NEWEST}, above the median of two or more other executors of the capability,"
        " with the same band.",
        "the agent that wins the most work at once has the longest queue",
    ),
    "price_jump": AnomalyRuleText(
        f"Price of awards for a capability, {_NEWEST}, off the median of {watch.PAST_MIN} or more"
        f" earlier ones by {_SPREAD}, at least {watch.PRICE_SLACK_PPM // 10_000} %.",
        "a cheap agent left or joined; inputs of another size. Tasks with a stated run time or with"
        " files are left out",
    ),
    "withholds_bids": AnomalyRuleText(
        f"Share of a bidder's sealed bids {_RATE} that it did not reveal, {watch.BIDS_MIN} or"
        f" more; {_CHANCE} at the median share of the others, at least"
        f" {watch.WITHHOLD_FLOOR_PPM // 10000} %.",
        "an agent that restarts without its stored bids, or is disconnected",
    ),
    "never_disagrees": AnomalyRuleText(
        f"None of a verifier's results {_RATE}, {watch.VERDICTS_MIN} or more, differed from the"
        f" executor's; {_CHANCE} at the median share of the other verifiers.",
        "a verifier that was drawn only for honest executors",
    ),
    "pays_little": AnomalyRuleText(
        f"Share of a requester's answers {_RATE} that paid less than half of the price,"
        f" {watch.ANSWERS_MIN} or more; {_CHANCE} at the median share of the others, at least"
        f" {watch.PAYS_LITTLE_FLOOR_PPM // 10_000} %.",
        "a requester that gets bad work",
    ),
    "drains": AnomalyRuleText(
        f"An account's total credits, below {watch.DRAINED_PPM // 10000} % of its peak in this"
        f" part of the log, where that peak was {watch.DRAIN_MIN} or more.",
        "a requester that spends what it has; credits sent to another committee",
    ),
    "seldom_votes": AnomalyRuleText(
        f"Share of the proofs of batches {_RATE}, {watch.PROOFS_MIN} or more, that hold a member's"
        f" COMMIT; {_CHANCE} at {watch.VOTES_SHARE_PPM // 10_000} % of the others' median share.",
        "a member that is down, or so distant that a quorum always forms without it",
    ),
    "view_changes": AnomalyRuleText(
        f"Share of batches {_RATE}, {watch.PROOFS_MIN} or more, that were committed in a higher"
        f" view than the one before; {_CHANCE} at {watch.VIEW_FLOOR_PPM // 10_000} %.",
        "primaries that are restarted one after the other",
    ),
} | dict.fromkeys(
    get_args(Screen),
    AnomalyRuleText(
        "See the screens in docs/spec/protocol-market.md.", "the harmless causes listed there"
    ),
)
