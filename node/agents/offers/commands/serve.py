"""econode serve: offers a function, a command or a URL to the network for as long as it runs."""

import re
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, NamedTuple

import typer

from econode.formats.schema_line import join_specification, split_specification
from node.commands.common import HomeOption, JsonOption, hint, open_client, open_home, show
from node.commands.reading import read_peers
from node.tasks.commands.inputs import read_file

if TYPE_CHECKING:
    from econode.agents.pricing import PriceFunction
    from node.agents.offers.commands.program import Kind
    from node.home.file_command import FileCommand
    from node.home.folder import Home

SAMPLE = b"to be or not to be\n"
_JOBS_MAX = 256

FunctionArgument = Annotated[
    str | None,
    typer.Argument(
        metavar="[MODULE:FUNCTION]",
        help="A Python function, from the current folder or an installed package.",
    ),
]
CommandOption = Annotated[
    str | None,
    typer.Option(
        metavar="TEXT",
        help="Serve a command that reads standard input and writes its result to standard output,"
        " or one that names the files {input} and {output}.",
    ),
]
HttpOption = Annotated[
    str | None,
    typer.Option(
        metavar="URL",
        help="Serve your HTTP service, which receives each input as a POST with the content type"
        " that it needs.",
    ),
]
A2aOption = Annotated[
    str | None,
    typer.Option(
        "--a2a",
        metavar="URL",
        help="Serve your A2A agent, with the name and description on its card. Its bearer token,"
        " if any, goes in the variable ECONODE_A2A_TOKEN. Needs the extra `a2a`.",
    ),
]
McpOption = Annotated[
    str | None,
    typer.Option(
        metavar="SERVER",
        help="Command or URL of an MCP server. A tool with a single text parameter gets the input"
        " as it is; for other tools the input is a JSON object.",
    ),
]
ToolOption = Annotated[
    str | None,
    typer.Option(metavar="NAME", help="With --mcp: the tool to serve. [the server's only tool]"),
]
NameOption = Annotated[
    str | None, typer.Option(metavar="NAME", help="The capability's name. [the function's name]")
]
VersionOption = Annotated[
    str,
    typer.Option(
        metavar="TEXT",
        help="The capability's version; raise it when the output for an input changes.",
    ),
]
SpecificationOption = Annotated[
    str | None,
    typer.Option(
        metavar="TEXT",
        help="A description of the capability. [first line of the function's docstring]",
    ),
]
PriceOption = Annotated[
    str | None,
    typer.Option(
        metavar="CREDITS",
        help="Price per task, in credits; or MODULE:FUNCTION, which prices each job; or cost_plus,"
        " truthful or underbid. [from config.toml]",
    ),
]
PerSecondOption = Annotated[
    float | None,
    typer.Option(min=0, max=1e6, help="Price of a second of run time. [from config.toml]"),
]
VerificationOption = Annotated[
    str | None,
    typer.Option(metavar="HOW", help="How results are checked: exact, judged, accepted or votes."),
]
AnswersOption = Annotated[
    str,
    typer.Option(
        metavar="FORM",
        help="For votes: the form of the answers, one line per question: yes,no or number:0.5 or"
        " text.",
        show_default=False,
    ),
]
JudgeOption = Annotated[
    str | None,
    typer.Option(
        metavar="TARGET",
        help="For judged: the scorer of other agents' results, in the same form as the served"
        " program.",
    ),
]
SampleOption = Annotated[
    Path | None, typer.Option(metavar="FILE", help="An input for a test run before offering.")
]
ToleranceOption = Annotated[
    float | None,
    typer.Option(
        min=0,
        max=1,
        metavar="SHARE",
        help="Numbers in results may differ by this share of their size, such as 1e-9. Others then"
        " run it again and compare, and nobody is fined.",
    ),
]
JobsOption = Annotated[
    int | None,
    typer.Option(
        min=1,
        max=_JOBS_MAX,
        help="Number of tasks to run at once. [1; with --dask, the threads of its workers; with"
        " --openai, what the server bears]",
    ),
]
DaskOption = Annotated[
    str | None,
    typer.Option(
        metavar="ADDRESS",
        help="Run the function or command on the workers of your Dask scheduler. Needs the extra"
        " `dask`.",
    ),
]
LimitOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="KEY=VALUE",
        help="Override a key of [limits] in config.toml for this capability: wall_s=2h,"
        " memory_bytes=8GiB.",
    ),
]
BuyersOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="PEERID",
        help="Run and check only these accounts' tasks; repeatable, or with commas. [all]",
        parser=read_peers,
        show_default=False,
    ),
]
ParamOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="NAME=DEFAULT:RULE",
        help="For a command with files: what buyers may put for {NAME}, such as crf=23:18..35,"
        " format=mp4:mp4,webm or title=none:/[a-z]+/.",
    ),
]
OpenAiOption = Annotated[
    str | None,
    typer.Option(
        metavar="URL",
        help="Sell the models of your OpenAI-compatible server, such as llama.cpp, vLLM or Ollama."
        " Its API key, if any, goes in the variable ECONODE_MODEL_KEY.",
    ),
]
ModelOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="NAME", help="With --openai: a model to sell; repeatable. [all]", show_default=False
    ),
]
TokenPriceOption = Annotated[
    str | None,
    typer.Option(
        metavar="IN/OUT",
        help="With --openai: credits for a million tokens of input, and of output. A third"
        " number is the price of cached input. [1000/4000; cached, a twentieth of IN]",
    ),
]
PermanentOption = Annotated[
    bool,
    typer.Option(
        "--permanent",
        help="With --openai: write the offer into config.toml and exit. It survives reboots.",
    ),
]
WithdrawOption = Annotated[
    bool, typer.Option("--withdraw", help="With --openai: end that server's permanent offer.")
]


