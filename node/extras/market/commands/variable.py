"""`econode variable` manages shared settings ("variables") that the winner of an auction may set
for a period.

Its subcommands are `open`, `list`, `show`, `set`, `report` and `history`.
"""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from econode.text.quantities import Unclear, read_whole
from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    hint,
    make_app,
    open_client,
    parse_duration,
    render_pairs,
    render_table,
    shorten,
    show,
)

if TYPE_CHECKING:
    from node.extras.market.schemas import Variable, VariableEvent

CREDITS_MAX = (1 << 63) - 1
PPM = 1_000_000

app = make_app("""Auction the right to set shared variables.

A variable is a shared setting, such as a batch size, that you pay other nodes to tune. They bid
for the right to set it for one period, and the winner is rewarded for reaching your goal.
""")

NameArgument = Annotated[
    str, typer.Argument(metavar="NAME", help="A variable's name, or a prefix of its id.")
]


def _number(text: str, least: int = 0, most: int = CREDITS_MAX) -> Any:
    return typer.Option(min=least, max=most, help=text)


def _duration(text: str) -> Any:
    return typer.Option(metavar="TIME", help=text)


LowOption = Annotated[int, _number("The least number.")]
HighOption = Annotated[int, _number("The greatest number.")]
StepOption = Annotated[int, _number("Distance from one allowed number to the next.", 1)]
PoolOption = Annotated[int, _number("Credits for rewards.")]
RoundsOption = Annotated[int, _number("Number of terms; each has its own auction.", 1, 1_000)]
ReserveOption = Annotated[int, _number("Reserve price of the right to set the variable.", 1)]
CapOption = Annotated[int, _number("The highest allowed bid, which is also a bid's deposit.", 1)]
DepositOption = Annotated[int, _number("The holder's deposit, which it may lose.")]
ChangesOption = Annotated[int, _number("How often the variable may be set in one term.", 1, 64)]
RewardOption = Annotated[int, _number("Share of the pool a term can earn, in ppm.", 0, PPM)]
ObjectiveOption = Annotated[
    int, _number("Reported objective, in ppm, below which the term has failed.", 0, PPM)
]
MissedOption = Annotated[
    int, _number("Share of the deposit burned for a failed term, in ppm.", 0, PPM)
]
UnsetOption = Annotated[
    int, _number("Share of the deposit burned if the variable was never set, in ppm.", 0, PPM)
]
FeeOption = Annotated[int, _number("Credits for each member whose report is near the median.")]
ToleranceOption = Annotated[
    int, _number("Largest distance from the median that counts as near, in ppm.", 0, PPM)
]
TextOption = Annotated[str, typer.Option(metavar="TEXT", help="Description for bidders.")]
ChoiceOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="NAME", help="An allowed value; repeatable. Without it the variable is a number."
    ),
]


