"""`econode ask` runs a task and lets the node choose its settings, such as the budget and the way
to verify the result, from a table of rules."""

import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Literal

import typer

from node.commands.common import (
    MAIN,
    HomeOption,
    JsonOption,
    OutputOption,
    hint,
    open_client,
    open_home,
    shorten,
    show,
    show_bytes,
)
from node.commands.reading import read_id
from node.problem import Problem
from node.tasks.commands.inputs import find_files, read_file
from node.tasks.commands.outcomes import DONE, show_result
from node.tasks.commands.prices import describe_prices
from node.tasks.commands.verdicts import (
    AMOUNT_MAX,
    DeadlineOption,
    QuestionsOption,
    SealedOption,
    parse_deadline,
)
from node.tasks.commands.wait import tell_goes_on, wait, warn_may_be_submitted
from node.text.shell import render_command

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.extras.ask.schemas import Asked, AskOrder
    from node.schemas.tasks import Task

CapabilityArgument = Annotated[
    str | None, typer.Argument(metavar="CAPABILITY", help="The capability to run.")
]
TextArgument = Annotated[str | None, typer.Argument(metavar="TEXT", help="The input, as text.")]
InputOption = Annotated[
    Path | None,
    typer.Option(
        "--input",
        metavar="FILE",
        help="Read the input from this file instead; - for standard input.",
    ),
]
TotalOption = Annotated[
    int | None,
    typer.Option(
        min=1,
        max=AMOUNT_MAX,
        help="The most credits to pay in total, including verification. [agents' current price]",
    ),
]
StakesOption = Annotated[
    Literal["low", "normal", "high"],
    typer.Option(metavar="LEVEL", help="How costly a wrong result would be: low, normal or high."),
]
OnlyOption = Annotated[
    str | None,
    typer.Option(
        metavar="NAME", help="Use only this committee. [any committee of this node]", parser=read_id
    ),
]
PlanOption = Annotated[
    bool, typer.Option("--plan", help="Show how the task would run, without submitting or paying.")
]
RulesOption = Annotated[bool, typer.Option("--rules", help="Print the table of rules and exit.")]


def ask(
    capability: CapabilityArgument = None,
    text: TextArgument = None,
    file: InputOption = None,
    budget: TotalOption = None,
    stakes: StakesOption = "normal",
    deadline: DeadlineOption = None,
    questions: QuestionsOption = 1,
    sealed: SealedOption = False,
    plan: PlanOption = False,
    rules: RulesOption = False,
    output: OutputOption = None,
    committee: OnlyOption = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Run a task; the node picks the settings.

    A table of rules selects how the result is verified, how many nodes run the task, the kind of
    auction and the committee that handles it. The selection is printed on standard error, the
    result on standard output. To use your own rules, put them in ask.toml in the node's home.

    \b
    Example:
      econode ask word-count "to be or not to be"
      econode ask mood --input letter.txt --stakes high --budget 300 --plan
      econode ask --rules
    """
    from msgspec.structs import replace

    from node.extras.ask import routes
    from node.extras.ask.schemas import AskOrder, AskPlanOrder

    if rules == (capability is not None):
        raise typer.BadParameter("give either a CAPABILITY (a kind of task to run) or --rules")
    if capability is None:
        _show_rules(home, output, json)
        return
    if plan and output is not None:
        raise typer.BadParameter("--plan produces no result, so it cannot be used with --output")
    terms = (budget, parse_deadline(deadline), stakes, questions)
    data = b"" if plan and text is None and file is None else _read_input(text, file, questions)
    with open_client(home) as client:
        if plan:
            wanted = AskPlanOrder(capability, *terms, len(data), sealed)
            found = client.call(routes.PLAN, wanted, committee=committee)
            show(found, json, lambda: [found.why])
            hint(describe_prices(found.asks, found.recent, len(data)), json)
            return
        _check_output(output)
        order = AskOrder(capability, client.put_blob(data, sealed).digest, *terms)
        asked, task = _attempt(client, order, committee, json)
        if task.state == "failed":
            try:
                asked, task = _attempt(client, replace(order, after=task.id), committee, json)
            except Problem as problem:
                if problem.type not in ("no-second-attempt", "no-rule-fits"):
                    raise
        _show_end(client.at(asked.plan.committee), asked, task, output, home, json)


def _show_rules(flag: Path | None, output: Path | None, json: bool) -> None:
    from node.home.ask_rules import load_rules, render_rules

    home = open_home(flag)
    home.check_initialised()
    rules = load_rules(home.ask_path)
    path = home.ask_path
    if output is not None:
        show_bytes({}, "\n".join([*render_rules(rules), ""]).encode(), output, json)
        return
    show({"rules": rules}, json, lambda: render_rules(rules))
    copy = render_command("ask", "--rules", "--out", path, home=flag)
    hint(
        f"from {path}"
        if path.exists()
        else f"these rules are built in; to change them, start with: {copy}",
        json,
    )


def _read_input(text: str | None, file: Path | None, questions: int) -> bytes:
    if text is not None and file is None:
        return os.fsencode(text)
    if text is not None or file is None:
        raise typer.BadParameter("give the input either as TEXT or by --input FILE")
    if str(file) == "-":
        return sys.stdin.buffer.read()
    return read_file(find_files([file], None, 0, False)[0], questions)


def _check_output(output: Path | None) -> None:
    """Raise Problem if the output file cannot be written. Called before anything is paid."""
    if output is None:
        return
    if output.is_dir() or not os.access(output if output.exists() else output.parent, os.W_OK):
        remedy = "name a file in a folder that you may write to; nothing was paid"
        raise Problem(
            "unwritable",
            "cannot write there, so the task's result could not be saved",
            where=str(output),
            remedy=remedy,
        )


def _attempt(
    client: NodeClient, order: AskOrder, committee: str | None, json: bool
) -> tuple[Asked, Task]:
    """Submit the task, print the chosen settings, and wait until it ends or has a result."""
    from node.extras.ask import routes

    try:
        asked = client.call(routes.SUBMIT, order, committee=committee)
    except KeyboardInterrupt:
        warn_may_be_submitted()
        raise
    hint("no result; retrying, " * bool(order.after) + asked.plan.why, json)
    there = client.at(asked.plan.committee)
    if committee is None and there.committee != MAIN:
        hint(f"commands about this task need --committee {there.committee}", json)
    try:
        wait(there, {asked.task}, asked.position)
    except KeyboardInterrupt:
        tell_goes_on([asked.task], json)
        raise
    return asked, there.task(asked.task)


def _show_end(
    client: NodeClient,
    asked: Asked,
    task: Task,
    output: Path | None,
    home: Path | None,
    json: bool,
) -> None:
    """Print or save the task's result. Raises Problem if it has none."""
    from econode.formats import failure_codes

    if task.state not in DONE:
        shown = render_command("task show", shorten(task.id), home=home, committee=client.committee)
        remedy = f"see it: {shown}"
        if (
            failure_codes.choose_code(task.reason_code, task.reason)
            == failure_codes.INVALID_ANSWERS
        ):
            remedy = "give --questions, the number of questions in the input"
        detail = f"task {shorten(task.id)} gave no result: {task.reason or task.state}"
        raise Problem("task-failed", detail, remedy=remedy)
    if output is None and not json and sys.stdout.isatty():
        show_result(client, task)  # escaped: untrusted bytes must not control the terminal
    else:
        show_bytes({"task": task, "plan": asked.plan}, client.result(task.id), output, json)


def register(root: typer.Typer) -> None:
    root.command("ask")(ask)