def serve(
    function: FunctionArgument = None,
    command: CommandOption = None,
    http: HttpOption = None,
    mcp: McpOption = None,
    tool: ToolOption = None,
    a2a: A2aOption = None,
    name: NameOption = None,
    version: VersionOption = "1",
    specification: SpecificationOption = None,
    price: PriceOption = None,
    verification: VerificationOption = None,
    answers: AnswersOption = "",
    judge: JudgeOption = None,
    sample: SampleOption = None,
    jobs: JobsOption = None,
    home: HomeOption = None,
    json: JsonOption = False,
    limit: LimitOption = None,
    dask: DaskOption = None,
    buyers: BuyersOption = None,
    tolerance: ToleranceOption = None,
    param: ParamOption = None,
    openai: OpenAiOption = None,
    model: ModelOption = None,
    token_price: TokenPriceOption = None,
    per_second: PerSecondOption = None,
    permanent: PermanentOption = False,
    withdraw: WithdrawOption = False,
) -> None:
    """Share a model, or a function of yours.

    Serves tasks until Ctrl-C, and prints each one. The function may be async. Its annotations say
    what it takes and returns: bytes, text, or values that travel as JSON. It is tested first, and
    not offered if it cannot run; one that takes values is tested only with --sample. The node must
    be running.

    If other agents offer the same capability as exact, they verify results by running it again.
    Otherwise the method is accepted: the requester decides how much of the price to pay.
    --verification selects the method; with --answers, agents vote.

    \b
    Example:
      econode serve words:count_words --price 5
      econode serve --command "wc -w" --name word-count
      econode serve model:train --jobs 4 --limit wall_s=2h
      econode serve model:train --dask tcp://127.0.0.1:8786
      econode serve mood:label --answers glad,sad,angry
      econode serve --mcp "python weather.py" --tool forecast --sample city.json
      econode serve --a2a http://127.0.0.1:9999
      econode serve --openai http://127.0.0.1:8080/v1 --permanent
    """
    program_options = (
        function,
        command,
        http,
        mcp,
        tool,
        a2a,
        specification,
        price,
        verification,
        judge,
        sample,
    )
    run_options = (
        limit,
        dask,
        tolerance,
        param,
        answers,
        per_second,
        "" if version == "1" else version,
    )
    _check_model_options(
        openai, model or token_price or permanent or withdraw, (*program_options, *run_options)
    )
    if openai is not None:
        model_terms = _parse_model_terms(model, name, token_price, jobs, buyers)
        return _sell_models(openai, model_terms, permanent, withdraw, home, json)
    kind, target = _select_target(function, command, http, mcp, a2a)
    _check_option_combinations(kind, name, tool, judge, verification if tolerance is None else None)
    sample_input = SAMPLE if sample is None else read_file(sample)
    _check_dask(kind, dask)

    from node.agents.offers.commands.price import read_price_option

    price_terms, price_function = read_price_option(price)
    open_client(home).close()  # fail early if the node is not running
    terms: dict[str, Any] = {"name": name, "version": version, "answers": answers, **price_terms}
    terms |= {"specification": specification, "jobs": jobs or (_JOBS_MAX if dask else 1)}
    terms = _complete_terms(terms | {"per_second": per_second}, verification, tolerance, buyers)

    from node.agents.offers.commands.program import parse_file_command

    file_command = parse_file_command(command, param or [])
    source = _ProgramOptions(
        kind, target, judge, tool, dask, limit or [], file_command, sample, price_function
    )
    summary = _offer(open_home(home), source, terms, sample_input, json)
    return show(summary, json, list)  # no lines of text: only --json prints the summary


