"""The everyday user actions (chores) that the soak test repeats: tasks, payments and data.

A chore is a function of the test's network (`SoakTown`) and a source of randomness. It returns when
everything succeeded, raises Problem when something was refused or took too long, and Wrong when a
result is false.
"""

import base64
import random
from collections.abc import Callable

from devnet.orchestrator import compute_budget
from devnet.soak.tally import Wrong
from devnet.soak.town import SoakNode, SoakTown
from devnet.workload import choose_files, read_file
from node import file_stats
from node.client.client import NodeClient
from node.problem import Problem
from node.routes import core as core_routes
from node.schemas.credits import Bond
from node.schemas.task_options import PLAIN, TaskOptions
from node.schemas.tasks import Task, TaskRequest
from protocols.ledger.unbondings import UNBONDINGS_PER_ACCOUNT_MAX

Chore = Callable[[SoakTown, random.Random], None]

FILES = choose_files(None, 0)
FILES_AT_ONCE_MAX = 8
DURATION_MS = 240_000
BUDGET = 1_000
EXACT = (
    PLAIN,
    PLAIN,
    TaskOptions(mechanism="first_price"),
    TaskOptions(bonus_ppm=200_000),
    TaskOptions(pool=200),
    TaskOptions(heartbeat_ms=2_000, lease_ms=20_000),
)
WORDS = ("river", "stone", "cloud", "lantern", "harbour")


def compute_statistics(town: SoakTown, draw: random.Random) -> None:
    """Statistics of files of all sizes; every result is checked here."""
    files = draw.sample(FILES, draw.randint(1, FILES_AT_ONCE_MAX))
    data = [read_file(file) for file in files]
    budget = compute_budget(max(map(len, data)))
    options = draw.choice(EXACT)

    def submit(client: NodeClient) -> tuple[str, ...]:
        wanted = [make_request(client, file_stats.NAME, each) for each in data]
        return client.submit_tasks(wanted, budget, DURATION_MS, options).tasks

    requester = draw.choice(town.nodes)
    for task, each in zip(requester.ask(submit), data, strict=True):
        if read_result(requester, task) != file_stats.stats(each):
            raise Wrong(f"task {task} was settled with a wrong result")


def have_rhymes_judged(town: SoakTown, draw: random.Random) -> None:
    word = draw.choice(WORDS)
    requester = draw.choice(town.nodes)
    (task,) = submit_one(requester, "rhyme", word.encode(), TaskOptions(panel=3))
    if word.encode() not in read_result(requester, task):
        raise Wrong(f"task {task}: the judges took a rhyme about something else")


def accept_turned_text(town: SoakTown, draw: random.Random) -> None:
    """Have a text reversed; the buyer accepts the result at the full price, and compares it."""
    text = draw.choice(WORDS).encode()
    requester = draw.choice(town.nodes)
    (task,) = submit_one(requester, "turn", text, PLAIN)
    requester.wait(lambda c: c.task(task).state in ("delivered", "failed"), f"task {task[:12]}")
    requester.ask(lambda client: client.answer_task(task, 1_000_000))
    if read_result(requester, task) != text[::-1]:
        raise Wrong(f"task {task}: another text than the one that was delivered")


def pay(town: SoakTown, draw: random.Random) -> None:
    """Pay somebody, and check that the payment is in another node's log, too."""
    payer, payee, witness = draw.sample(town.nodes, 3)
    amount = draw.randint(1, 50)
    done = payer.ask(lambda client: client.transfer(payee.peer_id, amount))

    def read(client: NodeClient) -> bool:
        entries = client.facts(done.position, 1).entries
        if not entries:
            return False
        is_skipped = entries[0].position > done.position  # it caught up by state transfer
        if not is_skipped and done.fact not in entries[0].facts:
            raise Wrong(f"{witness.name} knows nothing of the transfer at {done.position}")
        return True

    witness.wait(read, f"position {done.position}")


def bond_and_take_back(town: SoakTown, draw: random.Random) -> None:
    """Bond credits and withdraw them again, unless the account has too many pending withdrawals."""
    owner = draw.choice(town.nodes)
    amount = draw.randint(1, 9)
    owner.ask(lambda client: client.bond(amount))
    (account,) = owner.ask(lambda client: client.stake(owner.peer_id)).accounts
    if len(account.unbondings) < UNBONDINGS_PER_ACCOUNT_MAX:
        owner.ask(lambda client: client.call(core_routes.UNBOND, Bond(amount=amount)))


def share_data(town: SoakTown, draw: random.Random) -> None:
    """Write data, and check that others read the latest value."""
    writer, reader = draw.sample(town.nodes, 2)
    value = draw.randbytes(16)
    written = base64.b64encode(value).decode()
    key = str(draw.randint(1, 20))
    writer.ask(lambda client: client.set_data("soak", key, value))

    def read(client: NodeClient) -> bool:
        found = client.get_data("soak", key, writer.peer_id).values
        return any(each.base64 == written for each in found)

    reader.wait(read, f"the value of {writer.name}")


def make_request(client: NodeClient, capability: str, data: bytes) -> TaskRequest:
    return TaskRequest(capability=capability, input=client.put_blob(data).digest)


def submit_one(node: SoakNode, name: str, data: bytes, options: TaskOptions) -> tuple[str, ...]:
    def submit(client: NodeClient) -> tuple[str, ...]:
        wanted = make_request(client, name, data)
        return client.submit_tasks([wanted], BUDGET, DURATION_MS, options).tasks

    return node.ask(submit)


def read_result(requester: SoakNode, task: str) -> bytes:
    """The output of a task. Raises Problem `task-failed` if it has none."""

    def look(client: NodeClient) -> Task | None:
        found = client.task(task)
        return found if found.ended_ms else None

    ended = requester.wait(look, f"the end of task {task[:12]}")
    if ended is None or ended.state != "settled":
        raise Problem("task-failed", ended.reason if ended else "")
    return requester.wait(lambda client: client.result(task), f"the result of task {task[:12]}")


CHORES: tuple[Chore, ...] = (
    compute_statistics,
    have_rhymes_judged,
    accept_turned_text,
    pay,
    bond_and_take_back,
    share_data,
)
