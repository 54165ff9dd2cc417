"""Explains in one line which terms `econode ask` chose for a task, and why."""

from collections.abc import Sequence

from protocols.extras.ask.choice import ChosenTask


def explain(choice: ChosenTask, against: Sequence[str]) -> str:
    """Describe the choice. `against` lists the reasons against other ways of checking."""
    about = "" if choice.expected is None else f"about {choice.expected}, "
    parts = [
        f'{choice.rule.mode} in {choice.way.committee} by rule "{choice.rule.name}": '
        + _tell_who(choice),
        f"in all {about}at most {choice.most} credits",
    ]
    bad, known = choice.bad
    if known:
        parts.append(f"{known - bad} of the last {known} went well")
    return "; ".join([*parts, *against])


def _tell_who(choice: ChosenTask) -> str:
    terms = choice.terms
    count = len(choice.way.agents)
    if votes := terms.votes:
        more = f", up to {votes.seats_max} while unsure" * (votes.seats_max > votes.seats)
        pay = choice.budget // votes.seats_max
        return f"{votes.seats} of {count} agents vote for {pay} each{more}"
    check = {
        "exact": f"{choice.way.state.books.agreeing_min} members must agree",
        "judged": f"a panel of {terms.panel} scores it",
        "accepted": "nobody but you checks it",
    }[terms.verification]
    bidders = "1 agent bids" if count == 1 else f"{count} agents bid"
    if terms.check_fee:
        check += f" (check fee {terms.check_fee})"
    return f"{bidders} up to {choice.budget} ({terms.mechanism}), {check}"