@app.command("open")
def open_variable(
    name: Annotated[str, typer.Argument(help="The variable's name.")],
    initial: Annotated[str, typer.Option(metavar="VALUE", help="The initial value.")],
    choice: ChoiceOption = None,
    low: LowOption = 0,
    high: HighOption = 0,
    step: StepOption = 1,
    pool: PoolOption = 0,
    rounds: RoundsOption = 1,
    term: Annotated[
        str, _duration("Length of a term, during which the holder may set the variable.")
    ] = "1h",
    bid_for: Annotated[str, _duration("How long bidding stays open.")] = "60s",
    reveal_for: Annotated[str, _duration("Time for revealing sealed bids.")] = "10s",
    reserve: ReserveOption = 1,
    cap: CapOption = 1_000,
    deposit: DepositOption = 0,
    changes: ChangesOption = 1,
    reward: RewardOption = 100_000,
    objective: ObjectiveOption = 0,
    slash_missed: MissedOption = 500_000,
    slash_unset: UnsetOption = PPM,
    report_fee: FeeOption = 0,
    tolerance: ToleranceOption = 50_000,
    text: TextOption = "",
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Create a variable (a shared setting), and auction the right to set it for a period.

    Use it to pay other nodes for tuning a setting, such as a batch size. Each period's winner is
    rewarded for reaching your goal. The credits for rewards (--pool) are taken from this account;
    the remainder is returned after the last period.

    \b
    Example:
      econode variable open batch-size --low 1 --high 64 --initial 8 --pool 1000 --deposit 100
      econode variable open mode --choice slow --choice fast --initial slow --pool 500
    """
    terms = _parse_domain(initial, choice or [], low, high, step)
    terms |= {"name": name, "text": text, "pool": pool, "rounds": rounds, "reserve": reserve}
    terms |= {"cap": cap, "deposit": deposit, "changes_max": changes, "reward_ppm": reward}
    terms |= {"objective_min_ppm": objective, "missed_slash_ppm": slash_missed}
    terms |= {"unset_slash_ppm": slash_unset, "report_fee": report_fee}
    terms |= {"tolerance_ppm": tolerance, "term_ms": parse_duration(term)}
    terms |= {"bid_ms": parse_duration(bid_for), "reveal_ms": parse_duration(reveal_for)}
    _open(terms, committee, home, json)


def _open(terms: dict[str, Any], committee: str, home: Path | None, json: bool) -> None:
    from crdt.facts.market import VariableTerms
    from node.extras.market import routes

    with open_client(home, committee) as client:
        done = client.call(routes.OPEN, VariableTerms(**terms))
    pairs = [("variable", done.name), ("id", done.id), ("log position", done.position)]
    show(done, json, lambda: render_pairs([*pairs, ("auction", done.auction)]))
    bid = f"econode auction bid {shorten(done.auction)} --price {terms['reserve']}"
    hint(f"bid at least this much for the right to set it: {bid}", json)


@app.command("list")
def list_variables(
    committee: CommitteeOption = MAIN, home: HomeOption = None, json: JsonOption = False
) -> None:
    """List the variables: shared settings, such as a batch size, that an auction's winner sets.

    The right to set a variable is auctioned anew for each period.

    \b
    Example:
      econode variable list
    """
    from node.extras.market import routes

    with open_client(home, committee) as client:
        found = client.call_pages(routes.VARIABLES, "variables")
    head = ("name", "value", "state", "round", "pool", "holder", "auction")
    rows = [
        (
            item.name,
            item.value,
            item.state,
            f"{item.round} of {item.rounds}",
            item.pool,
            item.holder,
            shorten(item.auction),
        )
        for item in found.variables
    ]
    show(found, json, lambda: render_table(head, rows) if rows else ["no variable is open"])


@app.command("show")
def show_variable(
    name: NameArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show a variable (a shared setting), its rules, and who has won the right to set it.

    \b
    Example:
      econode variable show batch-size
    """
    from node.extras.market import routes

    with open_client(home, committee) as client:
        found = client.call(routes.VARIABLE, name=name)
    show(found, json, lambda: render_pairs(_describe(found)))


@app.command("set")
def set_variable(
    name: NameArgument,
    value: Annotated[str, typer.Argument(help="A number, or the name of a choice.")],
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Change the value of a variable (a shared setting, such as a batch size).

    Only the account that won the auction for the current period may do so.

    \b
    Example:
      econode variable set batch-size 16
    """
    from node.extras.market import routes
    from node.extras.market.schemas import VariableValue

    with open_client(home, committee) as client:
        done = client.call(routes.SET, VariableValue(value=value), name=name)
    pairs = [("variable", done.name), ("value", done.value), ("log position", done.position)]
    show(done, json, lambda: render_pairs(pairs))


@app.command("report")
def report(
    name: NameArgument,
    objective: Annotated[
        int, typer.Argument(min=0, max=PPM, help="How far the objective was reached, in ppm.")
    ],
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Rate, as a committee member, how well another node tuned a variable (a shared setting).

    That node won the right to set the variable for one period. The rating says how much of the
    variable's goal it reached, from 0 to 1000000 (all); the members' median decides its reward.

    This node first publishes only a hash of the rating, and reveals the rating once all members
    have reported or the time is up. Keep the node running until then, or restart it in time.

    \b
    Example:
      econode variable report batch-size 800000
    """
    from node.extras.market import routes
    from node.extras.market.schemas import VariableReport

    with open_client(home, committee) as client:
        done = client.call(routes.REPORT, VariableReport(objective_ppm=objective), name=name)
    pairs = [("variable", done.name), ("said", done.said), ("log position", done.position)]
    show(done, json, lambda: render_pairs(pairs))
    if done.said == "sealed":
        hint("the node reveals the report once the others have reported: keep it running", json)


@app.command("history")
def history(
    name: NameArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show who has controlled a variable, which values they set, and how they were rated.

    A variable is a shared setting, such as a batch size. The right to set it is auctioned for one
    period at a time, and the committee's members rate each winner afterwards.

    \b
    Example:
      econode variable history batch-size
    """
    from node.extras.market import routes

    with open_client(home, committee) as client:
        found = client.call_pages(routes.VARIABLE_HISTORY, "events", name=name)
    head = ("position", "what", "round", "who", "how")
    rows = [_render_event(event) for event in found.events]
    show(found, json, lambda: render_table(head, rows))


def _parse_domain(
    initial: str, choices: list[str], low: int, high: int, step: int
) -> dict[str, Any]:
    """Build the fields of `VariableTerms` that give a variable's allowed values and initial value.

    Raises BadParameter if `initial` is not one of the choices or, when there are no choices, is not
    a number.
    """
    if choices and initial not in choices:
        raise typer.BadParameter(
            f"--initial {initial!r} is not one of the choices: the starting value must also be"
            " given with --choice"
        )
    try:
        value = choices.index(initial) if choices else read_whole(initial)
    except Unclear as error:
        raise typer.BadParameter(str(error), param_hint="--initial") from None
    domain: dict[str, Any] = {"choices": tuple(choices), "initial": value}
    return domain | {"low": low, "high": high, "step": step}


def _describe(found: Variable) -> list[tuple[str, Any]]:
    summary = found.summary
    terms = found.terms
    domain = f"{terms.low} to {terms.high} in steps of {terms.step}"
    pairs: list[tuple[str, Any]] = [
        ("name", summary.name),
        ("id", summary.id),
        ("value", summary.value),
        ("values", ", ".join(terms.choices) if terms.choices else domain),
        ("state", summary.state),
        ("round", f"{summary.round} of {summary.rounds}"),
        ("sponsor", summary.sponsor),
        ("holder", summary.holder or "nobody"),
        ("pool", summary.pool),
        ("reward", f"{found.reward_max} at most in this term"),
        ("deposit", f"{terms.deposit} of the holder"),
        ("changes", f"{found.changes} of {terms.changes_max} in this term"),
    ]
    if summary.auction is not None:
        pairs.append(("auction", summary.auction))
    if summary.deadline_ms is not None:
        pairs.append(("deadline", f"{summary.deadline_ms} ms"))
    return pairs + [("reported", peer) for peer in found.reported]


def _render_event(event: VariableEvent) -> tuple[Any, ...]:
    fact = event.fact
    who = fact.get("holder") or fact.get("member") or fact.get("sponsor") or ""
    told = ("value", "price", "reward_max", "objective_ppm", "outcome", "reward", "slashed")
    how = " ".join(f"{key}={fact[key]}" for key in told if fact.get(key) is not None)
    return event.position, fact["kind"], fact.get("round", ""), who, how
