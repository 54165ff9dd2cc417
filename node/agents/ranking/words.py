"""Says in words how a seller has done, and why it has got an order."""

from urllib.parse import quote

from econode.text.quantities import format_count
from protocols.agents.ranking.choice import Estimate, SellerChoice
from protocols.agents.ranking.records import AnswerCounts
from protocols.calls.rates import MICRO

BY_AUCTION = "it has won the auction"
IN_PLACE_OF_FAVOURITE = "its record is good enough, and it has outbid or replaced the favourite"


def describe_counts(counts: AnswerCounts) -> str:
    return f"{counts.right:,} right, {counts.wrong:,} wrong"


def explain_choice(choice: SellerChoice) -> str:
    """Why the favourite gets the order."""
    favourite = choice.favourite
    record = _describe_record(favourite)
    if choice.reason == "only":
        return f"it is the only seller; {record}"
    if choice.reason == "trial":
        return f"it is on trial, since it may be the best for its price; {record}"
    if choice.reason == "cheapest":
        return f"it asks least, and no other seller has a better record; {record}"
    if choice.reason == "free":
        return f"it is good enough, and can answer sooner than the favourite; {record}"
    rival = min(choice.passed_over, key=lambda each: each.price)
    credits = format_count(round(choice.wrong_cost / MICRO), "credit")
    return (
        f"its good answers cost least, with {credits} counted for each wrong one; {record};"
        f" the cheapest seller that was passed over asks {rival.price / MICRO:g}, and"
        f" {_describe_record(rival)}"
    )


def warn_of_choice(choice: SellerChoice, capability: str) -> str:
    """A warning if the order must go to a bad seller; else empty. It has no counts, so that a
    client can tell a repetition."""
    if not all(each.is_bad for each in (*choice.invited, *choice.passed_over)):
        return ""
    return (
        f"{capability} goes to a seller that is known for wrong answers, since no better one is"
        " available; `econode peers` shows the records"
    )


def make_headers(why: str, warning: str) -> dict[str, str]:
    """The headers that explain a result. Sellers choose names, so the texts are percent-encoded."""
    texts = {"econode-why": why, "econode-warning": warning}
    return {name: quote(text, safe=" ,;:`'") for name, text in texts.items() if text}


def _describe_record(seller: Estimate) -> str:
    if seller.own.total:
        return f"its latest answers are {describe_counts(seller.own)}"
    if seller.faults.total:
        return f"others, or its owner's other keys, count {describe_counts(seller.faults)}"
    return "you have rated none of its answers"