def _complete_terms(
    terms: dict[str, Any],
    verification: str | None,
    tolerance: float | None,
    buyers: list[str] | None,
) -> dict[str, Any]:
    from node.agents.offers.commands.program import check_terms
    from node.home.buyers import split_buyers

    check_terms(terms["name"] or "function", terms["version"], verification, terms["answers"])
    terms = terms | {"verification": verification, "buyers": buyers and split_buyers(buyers)}
    if tolerance is not None:
        terms |= {"tolerance": tolerance, "verification": verification or "judged"}
    return terms


def _check_model_options(url: str | None, model_option: object, others: tuple[object, ...]) -> None:
    if url is None and model_option:
        detail = "--model, --token-price, --permanent and --withdraw need --openai"
        raise typer.BadParameter(detail, param_hint="--openai")
    if url is not None and any(option not in (None, "") for option in others):
        raise typer.BadParameter(
            "it goes only with --model, --name, --token-price, --jobs, --buyers and --permanent",
            param_hint="--openai",
        )


def _parse_model_terms(
    models: list[str] | None,
    name: str | None,
    price: str | None,
    jobs: int | None,
    buyers: list[str] | None,
) -> dict[str, Any]:
    """Convert the command's options into the keys of a `[[model_server]]` table of config.toml."""
    from node.home.buyers import split_buyers

    terms: dict[str, Any] = {"models": models or [], "name": name, "jobs": jobs}
    terms["buyers"] = split_buyers(buyers) if buyers else None
    if price is not None:
        if not re.fullmatch(r"\s*[0-9]{1,12}(\s*/\s*[0-9]{1,12}){1,2}\s*", price):
            detail = f"expected whole credits, such as 1000/4000 or 1000/4000/50, got {price!r}"
            raise typer.BadParameter(detail, param_hint="--token-price")
        names = ("price_in", "price_out", "price_cached")
        terms |= dict(zip(names, map(int, price.split("/")), strict=False))
        if terms.get("price_cached", 0) > terms["price_in"]:
            detail = f"expected cached input to cost no more than other input, got {price!r}"
            raise typer.BadParameter(detail, param_hint="--token-price")
    return terms


def _sell_models(
    url: str,
    terms: dict[str, Any],
    permanent: bool,
    withdraw: bool,
    home: Path | None,
    as_json: bool,
) -> None:
    from node.agents.offers.commands import models

    if withdraw:
        models.withdraw(open_home(home), url, as_json)
    elif permanent:
        models.sell_permanently(open_home(home), models.read_table(url, terms), as_json)
    else:
        open_client(home).close()
        models.sell(open_home(home), models.read_table(url, terms), as_json)


class _ProgramOptions(NamedTuple):
    """The options of `econode serve` that say which program runs, where, and with which limits."""

    kind: Kind
    target: str
    judge: str | None
    tool: str | None
    dask: str | None
    limits: list[str]
    command: FileCommand | None = None
    sample: Path | None = None
    price: PriceFunction | None = None


