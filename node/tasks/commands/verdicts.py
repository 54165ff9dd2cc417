"""Implements `econode task accept`, `reject` and `cancel`, and the options of `econode task submit`
that set the conditions under which a task runs."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, NamedTuple

import typer

from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    open_client,
    parse_duration,
    render_pairs,
    shorten,
    show,
)
from node.commands.reading import read_id, read_peer

if TYPE_CHECKING:
    from node.schemas.task_options import TaskOptions

PPM = 1_000_000
AMOUNT_MAX = (1 << 63) - 1
HOW_CHECKED = {
    "exact": "others run it again, and must get the same bytes",
    "judged": "a panel of agents that offer it scores each result",
    "accepted": (
        "the requester decides what the unverified result is worth, and pays in full by not"
        " answering"
    ),
    "votes": "several agents answer, and the majority wins",
}
"""An explanation for users of each verification method."""


def describe_verification(verification: str, compares_values: bool) -> str:
    """The verification of a capability or task, with its meaning."""
    tolerance_meaning = "others run it again and compare within the tolerance; nobody is fined"
    return f"{verification}: {tolerance_meaning if compares_values else HOW_CHECKED[verification]}"


TaskArgument = Annotated[
    str,
    typer.Argument(
        metavar="ID", help="A task's id, or a prefix of at least 4 digits.", parser=read_id
    ),
]
CapabilityOption = Annotated[
    str | None,
    typer.Option(metavar="NAME", help="The capability to run.", show_default=False),
]
GraphOption = Annotated[
    Path | None,
    typer.Option(
        metavar="FILE",
        help="A TOML file that describes tasks which use each other's results.",
        show_default=False,
    ),
]
InputsOption = Annotated[
    list[Path] | None,
    typer.Option("--input", metavar="FILE", help="An input file; repeat it for more tasks."),
]
FolderOption = Annotated[
    Path | None,
    typer.Option(
        "--dir",
        metavar="DIR",
        help="Submit one task for each file in this folder and its subfolders.",
    ),
]
BudgetOption = Annotated[
    int | None,
    typer.Option(
        min=1,
        max=AMOUNT_MAX,
        help="The highest price of a task, in credits. [agents' current price]",
    ),
]
CheckFeeOption = Annotated[
    int | None,
    typer.Option(
        min=0, max=AMOUNT_MAX, help="Credits for each verifier or judge. [their price for one run]"
    ),
]
DeadlineOption = Annotated[
    str | None,
    typer.Option(
        metavar="TIME",
        help="Time for each task, queue and run together: 60s, 5m, 1h. [a week; 1h before "
        "version 5 of the rules]",
    ),
]
WaitOption = Annotated[bool, typer.Option("--wait", help="Wait for all results.")]
OutOption = Annotated[
    Path | None,
    typer.Option(
        "--out",
        metavar="FOLDER",
        help="Wait, and save each result here under its input's name.",
        show_default=False,
    ),
]
ForceOption = Annotated[bool, typer.Option("--force", help="With --out: overwrite existing files.")]
SkipOption = Annotated[
    int, typer.Option(min=0, help="Skip the first N files, which were submitted before.")
]
FundedByOption = Annotated[
    str | None,
    typer.Option(
        metavar="NAME",
        help="Pay from this neighbouring committee; unspent credits are sent back.",
        show_default=False,
    ),
]
VerificationOption = Annotated[
    str | None,
    typer.Option(
        metavar="HOW",
        help="exact, judged, accepted or votes, if agents offer the capability with several"
        " methods.",
        show_default=False,
    ),
]
ChecksOption = Annotated[
    str,
    typer.Option(
        metavar="WHICH",
        help="all: verifiers run every input again. spot: each runs one in 32, and a lie is fined.",
    ),
]
NeedsOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="KEY=VALUE",
        help="What a machine must have: memory=4GB, cores=2, gpus=1, labels=eu; repeatable.",
        show_default=False,
    ),
]
AvoidOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="PEERID",
        help="An account that must neither run nor check the task; repeatable.",
        parser=read_peer,
        show_default=False,
    ),
]
ToleranceOption = Annotated[
    float | None,
    typer.Option(
        min=0,
        max=1,
        metavar="SHARE",
        help="Verifiers compare numbers within this relative tolerance, such as 1e-9, and nobody is"
        " fined. [the capability's, if any]",
    ),
]
OrJudgedOption = Annotated[
    bool,
    typer.Option("--or-judged", help="If too few members can verify it, have a panel judge it."),
]
SealedOption = Annotated[
    bool,
    typer.Option(
        "--sealed",
        help="Encrypt the input and result, so that only the agents working on the task can read"
        " them.",
    ),
]
LeaseOption = Annotated[
    str | None,
    typer.Option(
        metavar="TIME", help="Time allowed for the executor's run: 30s, 1h.", show_default=False
    ),
]
GraceOption = Annotated[
    str | None,
    typer.Option(
        metavar="TIME",
        help="How late a result may be and still be paid in part.",
        show_default=False,
    ),
]
HeartbeatOption = Annotated[
    str | None,
    typer.Option(
        metavar="TIME",
        help="Require a heartbeat from the executor at least this often.",
        show_default=False,
    ),
]
AnswerOption = Annotated[
    str | None,
    typer.Option(
        "--answer-within",
        metavar="TIME",
        help="Time allowed for `task accept`; after that the full price is paid.",
        show_default=False,
    ),
]
PanelOption = Annotated[
    int, typer.Option(min=1, max=15, help="Number of judges for a judged result.")
]
AuditOption = Annotated[
    int,
    typer.Option(
        min=1,
        max=PPM,
        help="Share of exact results to verify, in millionths; a lower share requires larger bonds"
        " from agents.",
    ),
]
MechanismOption = Annotated[
    str | None,
    typer.Option(metavar="RULE", help="vickrey (second price) or first_price. [automatic]"),
]
PoolOption = Annotated[
    int,
    typer.Option(
        "--bonus-pool",
        min=0,
        max=AMOUNT_MAX,
        help="Bonus credits, shared among those of these tasks that are graded excellent.",
    ),
]
VotesOption = Annotated[
    str | None,
    typer.Option(
        metavar="N[-MAX]",
        help="Number of agents that vote on the answers; 5-9 starts with five and adds up to nine"
        " while the vote is unclear.",
        show_default=False,
    ),
]
VotersOption = Annotated[
    list[str] | None,
    typer.Option(
        "--voter",
        metavar="PEER",
        parser=read_peer,
        help="Invite this agent to vote, instead of randomly drawn agents; repeat 3 to 15 times.",
        show_default=False,
    ),
]
QuestionsOption = Annotated[
    int,
    typer.Option(min=1, max=256, help="Number of questions in each input; agents vote on each."),
]
PaidOption = Annotated[
    int,
    typer.Option(
        min=1, max=PPM, help="Share of the price to pay, in millionths; the rest is burned."
    ),
]


class SubmissionTerms(NamedTuple):
    """The settings shared by all tasks of one submission: the kind of task to run (its capability),
    the budget and further options."""

    capability: str
    budget: int | None
    duration_ms: int | None
    options: TaskOptions
    funded_by: str | None
    """The committee whose credits pay, where one was named."""
    sealed: bool = False

    def __repr__(self) -> str:
        """A stored batch's key is a digest of this text, so it must never change. Otherwise an
        interrupted batch would be paid again after an upgrade."""
        from msgspec import UNSET
        from msgspec.structs import asdict

        given = (f"{name}={x!r}" for name, x in asdict(self.options).items() if x is not UNSET)
        return (
            f"Terms(capability={self.capability!r}, budget={self.budget!r},"
            f" duration_ms={self.duration_ms!r}, options=TaskOptions({', '.join(given)}),"
            f" funded_by={self.funded_by!r}, sealed={self.sealed!r})"
        )


def parse_deadline(text: str | None) -> int | None:
    """Parse `--deadline` into milliseconds; None if it was not given. Raises Problem."""
    return None if text is None else parse_duration(text)


def read_votes(text: str | None) -> dict[str, int]:
    """Parse `--votes` into the `TaskOptions` fields `votes` and `votes_max`. Raises Problem."""
    from node.problem import Problem

    parts = [] if text is None else text.split("-")
    if len(parts) > 2 or not all(part.isdecimal() and len(part) < 4 for part in parts):
        raise Problem(
            "invalid-option",
            f"expected a number or range such as 5 or 5-9, got {text!r}",
            where="--votes",
        )
    return dict(zip(("votes", "votes_max"), map(int, parts), strict=False))


def parse_placement(needs: list[str] | None, avoid: list[str] | None) -> dict[str, Any]:
    """Parse --needs and --avoid into task options. Raises Problem."""
    from node.schemas.needs import read_avoided, split_needs

    names = [name.strip() for option in avoid or () for name in option.split(",")]
    read_avoided(names)
    options = {"needs": split_needs(needs or ()), "avoid": names}
    return {name: value for name, value in options.items() if value}


def make_options(durations: dict[str, str | None], **values: Any) -> Any:
    """Build `TaskOptions` from duration texts and other option values. Raises Problem if one is
    invalid."""
    values |= read_votes(values.pop("votes", None))
    import msgspec

    from node.problem import Problem
    from node.schemas.task_options import TaskOptions

    texts = {name: text for name, text in durations.items() if text is not None}
    times = {f"{name}_ms": parse_duration(text) for name, text in texts.items()}
    try:
        return msgspec.convert(values | times, TaskOptions)
    except msgspec.ValidationError as error:
        message, _, where = str(error).partition(" - at ")
        raise Problem(
            "invalid-option",
            f"an option of the task is invalid: {message}",
            where=where.strip("`$."),
            remedy="see `econode task submit --help`",
        ) from None


def accept(
    task: TaskArgument,
    paid_ppm: PaidOption = PPM,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Accept a delivered result, and pay for it.

    That rates it as right, if you pay more than half. Any part that you withhold is burned: nobody
    gets it. If you do not answer in time, the full price is paid, and nothing is rated.

    \b
    Example:
      econode task accept 3f9a
    """
    _send_verdict(task, paid_ppm, committee, home, json)


