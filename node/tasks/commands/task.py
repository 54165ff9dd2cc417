"""econode task plan, submit, list, show, result: submit tasks and fetch their results."""

import sys
from contextlib import nullcontext
from typing import TYPE_CHECKING, Annotated, Any

import typer

from econode.text.quantities import format_count
from node.commands.common import (
    MAIN,
    PAGE_DEFAULT,
    CommitteeOption,
    CursorOption,
    HomeOption,
    JsonOption,
    LimitOption,
    OutputOption,
    hint,
    hint_next,
    hint_unlisted,
    make_app,
    open_client,
    read_newest,
    render_pairs,
    render_table,
    shorten,
    show,
    show_bytes,
)
from node.commands.progress import show_transfer
from node.machine.local_time import tell_day
from node.tasks.commands import plan as task_plan
from node.tasks.commands.files import (
    ParamOption,
    find_returned_file,
)
from node.tasks.commands.funding import describe, find, has_ended
from node.tasks.commands.inputs import (
    find_files,
)
from node.tasks.commands.logs import logs
from node.tasks.commands.rating import RetriesOption, WrongCostOption, rate
from node.tasks.commands.verdicts import (
    PPM,
    AnswerOption,
    AuditOption,
    AvoidOption,
    BudgetOption,
    CapabilityOption,
    CheckFeeOption,
    ChecksOption,
    DeadlineOption,
    FolderOption,
    ForceOption,
    FundedByOption,
    GraceOption,
    GraphOption,
    HeartbeatOption,
    InputsOption,
    LeaseOption,
    MechanismOption,
    NeedsOption,
    OrJudgedOption,
    OutOption,
    PanelOption,
    PoolOption,
    QuestionsOption,
    SealedOption,
    SkipOption,
    SubmissionTerms,
    TaskArgument,
    ToleranceOption,
    VerificationOption,
    VotersOption,
    VotesOption,
    WaitOption,
    accept,
    cancel,
    make_options,
    parse_deadline,
    parse_placement,
    reject,
)
from node.tasks.commands.votes import describe_votes
from node.tasks.commands.wait_reasons import count_waiting, tell_waiting
from node.tasks.commands.wishing import (
    SellerOption,
    SpecificationOption,
    await_seller,
    parse_wish_options,
)
from node.text.shell import render_command

if TYPE_CHECKING:
    from node.schemas.tasks import Hires

app = make_app("Submit tasks and fetch results.")

app.command("plan")(task_plan.plan)


