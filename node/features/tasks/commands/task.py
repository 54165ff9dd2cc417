"""econode task plan, submit, list, show, result: submit tasks and fetch their results."""

import sys
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, NamedTuple

import typer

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
    open_home,
    read_newest,
    render_pairs,
    render_table,
    shorten,
    show,
    show_bytes,
)
from node.commands.progress import show_transfer
from node.features.graphs.commands import submit_graph
from node.features.tasks.commands import plan as task_plan
from node.features.tasks.commands.batch import Batch, open_batch
from node.features.tasks.commands.files import (
    ParamOption,
    Uploads,
    find_returned,
    measure,
    plan_call,
)
from node.features.tasks.commands.funding import describe, find, follow, has_ended
from node.features.tasks.commands.hurrying import ask_to_hurry
from node.features.tasks.commands.inputs import (
    AGAIN,
    Sent,
    find_files,
    open_paced,
    read_file,
    tell_part,
)
from node.features.tasks.commands.inputs import FILES_MAX as FILES_MAX
from node.features.tasks.commands.logs import logs
from node.features.tasks.commands.outcomes import DONE, Saved, plan_saving, show_ended
from node.features.tasks.commands.parts import Cutter, store_part
from node.features.tasks.commands.prices import check_before_paying, tell_unwanted
from node.features.tasks.commands.reading import Statuses
from node.features.tasks.commands.verdicts import (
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
    TaskArgument,
    Terms,
    ToleranceOption,
    VerificationOption,
    VotersOption,
    VotesOption,
    WaitOption,
    accept,
    cancel,
    make_options,
    read_deadline,
    read_fit,
    reject,
)
from node.features.tasks.commands.votes import describe_votes
from node.features.tasks.commands.wait import Progress, tell_goes_on, tell_unsure, wait_elsewhere
from node.features.tasks.commands.wait import wait as _wait
from node.features.tasks.commands.wait_reasons import count_waiting, tell_waiting
from node.features.tasks.commands.wishing import (
    SellerOption,
    SpecificationOption,
    await_seller,
    read_wish,
)
from node.machine.local_time import tell_day
from node.text.shell import render_command

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.features.crossings.schemas import Funding

BUDGET_DEFAULT = 100
"""The former default, for programs that import it. The node chooses the budget now."""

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
    if hurry and (graph or funded_by or votes or voters):
        raise typer.BadParameter("--hurry does not go with graphs, votes or --funded-by")
    wish = read_wish(wait_for_seller, specification, is_plain=not (graph or funded_by))
    if graph is not None:
        submit_graph(context, graph, wait, out, force, committee, home, json)
        return
    if capability is None:
        raise typer.BadParameter("give --capability NAME, or --graph FILE, to say what to run")
    times = {"lease": lease, "grace": grace, "heartbeat": heartbeat, "accept": answer_within}
    how = {"verification": verification, "or_judged": or_judged, "audit_ppm": audit_ppm}
    parties = {"panel": panel, "votes": votes, "voters": voters or (), "questions": questions}
    pay = {"mechanism": mechanism, "pool": bonus_pool, "check_fee": check_fee}
    options = make_options(
        times, **how, **parties, **pay, checks=checks, tolerance=tolerance, **read_fit(needs, avoid)
    )
    terms = Terms(capability, budget, read_deadline(deadline), options, funded_by, sealed)
    place = _Files(inputs or [], folder, skip, out, force, param or [], hurry)
    if wish is not None:
        find_files(place.inputs, folder, skip, True, True)  # a wrong path need not wait
        await_seller(lambda: open_client(home, committee), terms, *wish, json)
    _run(terms, place, wait, committee if _is_named(context) else None, home, json)


def _is_named(context: typer.Context) -> bool:
    source = context.get_parameter_source("committee")
    return source is not None and source.name != "DEFAULT"


class _Files(NamedTuple):
    """The options that say which files are submitted, and where their results go."""

    inputs: list[Path]
    folder: Path | None
    skip: int
    out: Path | None
    force: bool
    params: list[str]
    hurry: bool = False


def _run(
    terms: Terms, place: _Files, wait: bool, committee: str | None, home: Path | None, json: bool
) -> None:
    """Submit the files, and perhaps wait for their results: exits with 1 if a task failed. Without
    a `committee` the node may spread several files over committees."""
    inputs, folder, skip, out, force, params, hurry = place
    call = plan_call(home, MAIN if committee is None else committee, terms.capability, params)
    files = find_files(inputs, folder, skip, json, call is not None)
    with (
        open_client(home, MAIN if committee is None else committee) as client,
        ExitStack() as stack,
    ):
        batch = Batch(files)
        if (wait or out is not None) and terms.funded_by in (None, client.committee):
            named = [path and path.resolve() for path in (folder, *inputs)]
            command = (client.committee, terms, named, skip, *params)
            batch = stack.enter_context(open_batch(open_home(home).path, command, files))
        batch.call, batch.is_hurried = call, hurry
        batch.is_anywhere = committee is None and len(files) > 1 and not hurry
        start = client.status().position + 1
        batch.recall(client)
        saved = plan_saving(out, force, files, folder, batch.ids)
        sent = _order(client, terms, batch, skip, saved, json)
        if not wait and saved is None:
            _leave(client, sent, files, json)
            return
        _follow(client, sent, batch, start, saved, json)
        while left_out := [n for n, task in enumerate(sent.ended) if task.left_out]:
            hint(f"submitting {len(left_out)} files again, each alone: no result in a pack", json)
            batch.forget(left_out, sent.ids)
            start = client.status().position + 1
            sent = _order(client, terms, batch, skip, saved, json, may_pack=False)
            _follow(client, sent, batch, start, saved, json)
        is_well = _show(client, sent, batch, saved, json)
    if not is_well:
        raise typer.Exit(1)