def reject(
    task: TaskArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Reject a task's result; the credits for its price are destroyed, not paid or refunded.

    That rates it as wrong, which counts against its seller in your next orders.

    \b
    Example:
      econode task reject 3f9a
    """
    _send_verdict(task, 0, committee, home, json)


def _send_verdict(task: str, paid_ppm: int, committee: str, home: Any, json: bool) -> None:
    with open_client(home, committee) as client:
        found = client.task(task)
        updated = client.answer_task(found.id, paid_ppm, found.items or 1)
    _show(updated, json)


def cancel(
    task: TaskArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Cancel a task.

    Until a node has won the task, all credits are refunded. While it runs, that node is paid for
    the time spent. Once that node has handed in the hash of its result, the task cannot be
    cancelled.

    \b
    Example:
      econode task cancel 3f9a
    """
    with open_client(home, committee) as client:
        updated = client.cancel_task(client.task(task).id)
    _show(updated, json)


def _show(task: Any, json: bool) -> None:
    pairs = [
        ("task", shorten(task.id)),
        ("state", task.state),
        ("price", task.price),
        ("grade", task.grade),
        ("reason", task.reason),
    ]
    rows = [(name, value) for name, value in pairs if value not in (None, "")]
    show(task, json, lambda: render_pairs(rows))
