"""The short form of `econode status`, for a terminal: the machines, running jobs and credits."""

from collections import Counter
from collections.abc import Sequence

from econode.schemas.jobs import JobShown
from econode.text.peer_names import format_peer_name
from econode.text.quantities import format_cost, format_count
from node.client.client import NodeClient
from node.commands.common import shorten
from node.commands.copying import complete_commands
from node.commands.naming import name_peers_in
from node.commands.queues import count_commands, summarise_job
from node.commands.status.sharing_words import describe_state
from node.exec.routes import QUEUES
from node.monitoring.partners import routes
from node.monitoring.partners.schemas import Pool, PoolMachine
from node.schemas.status import Status
from node.tasks.jobs import routes as job_routes

_MACHINES_SHOWN = 6
_JOBS_SHOWN = 3
_NAMES_SHOWN = 3
_HOLDINGS_SHOWN = 4
_TEXT_CHARS = 60
_FUNCTIONS = "Python functions"

Rows = list[tuple[str, str]]
"""Labels and their texts."""


def fetch_work(client: NodeClient) -> tuple[Pool, Sequence[JobShown]]:
    """The pool and the running jobs."""
    return client.call(routes.POOL), client.call(job_routes.LIST, state="running").jobs


def fetch_queue_rows(client: NodeClient) -> Rows:
    """The rows on guests' jobs and on unfetched results. No partner is asked."""
    queues = client.call(QUEUES, local=True)
    guests = sorted(queues.own.jobs, key=lambda job: not job.started)
    guest_lines = [summarise_job(job) for job in guests[:_JOBS_SHOWN]]
    if guests:
        guest_lines.append(f"{count_commands(queues.own)}: {complete_commands('econode queue')}")
    unfetched = client.call(job_routes.LIST, unfetched=True, limit=_JOBS_SHOWN + 1).jobs
    result_lines = [
        f"{shorten(job.id)}  {job.state}: {_cut(job.name)}" for job in unfetched[:_JOBS_SHOWN]
    ]
    if unfetched:
        lead = "and more; to fetch all" if len(unfetched) > _JOBS_SHOWN else "to fetch the results"
        result_lines.append(f"{lead}: {complete_commands('econode job fetch --all')}")
    return _label_first("guests", guest_lines) + _label_first("unfetched", result_lines)


def are_all_partners_offline(pool: Pool) -> bool:
    """False if there are no partners. A list that is cut short has the online machines first."""
    others = [machine for machine in pool.machines if machine.relation != "this"]
    return bool(others) and not any(machine.online for machine in others)


def list_short_rows(state: Status, pool: Pool, jobs: Sequence[JobShown], queue_rows: Rows) -> Rows:
    """The rows between the one on trading and the warnings. Their number is bounded."""
    rows = _list_calls(state, pool)
    rows += list_machines(pool, _MACHINES_SHOWN)
    if pool.count == 1:
        rows.append(("partners", "none yet: econode invite"))
    if state.sharing:
        rows.append(describe_state(state.sharing))
    rows += list_jobs(jobs, _JOBS_SHOWN, queue_rows)
    if state.own and state.own.buying and not jobs:
        rows.append(("tasks", f"{state.own.buying} open: econode task list"))
    return [*rows, ("credits", _describe_credits(state))]


def list_machines(pool: Pool, limit: int) -> Rows:
    """A row for each of the first `limit` machines, and one that sums up the others."""
    machines = sorted(pool.machines, key=_rank)
    names = [_name_machine(machine) for machine in machines[:limit]]
    width = max(map(len, names))
    lines = [
        f"{name:<{width}}  {_describe_machine(machine)}"
        for name, machine in zip(names, machines, strict=False)
    ]
    if pool.count > len(lines):
        online = [machine for machine in machines[limit:] if machine.online]
        cores = sum(machine.cores for machine in online if machine.offers)
        summary = f"; {len(online)} online, with {format_count(cores, 'core')}" if online else ""
        lines.append(f"and {pool.count - len(lines)} more{summary}")
    return _label_first("machines", lines)


def _rank(machine: PoolMachine) -> tuple[bool, bool, bool, bool, int]:
    """Order this machine first, then those of most use to its owner."""
    return (
        machine.relation != "this",
        not machine.online,
        not machine.offers,
        machine.relation != "own",
        -machine.cores,
    )


def _name_machine(machine: PoolMachine) -> str:
    name = format_peer_name(machine.peer_id, machine.name)
    return name + {"this": " (this one)", "own": " (yours)", "partner": ""}[machine.relation]


def _describe_machine(machine: PoolMachine) -> str:
    if not machine.online:
        parts = ["offline"]
    elif machine.offers or machine.relation == "this":
        parts = [
            _describe_hardware(machine),
            _describe_commands(machine),
            *_describe_offers(machine),
        ]
    else:
        parts = ["online, shares nothing now"]
    if machine.relation != "this":  # the row on sharing has this machine's obstacle
        parts.append(_cut(machine.obstacle))
    if machine.link == "relayed":
        parts.append("through a relay")
    if machine.blocked:
        parts.append("blocked")
    return "; ".join(filter(None, parts)) or "online"


