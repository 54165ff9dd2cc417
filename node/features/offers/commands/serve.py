"""econode serve: offers a function, a command or a URL to the network for as long as it runs."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from node.commands.common import HomeOption, JsonOption, open_client, open_home, show
from node.features.tasks.commands.inputs import read_file
from node.features.tasks.commands.verdicts import AMOUNT_MAX

if TYPE_CHECKING:
    from node.features.offers.commands.program import Kind

SAMPLE = b"to be or not to be\n"

FunctionArgument = Annotated[
    str | None,
    typer.Argument(metavar="[MODULE:FUNCTION]", help="Of the current folder, or installed."),
]
CommandOption = Annotated[
    str | None,
    typer.Option(metavar="TEXT", help="A command: input on standard input, result on output."),
]
HttpOption = Annotated[
    str | None, typer.Option(metavar="URL", help="A service of yours that takes a POST.")
]
McpOption = Annotated[
    str | None,
    typer.Option(
        metavar="SERVER",
        help="Command or URL of an MCP server. Its tool gets the input as it is if it takes one "
        "text, else as a JSON object.",
    ),
]
ToolOption = Annotated[
    str | None, typer.Option(metavar="NAME", help="For --mcp: which tool. [its only one]")
]
NameOption = Annotated[
    str | None, typer.Option(metavar="NAME", help="What requesters call it. [the function's]")
]
VersionOption = Annotated[
    str, typer.Option(metavar="TEXT", help="Raise it when the same input gives other bytes.")
]
SpecificationOption = Annotated[
    str | None,
    typer.Option(metavar="TEXT", help="What it promises. [first line of the function's help]"),
]
PriceOption = Annotated[
    int | None,
    typer.Option(min=0, max=AMOUNT_MAX, help="Credits for each task. [as config.toml says]"),
]
CheckedOption = Annotated[
    str | None,
    typer.Option(metavar="HOW", help="How results are checked: exact, judged, accepted or votes."),
]
AnswersOption = Annotated[
    str,
    typer.Option(
        metavar="FORM",
        help="For votes: what it answers, a line for each question: yes,no or number:0.5 or text.",
        show_default=False,
    ),
]
JudgeOption = Annotated[
    str | None,
    typer.Option(metavar="TARGET", help="For judged: what scores results of others, given alike."),
]
SampleOption = Annotated[
    Path | None, typer.Option(metavar="FILE", help="An input to try it with first.")
]
JobsOption = Annotated[int, typer.Option(min=1, max=256, help="Tasks at the same time.")]
LimitOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="KEY=VALUE",
        help="A key of [limits] in config.toml, for this alone: wall_s=2h, memory_bytes=8GiB.",
    ),
]


def serve(
    function: FunctionArgument = None,
    command: CommandOption = None,
    http: HttpOption = None,
    mcp: McpOption = None,
    tool: ToolOption = None,
    name: NameOption = None,
    version: VersionOption = "1",
    specification: SpecificationOption = None,
    price: PriceOption = None,
    verification: CheckedOption = None,
    answers: AnswersOption = "",
    judge: JudgeOption = None,
    sample: SampleOption = None,
    jobs: JobsOption = 1,
    home: HomeOption = None,
    json: JsonOption = False,
    limit: LimitOption = None,
) -> None:
    """Offer a function of yours to the network.

    It is offered until Ctrl-C, and each task is shown. The function gets the bytes of an input, or
    text if its argument is marked `str`, and returns bytes or text. It is tried first: what cannot
    run is not offered. The node must be running.

    Results are exact if other agents offer the same so: they run it again. Else they are accepted:
    whoever asked says what they are worth. --verification chooses. With --answers agents vote.

    \b
    Example:
      econode serve words:count_words --price 5
      econode serve --command "wc -w" --name word-count
      econode serve model:train --jobs 4 --limit wall_s=2h
      econode serve mood:label --answers glad,sad,angry
      econode serve --mcp "python weather.py" --tool forecast --sample city.json
    """
    kind, target = _choose(function, command, http, mcp)
    _check_company(kind, name, tool, judge, verification)
    given = SAMPLE if sample is None else read_file(sample)
    open_client(home).close()  # whether the node runs is said before anything starts

    from node.features.offers.commands.lease import lend
    from node.features.offers.commands.limits import read_own_limits, select_for_node
    from node.features.offers.commands.program import check_terms, open_program, try_program

    check_terms(name or "function", version, verification, answers)
    node_home = open_home(home)
    own = read_own_limits(node_home, kind, limit or [])
    with open_program(node_home, kind, target, jobs, judge=judge, tool=tool, own=own) as program:
        name = name or program.name
        check_terms(name, version, verification, answers)
        terms: dict[str, Any] = {"name": name, "version": version, "answers": answers}
        terms |= {"price": price, "jobs": jobs, "limits": select_for_node(own)}
        terms |= {
            "specification": program.specification if specification is None else specification,
            "verification": try_program(program, given, "votes" if answers else verification),
        }
        document = lend(node_home, program, terms, json)
    show(document, json, list)


def _choose(
    function: str | None, command: str | None, http: str | None, mcp: str | None
) -> "tuple[Kind, str]":
    given: dict[Kind, str | None] = {
        "function": function,
        "command": command,
        "http": http,
        "mcp": mcp,
    }
    found = [(kind, target) for kind, target in given.items() if target is not None]
    if len(found) != 1:
        raise typer.BadParameter(
            "give one of these: module:function, --command, --http, --mcp",
            param_hint="MODULE:FUNCTION",
        )
    return found[0]


def _check_company(
    kind: str, name: str | None, tool: str | None, judge: str | None, verification: str | None
) -> None:
    """Which options need, or exclude, another one."""
    if kind in ("command", "http") and name is None:
        raise typer.BadParameter("say what requesters call it", param_hint="--name")
    if tool is not None and kind != "mcp":
        raise typer.BadParameter("it is a tool of an MCP server: --mcp", param_hint="--tool")
    if judge is not None and kind == "mcp":
        raise typer.BadParameter("a tool's results are exact or accepted", param_hint="--judge")
    if verification == "judged" and judge is None:
        raise typer.BadParameter("say what scores the results of others", param_hint="--judge")


def register(app: typer.Typer) -> None:
    app.command("serve")(serve)