@app.command("submit")
def submit(
    context: typer.Context,
    capability: CapabilityOption = None,
    graph: GraphOption = None,
    inputs: InputsOption = None,
    folder: FolderOption = None,
    budget: BudgetOption = None,
    deadline: DeadlineOption = None,
    wait: WaitOption = False,
    out: OutOption = None,
    force: ForceOption = False,
    skip: SkipOption = 0,
    funded_by: FundedByOption = None,
    verification: VerificationOption = None,
    or_judged: OrJudgedOption = False,
    sealed: SealedOption = False,
    panel: PanelOption = 3,
    votes: VotesOption = None,
    voters: VotersOption = None,
    questions: QuestionsOption = 1,
    lease: LeaseOption = None,
    grace: GraceOption = None,
    heartbeat: HeartbeatOption = None,
    answer_within: AnswerOption = None,
    audit_ppm: AuditOption = PPM,
    mechanism: MechanismOption = None,
    check_fee: CheckFeeOption = None,
    bonus_pool: PoolOption = 0,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
    checks: ChecksOption = "all",
    needs: NeedsOption = None,
    avoid: AvoidOption = None,
    tolerance: ToleranceOption = None,
    param: ParamOption = None,
    hurry: Annotated[
        bool,
        typer.Option("--hurry", help="Give a slow run a second copy at another agent. No packs."),
    ] = False,
    wait_for_seller: SellerOption = None,
    specification: SpecificationOption = None,
    name: Annotated[
        str | None, typer.Option(metavar="TEXT", help="The job's name; by default the capability.")
    ] = None,
    job_budget: Annotated[
        int | None, typer.Option(min=0, metavar="CREDITS", help="The most for all tasks together.")
    ] = None,
    retries: RetriesOption = 0,
    wrong_cost: WrongCostOption = None,
) -> None:
    """Submit one task per input file, or a graph: a job of dependent tasks.

    With --wait, waits for all results, prints that of a single task, and exits with 1 if a task
    failed; with --funded-by (paying from another committee), also waits for the unspent credits.
    Without --funded-by, repeating an interrupted command resumes its batch and pays nothing twice.

    \b
    Example:
      econode task submit --capability file-stats --input README.md --wait
      econode task submit --capability file-stats --dir docs --out results
      econode task submit --graph job.toml --wait
      econode task submit --capability mood --input letter.txt --votes 5 --wait
    """
    from node.tasks.commands.submission import SubmitSettings, run

    if funded_by and (name or job_budget is not None):
        raise typer.BadParameter("--name and --job-budget do not go with --funded-by")
    if hurry and (graph or funded_by or votes or voters):
        raise typer.BadParameter("--hurry does not go with graphs, votes or --funded-by")
    wish = parse_wish_options(wait_for_seller, specification, is_plain=not (graph or funded_by))
    if graph is not None:
        from node.extras.graphs.commands import submit_graph

        submit_graph(context, graph, wait, out, force, committee, home, json)
        return
    if capability is None:
        raise typer.BadParameter("give --capability NAME, or --graph FILE, to say what to run")
    times = {"lease": lease, "grace": grace, "heartbeat": heartbeat, "accept": answer_within}
    checking = {"verification": verification, "or_judged": or_judged, "audit_ppm": audit_ppm}
    parties = {"panel": panel, "votes": votes, "voters": voters or (), "questions": questions}
    pay = {"mechanism": mechanism, "pool": bonus_pool, "check_fee": check_fee}
    judging = {"retries": retries or None, "wrong_cost": wrong_cost}
    options = make_options(
        times,
        **checking,
        **parties,
        **pay,
        checks=checks,
        tolerance=tolerance,
        **{name: value for name, value in judging.items() if value is not None},
        **parse_placement(needs, avoid),
    )
    terms = SubmissionTerms(
        capability, budget, parse_deadline(deadline), options, funded_by, sealed
    )
    wait = wait or out is not None
    settings = SubmitSettings(
        inputs or [], folder, skip, out, force, param or [], wait, hurry, name, job_budget, json
    )
    if wish is not None:
        find_files(settings.inputs, folder, skip, json=True, any_size=True)  # fail before waiting
        await_seller(lambda: open_client(home, committee), terms, *wish, json)
    run(terms, settings, committee if _is_committee_given(context) else None, home)


def _is_committee_given(context: typer.Context) -> bool:
    source = context.get_parameter_source("committee")
    return source is not None and source.name != "DEFAULT"