def _offer(
    home: Home, source: _ProgramOptions, terms: dict[str, Any], sample: bytes, as_json: bool
) -> dict[str, Any]:
    """Start the program, test it, and offer it until Ctrl-C."""
    from node.agents.offers.commands.lease import lend
    from node.agents.offers.commands.limits import parse_limit_overrides, select_for_node
    from node.agents.offers.commands.program import (
        check_terms,
        open_program,
        try_file_command,
        try_program,
    )
    from node.agents.offers.commands.service_trial import try_route

    kind, target, judge, tool, dask, limits, command, sample_path, price = source
    if command and (dask or judge or terms["answers"]):
        raise typer.BadParameter("a command with files takes no --dask, --judge or --answers")
    limit_overrides = parse_limit_overrides(home, kind, limits)
    cluster = None
    with ExitStack() as stack:
        if dask is None:
            opened = open_program(
                home,
                kind,
                target,
                terms["jobs"],
                judge=judge,
                tool=tool,
                own=limit_overrides,
                command=command,
            )
            program = stack.enter_context(opened)
        else:
            from node.agents.offers.commands.cluster import open_cluster

            assert kind in ("function", "command")
            targets = (target,) if judge is None else (target, judge)
            report = partial(hint, as_json=as_json)
            cluster = stack.enter_context(
                open_cluster(home, dask, kind, targets, limit_overrides, report)
            )
            program = cluster.start()
        terms = terms | {
            "name": terms["name"] or program.name,
            "limits": select_for_node(limit_overrides),
        }
        check_terms(terms["name"], terms["version"], terms["verification"], terms["answers"])
        specified = split_specification(program.specification)
        if terms["specification"] is not None:
            specified = specified._replace(text=terms["specification"])
        terms["specification"] = join_specification(specified)
        verification = "votes" if terms["answers"] else terms["verification"]
        if program.notice:
            hint(program.notice, as_json)
        if program.route is not None:
            program = try_route(program, program.route, sample, sample_path is None)
        if program.needs_sample and sample_path is None:
            if cluster is not None:
                raise typer.BadParameter(
                    "give an input, since each worker of a cluster is tested first",
                    param_hint="--sample",
                )
            verification = verification or "accepted"  # no bond rests on untested code
            hint("not tested, since it takes no plain text; --sample FILE tests it", as_json)
        elif command is None:
            verification = try_program(program, sample, verification)
        else:
            verification = try_file_command(program, sample_path, verification)
            terms |= {"files": True, "specification": command.describe(terms["specification"])}
        if cluster is not None:
            digest = program.tried[0].output if verification in (None, "exact") else None
            cluster.admit_workers(sample, digest)
        count_capacity = None if cluster is None else cluster.count_capacity
        terms |= {"verification": verification}
        return lend(home, program, terms, as_json, count_capacity, price)


def _check_dask(kind: str, address: str | None) -> None:
    if address is None:
        return
    if kind not in ("function", "command"):
        raise typer.BadParameter(
            "only a function or a command can run on a cluster", param_hint="--dask"
        )
    if not re.fullmatch(r"(\w+://)?[^\s/@]+:\d+(/\S*)?", address):
        raise typer.BadParameter(
            f"expected the address of a Dask scheduler, such as tcp://127.0.0.1:8786, got"
            f" {address!r}",
            param_hint="--dask",
        )
    from node.machine.installation import check_extra

    check_extra("distributed", "dask")


def _select_target(
    function: str | None, command: str | None, http: str | None, mcp: str | None, a2a: str | None
) -> tuple[Kind, str]:
    targets: dict[Kind, str | None] = {
        "function": function,
        "command": command,
        "http": http,
        "mcp": mcp,
        "a2a": a2a,
    }
    chosen = [(kind, target) for kind, target in targets.items() if target is not None]
    if len(chosen) != 1:
        raise typer.BadParameter(
            "give one of these: module:function, --command, --http, --mcp, --a2a, --openai",
            param_hint="MODULE:FUNCTION",
        )
    return chosen[0]


def _check_option_combinations(
    kind: str, name: str | None, tool: str | None, judge: str | None, verification: str | None
) -> None:
    """Check the options that need, or exclude, one another."""
    if kind in ("command", "http") and name is None:
        raise typer.BadParameter(
            "a command or HTTP service needs a capability name, under which buyers request its"
            " tasks",
            param_hint="--name",
        )
    if tool is not None and kind != "mcp":
        raise typer.BadParameter("--tool needs --mcp", param_hint="--tool")
    if judge is not None and kind in ("mcp", "a2a"):
        raise typer.BadParameter(
            "an MCP tool or A2A agent cannot have a judge: its results are exact or accepted"
            " (verified by running the task again, or by the requester), never scored",
            param_hint="--judge",
        )
    if verification == "judged" and judge is None:
        raise typer.BadParameter(
            "judged verification needs a judge to score other agents' results", param_hint="--judge"
        )


def register(app: typer.Typer) -> None:
    app.command("serve")(serve)