def _describe_hardware(machine: PoolMachine) -> str:
    parts = [machine.processor] if machine.processor else []
    if machine.cores:
        load = f" ({machine.busy_cores} busy)" if machine.busy_cores else ""
        parts.append(format_count(machine.cores, "core") + load)
    if machine.memory_bytes:
        parts.append(f"{round(machine.memory_bytes / (1 << 30), 1):g} GiB")
    if machine.gpus:
        parts.append(format_count(machine.gpus, "GPU"))
    return ", ".join(parts)


def _describe_commands(machine: PoolMachine) -> str:
    if machine.runs_commands:
        return "runs commands"
    if machine.commands_obstacle and not machine.obstacle:
        return f"no commands: {machine.commands_obstacle}"
    return ""


def list_command_rows(pool: Pool) -> Rows:
    """Who runs commands, and on which processor, for the form that has no rows on machines."""
    lines = [
        f"{_name_machine(machine)}: {machine.processor or 'unknown processor'}; {text}"
        for machine in pool.machines
        if (text := _describe_commands(machine))
    ]
    return _label_first("exec", lines)


def _describe_offers(machine: PoolMachine) -> list[str]:
    """The models, and what the machine offers if that is not the usual: any code."""
    if machine.offers and _FUNCTIONS not in machine.offers:
        return [f"only {_join_first(machine.offers)}"]
    noun = "model" if len(machine.models) == 1 else "models"
    return [f"{noun} {_join_first(machine.models)}"] if machine.models else []


def list_jobs(jobs: Sequence[JobShown], limit: int, queue_rows: Rows) -> Rows:
    lines = [_describe_job(job) for job in jobs[:limit]]
    if len(jobs) > limit:
        lines.append("and more: econode job list")
    return [*_label_first("jobs", lines), *queue_rows] or [("jobs", "none running")]


def _describe_job(job: JobShown) -> str:
    text = f"{shorten(job.id)}  {_cut(job.name) or job.kind}"
    if job.command is None:
        total = "" if job.total is None else f" of {job.total}"
        text += f": {job.done}{total} done"
    elif job.run_state:
        text += f": {job.run_state}"
    if job.failed:
        text += f", {job.failed} failed"
    if job.cost:
        text += f", {format_cost(job.cost)} credits"
    return f"{text}; {name_peers_in(job.waits)}" if job.waits else text


def _list_calls(state: Status, pool: Pool) -> Rows:
    """Say who works while the committee is unreachable, and which runs are in trouble."""
    if state.prepaid is None:
        return []
    names = {machine.peer_id: machine.name for machine in pool.machines}
    sellers = state.prepaid.outlook or ()
    runs = state.prepaid.runs
    groups = (
        ("calls", "still work with", [seller.peer for seller in sellers if not seller.obstacle]),
        ("calls", "do not work with", [seller.peer for seller in sellers if seller.obstacle]),
        ("runs", "are frozen at", [seller.peer for seller in runs if seller.frozen]),
        ("runs", "are out of reach at", [seller.peer for seller in runs if not seller.connected]),
    )
    rows = []
    for label, text, peers in groups:
        if peers:
            peer_names = [format_peer_name(peer, names.get(peer)) for peer in peers]
            rows.append((label, f"{text} {_join_first(peer_names)}"))
    return rows


def _describe_credits(state: Status) -> str:
    if state.own is None:
        return "unknown"
    amounts = Counter[str]()
    for holding in state.own.holdings:
        amounts[name_peers_in(holding.where)] += holding.credits
    if not amounts:  # a node of 0.7.0 lists no holdings
        amounts.update({"as your bond": state.own.bonded, "set aside for work": state.own.held})
    elif len(amounts) > _HOLDINGS_SHOWN:
        largest = Counter(dict(amounts.most_common(_HOLDINGS_SHOWN - 1)))
        amounts = largest + Counter({"elsewhere": amounts.total() - largest.total()})
    if state.prepaid:
        amounts.update({"owed by you": state.prepaid.owes, "owed to you": state.prepaid.is_owed})
    others = [f"{amount:,} {label}" for label, amount in amounts.items() if amount]
    return ", ".join([f"{state.own.free:,} free", *others])


def _label_first(label: str, lines: list[str]) -> Rows:
    return [("" if index else label, line) for index, line in enumerate(lines)]


def _join_first(names: Sequence[str]) -> str:
    text = ", ".join(names[:_NAMES_SHOWN])
    return f"{text} and {len(names) - _NAMES_SHOWN} more" if len(names) > _NAMES_SHOWN else text


def _cut(text: str) -> str:
    return text if len(text) <= _TEXT_CHARS else f"{text[:_TEXT_CHARS]}…"