def _order(
    client: "NodeClient",
    terms: Terms,
    batch: Batch,
    skip: int,
    saved: Saved | None,
    json: bool,
    may_pack: bool = True,
) -> Sent:
    """Submit the files that have no task yet."""
    files = [file for number, file in enumerate(batch.files) if number not in batch.ids]
    if batch.ids and may_pack:
        found = f"{len(batch.ids)} of {len(batch.files)} tasks"
        hint(
            f"resuming {found} of an interrupted run of this command; they are not paid again",
            False,
        )
    if files and terms.funded_by is None:
        size = measure(files[0]) if batch.call is None else 0
        check_before_paying(client, terms, len(files), json, size)
    sent = _submit(
        client, batch, terms, saved, Cutter(client, batch, terms, may_pack and not batch.is_hurried)
    )
    if sent.stopped is not None:
        tell_part(sent, files, skip, json, batch.is_kept)
    sent.ids = [task for _, task in sorted(batch.ids.items())]
    batch.elsewhere |= sent.elsewhere
    return sent


def _list_tasks(fundings: "list[Funding]") -> list[str]:
    return [task for funding in fundings for task in funding.tasks]


def _leave(client: "NodeClient", sent: Sent, files: list[Path], json: bool) -> None:
    """Show what was submitted, once its tasks are open."""
    if sent.fundings:
        sent.ids = _list_tasks(follow(client, sent.fundings, json, to_end=False))
    _show_sent(list(zip(sent.ids, files, strict=True)), json)


def _follow(
    client: "NodeClient", sent: Sent, batch: Batch, start: int, saved: Saved | None, json: bool
) -> None:
    """Save results as they come, until all tasks have ended; `sent.ended` then has them."""
    files: dict[str, list[int]] = {}
    for number, task in batch.ids.items():
        files.setdefault(task[:64], []).append(number)

    def save(task: str) -> None:
        if saved is not None:
            for number in files[task]:  # `show_ended` tries again, and tells
                saved.save_one(client, number, batch.ids[number])

    with _tell_interrupted(sent, batch, json):
        if sent.fundings:
            sent.ids = _list_tasks(follow(client, sent.fundings, json, to_end=True))
        else:
            for task in {task[:64] for task, has_result in batch.ended.items() if has_result}:
                save(task)
            waiting = {task[:64] for task in sent.ids if task not in batch.ended}
            elsewhere = {task: at for task, at in batch.elsewhere.items() if task in waiting}
            _wait(client, waiting - elsewhere.keys(), start, save, batch.call is not None)
            wait_elsewhere(client, elsewhere, save)
        sent.ended = list(map(Statuses(client).read, sent.ids))
    for copy in (x for x in sent.ended if batch.is_hurried and x.id not in files):
        asked = "; accept or reject it, or it is paid in full" * (copy.state == "delivered")
        hint(f"the second copy {copy.id[:12]} won{asked}", json)


def _show(client: "NodeClient", sent: Sent, batch: Batch, saved: Saved | None, json: bool) -> bool:
    """Show how the tasks ended. Whether all went well."""
    with _tell_interrupted(sent, batch, json):
        is_well = show_ended(client, sent.ended, batch.files, saved, json)
    if not is_well:
        tell_unwanted(client, sent.ended, json)
    return is_well


@contextmanager
def _tell_interrupted(sent: Sent, batch: Batch, json: bool) -> Iterator[None]:
    try:
        yield
    except KeyboardInterrupt:
        if sent.ids:
            _show_sent(list(zip(sent.ids, batch.files, strict=True)), json)
        tell_goes_on(sent.ids or [funding.id for funding in sent.fundings], json)
        if batch.is_kept:
            hint(AGAIN, json)
        raise


def _show_sent(pairs: list[tuple[str, Path]], json: bool) -> None:
    document = [{"id": task, "input": str(file)} for task, file in pairs]
    rows = [(shorten(task), file) for task, file in pairs]
    show({"tasks": document}, json, lambda: render_table(("task", "input"), rows))