@app.command("list")
def list_tasks(
    state: Annotated[
        str | None, typer.Option(metavar="STATE", help="Only tasks in this state.")
    ] = None,
    limit: LimitOption = PAGE_DEFAULT,
    cursor: CursorOption = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """List tasks, the newest first.

    The price is for the node that ran the task; `paid` is what the task cost in total, including
    verification.

    \b
    Example:
      econode task list --state settled
    """
    from node.ledger.crossings import routes as crossing_routes

    with open_client(home, committee) as client:
        page: Any = read_newest(client.history.tasks, client.tasks, state, limit, cursor)
        pending_fundings = [
            funding
            for funding in client.call_pages(crossing_routes.FUNDINGS, "fundings").fundings
            if not funding.tasks and not has_ended(funding)
        ]
    head = ("task", "state", "capability", "budget", "price", "grade", "paid", "opened")
    rows = [
        (
            shorten(task.id),
            task.state,
            task.capability,
            task.budget,
            task.price,
            task.grade,
            task.paid,
            tell_day(task.opened_ms),
        )
        for task in page.tasks
    ]
    show(page, json, lambda: render_table(head, rows) if rows else ["no tasks"])
    for line in count_waiting(page.tasks):
        hint(line, json)
    for funding in pending_fundings:
        show_command = render_command("task show", funding.id[:16], home=home, committee=committee)
        hint(f"paid from {funding.source}, not open yet: {show_command}", json)
    if cursor is None:
        hint_unlisted(page, len(rows), state, json)
    if page.next is not None:
        hint_next("--cursor", page.next, json)


@app.command("show")
def show_task(
    task: TaskArgument,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show a task's state and details.

    If the task was submitted with --funded-by (paid with credits from another committee's ledger),
    the transfer of those credits is shown too. Until that task exists, give the transfer's id.

    \b
    Example:
      econode task show 3f9a
    """
    import msgspec

    with open_client(home, committee) as client:
        funding = find(client, task)
        if funding is not None and not funding.tasks:
            show(funding, json, lambda: render_pairs(describe(funding)))
            return
        record = client.task(task)
        votes = describe_votes(client, record)
    hidden: tuple[str, ...] = ("scores", "score", "holders") if votes else ()
    hidden += ("hires",)
    rows = [
        (name, _join_if_list(value))
        for name, value in msgspec.to_builtins(record).items()
        if value not in (None, "", [], ()) and not name.startswith("waiting") and name not in hidden
    ]
    rows += votes
    rows += _describe_hires(record.hires) if record.hires else ()
    if record.waiting:
        rows.append(("waiting", tell_waiting(record)))
    if funding is None:
        show(record, json, lambda: render_pairs(rows))
        return
    rows += describe(funding)
    document = {**msgspec.to_builtins(record), "funding": msgspec.to_builtins(funding)}
    show(document, json, lambda: render_pairs(rows))


def _describe_hires(hires: Hires) -> list[tuple[str, str]]:
    orders = f"{format_count(hires.tasks, 'task')} and {format_count(hires.calls, 'call')}"
    still_open = f", without {format_count(hires.open, 'open task')}" if hires.open else ""
    earned = "nothing yet" if hires.earned is None else format_count(hires.earned, "credit")
    return [("earned", earned), ("hired", f"{orders}, for {hires.cost:.15g} credits{still_open}")]


def _join_if_list(value: Any) -> Any:
    if isinstance(value, (list, tuple)):
        return ", ".join(map(_format_element, value))
    return value


def _format_element(value: Any) -> str:
    """Format one element of a list field: a key, or a judge with its score."""
    if isinstance(value, dict):
        return f"{value['judge']} {value['score']}"
    return str(value)


@app.command("result")
def result(
    task: TaskArgument,
    output: OutputOption = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Fetch the result of a task.

    Prints the raw bytes, or the file that a command returned.
    With --json and without --output, the JSON contains them as base64.

    \b
    Example:
      econode task result 3f9a --output stats.json
    """
    from identity.sealing import is_sealed
    from node.text.outputs import open_output

    with open_client(home, committee) as client:
        record = client.task(task)
        data = client.result(record.id)
        if (file := find_returned_file(data)) is not None and (output is not None or not json):
            with (
                nullcontext(sys.stdout.buffer) if output is None else open_output(output) as target,
                show_transfer() as show_progress,
            ):
                client.get_file(file, record.id, target.write, show_progress)
            if output is not None:
                show({"id": record.id, "file": str(output)}, json, lambda: [f"saved: {output}"])
            return
    if is_sealed(data):
        hint("the task is encrypted: only its requester's node can read it", json)
    show_bytes({"id": record.id, "output": record.output}, data, output, json)


for command in (logs, accept, reject, rate, cancel):
    app.command(command.__name__)(command)