def _submit(
    client: "NodeClient", batch: Batch, terms: Terms, saved: Saved | None, cutter: Cutter
) -> Sent:
    """Open the missing tasks, as many at once as an operation takes. Raises what ends the first
    one."""
    from econode.batches import TOO_MUCH
    from node.problem import Problem

    files = batch.files
    sent, end = Sent(), 0
    missing = [number for number in range(len(files)) if number not in batch.ids]
    unsaved, told = deque(range(len(files))), set[str]()

    def note() -> None:
        """Note the new tasks. While credits hold up the rest, save the oldest ones' results."""
        ask_to_hurry(client, batch, batch.add(missing, sent.ids), told)
        if saved is not None and sent.has_waited:
            _save_oldest(client, batch, saved, unsaved)

    ask_to_hurry(client, batch, list(batch.ids.values()), told)
    together = nullcontext() if batch.is_kept else client.together()
    with together, Progress("submitting", len(missing)) as progress:
        uploads = Uploads(client, [files[n] for n in missing], terms.sealed, progress.note)

        def read(number: int) -> bytes:
            progress.advance(1)
            return _read_input(uploads, batch, terms, number)

        while end < len(files):
            # Parts are cut from all files, so a request that had no answer is repeated as it was.
            begin, is_pack = end, False
            try:
                end, is_pack, run_us = cutter.cut(begin)
                part = [number for number in range(begin, end) if number not in batch.ids]
                if not part:
                    continue
                requests = store_part(
                    client, terms, map(read, part), is_pack and len(part) > 1, run_us
                )
                _, budget, duration_ms, options, payer, _ = terms
                if payer in (None, client.committee):
                    open_paced(client, requests, terms, sent, note, batch.is_anywhere)
                else:
                    sent.fundings.append(
                        client.fund_tasks(requests, budget, duration_ms, payer, options)
                    )
                    sent.count += len(part)
            except (Problem, KeyboardInterrupt) as error:
                batch.add(missing, sent.ids)
                if is_pack and isinstance(error, Problem) and error.type in TOO_MUCH:
                    cutter.give_up(end := begin)
                    continue
                if not sent.count:
                    if isinstance(error, KeyboardInterrupt):
                        tell_unsure()
                    raise
                sent.stopped = error
                break
    return sent


def _read_input(uploads: Uploads, batch: Batch, terms: Terms, number: int) -> bytes:
    batch.mark(number)
    if batch.call is None:
        return read_file(batch.files[number], terms.options.questions)
    return uploads.put(batch.files[number], batch.call)


def _save_oldest(client: "NodeClient", batch: Batch, saved: Saved, unsaved: deque[int]) -> None:
    """Save the results of the files with these numbers, up to the first task that has not ended."""
    task = None
    while unsaved and unsaved[0] in batch.ids:
        name = batch.ids[unsaved[0]]
        if task is None or task.id != name[:64]:
            task = client.task(name[:64])
        if task.state not in (*DONE, "failed", "cancelled"):
            return
        number = unsaved.popleft()
        if task.state in DONE:
            saved.save_one(client, number, name)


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
    with open_client(home, committee) as client:
        page: Any = read_newest(client.history.tasks, client.tasks, state, limit, cursor)
        coming = [f for f in client.fundings().fundings if not f.tasks and not has_ended(f)]
    head = ("task", "state", "capability", "budget", "price", "grade", "paid", "opened")
    rows = [
        (
            *(shorten(task.id), task.state, task.capability, task.budget, task.price, task.grade),
            *(task.paid, tell_day(task.opened_ms)),
        )
        for task in page.tasks
    ]
    show(page, json, lambda: render_table(head, rows) if rows else ["no tasks"])
    for line in count_waiting(page.tasks):
        hint(line, json)
    for funding in coming:
        shown = render_command("task show", funding.id[:16], home=home, committee=committee)
        hint(f"paid from {funding.source}, not open yet: {shown}", json)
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
        found = client.task(task)
        votes = describe_votes(client, found)
    hidden = ("scores", "score", "holders") if votes else ()
    known = [
        (name, ", ".join(map(_tell, value)) if isinstance(value, (list, tuple)) else value)
        for name, value in msgspec.to_builtins(found).items()
        if value not in (None, "", [], ()) and not name.startswith("waiting") and name not in hidden
    ]
    known += votes
    known += [("waiting", tell_waiting(found))] if found.waiting else []
    if funding is None:
        show(found, json, lambda: render_pairs(known))
        return
    known += describe(funding)
    document = {**msgspec.to_builtins(found), "funding": msgspec.to_builtins(funding)}
    show(document, json, lambda: render_pairs(known))


def _tell(value: Any) -> str:
    """An element of a list: a key, or a judge and its score."""
    return f"{value['judge']} {value['score']}" if isinstance(value, dict) else str(value)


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
        found = client.task(task)
        data = client.result(found.id)
        if (file := find_returned(data)) is not None and (output is not None or not json):
            with (
                nullcontext(sys.stdout.buffer) if output is None else open_output(output) as target,
                show_transfer() as tell,
            ):
                client.get_file(file, found.id, target.write, tell)
            if output is not None:
                show({"id": found.id, "file": str(output)}, json, lambda: [f"saved: {output}"])
            return
    if is_sealed(data):
        hint("the task is encrypted: only its requester's node can read it", json)
    show_bytes({"id": found.id, "output": found.output}, data, output, json)


for command in (logs, accept, reject, cancel):
    app.command(command.__name__)(command)
