"""One scene for each file that refers to the ledger.

A scene is a generator with three parts: what the owner does in the history that stays, what it does
in the history that is lost, and what must hold afterwards.
"""

import httpx
import msgspec
from starlette.responses import Response

from crdt.facts import OfferedCapability, TaskTerms
from econode.gateways.a2a_tasks import TaskBook
from econode.schemas.jobs import JobOrder
from identity.keys import PrivateKey
from node.api.idempotency import Idempotent
from node.calls.debts import Debts
from node.calls.totals import Totals
from node.extras.hooks.book import HookBook
from node.extras.hooks.schemas import HookOrder
from node.grants.book import GrantBook
from node.grants.records import CreditHold
from node.ledger.kept_answers import AnswerStore
from node.ledger.returns.service import ReturnFlow
from node.membership.invitations.book import InvitationBook, derive_key
from node.memory.keeper import SpaceKeeper
from node.memory.schemas import SpaceOrder
from node.memory.service import MemoryService
from node.monitoring.partners.usage import UsageBook
from node.pbft.account import Account
from node.schemas.tokens import TokenOrder
from node.services.orders import order, order_fact
from node.sharing.blocking import AccountBlocks
from node.tasks.jobs.service import Jobs
from protocols.calls import accounts
from protocols.calls.rates import MICRO
from protocols.ledger import returns
from protocols.ledger.operations.cells import Prepay
from protocols.ledger.operations.operation import (
    Bond,
    CancelTask,
    Offer,
    OpenTasks,
    TaskSpec,
    Transfer,
)
from protocols.ledger.operations.tabs import ClaimTab, FundTab
from protocols.ledger.task_model import compute_task_id
from protocols.pbft.submitter import Submitter
from tests.waiting import until


async def add_silent_seller(founder):
    """Register an offer of a key without a node, so that tasks stay in their auction."""
    key = PrivateKey.generate()
    place = founder.place
    await order(place, Transfer(key.public, 100_000))
    submitter = Submitter(place.committee, key, place.chain.get_next_nonce(key.public))
    account = Account(founder.node.driver, place.seat, submitter)
    founder.node.driver.add_listener(place.id, account)
    for body in (Bond(10_000), Offer((OfferedCapability(bytes(32), "idle", "1", "accepted"),))):
        await (await account.submit(body)).wait()


async def open_task(owner):
    """Open a task that nobody takes. Returns its id and its operation."""
    place = owner.place
    blob = await owner.node.blobs.store.put(b"input")
    receipts = await place.receipts.gather({blob: 5}, place.committee.members)
    spec = TaskSpec(bytes(32), blob, 5, 100, 86_400_000, TaskTerms(verification="accepted"))
    ordered = await place.account.submit(OpenTasks((spec,), tuple(receipts)))
    await ordered.wait()
    nonce = ordered.request.operation.nonce
    return compute_task_id(owner.node.network, place.id, owner.key.public, nonce, 0), ordered


async def jobs(owner, _):
    async def add_task():
        service = owner.node.services[Jobs]
        job = service.begin(bytes(32), None, JobOrder("0" * 32, "job"))
        id_, ordered = await open_task(owner)
        await service.settling.record(job, owner.place, [b"m" * 16], ordered)
        # Otherwise a restart would not find the operation, and would drop its task from the job.
        assert all(begun.position < ordered.position for begun in job.record.undecided.values())
        return id_, job

    ended, _ = await add_task()
    await order(owner.place, CancelTask(ended))
    kept, _ = await add_task()
    yield
    _, job = await add_task()
    await order(owner.place, CancelTask(kept))
    await owner.node.services[Jobs].settling.settle(job)
    yield

    async def is_rewound():
        tasks, _ = await owner.node.services[Jobs]._store.read_tasks(bytes(32), 0, 10)
        states = [(each.shown.id, each.shown.state) for each in tasks]
        return states == [(ended.hex(), "cancelled"), (kept.hex(), "open")]

    await until(is_rewound)


async def a2a(owner, _):
    kept, _ = await open_task(owner)
    TaskBook(owner.home.path).add("token", kept.hex(), "", 0)
    yield
    lost, _ = await open_task(owner)
    TaskBook(owner.home.path).add("token", lost.hex(), "", 0)
    yield
    assert TaskBook(owner.home.path).list_unfinished("token") == [kept.hex()]


async def grants(owner, _):
    yield
    book = owner.node.services[GrantBook]
    _, grant = await book.make(TokenOrder("token", "trade", limit=1_000))
    task, ordered = await open_task(owner)
    hold = CreditHold(
        operation=ordered.request.digest,
        item=0,
        grant=grant.id,
        committee=owner.place.id,
        nonce=ordered.request.operation.nonce,
        position=ordered.position - 1,
        kind="task",
        subject=task,
        most=100,
        executed=True,
    )
    book.reserve(grant, hold.most)
    book.hold([hold])
    yield
    book = owner.node.services[GrantBook]
    await until(lambda: not any(each.executed for each in book.holds.get(hold.operation, ())))
    assert not any(each.spent for each in book.list())


async def totals(owner, other):
    async def sign_total(seller=other.key.public):
        await order(owner.place, FundTab(seller, 10))
        service = owner.node.services[Totals]
        pair = (owner.key.public, seller)
        terms = service.make_terms(*pair, service.read_cover(*pair).tab)
        assert service.get(terms) is None
        service.put(terms, terms.sign(owner.key, 1, MICRO))
        assert service.get(terms)
        return terms

    seller = PrivateKey.generate().public
    await order(owner.place, Transfer(seller, 50))
    shared = await sign_total(seller)
    yield
    await sign_total()
    yield
    assert owner.node.services[Totals].get(shared)
    await sign_total()


async def debts(owner, other):
    async def settle(credits):
        await order(owner.place, Prepay(other.key.public, accounts.PURPOSE, credits))
        owner.node.services[Debts].put(*pair, MICRO, b"")

    pair = (owner.key.public, other.key.public)
    await settle(2)
    yield
    await settle(5)
    yield
    await until(lambda: owner.node.services[Debts].get(*pair).paid == 2 * MICRO)


async def hooks(owner, _):
    yield
    wanted = HookOrder("http://127.0.0.1:1/", ("tasks",))  # no API runs, so nothing is sent
    await owner.node.services[HookBook].add(wanted, owner.place.name, owner.position + 1)
    yield
    stored = owner.node.services[HookBook]._store.read()
    assert all(each.position <= owner.position + 1 for each in stored)


async def invitations(owner, _):
    id_ = "a" * 32
    await owner.node.services[InvitationBook].add(id_, 50, 3_600_000)
    await order(owner.place, Transfer(derive_key(owner.key, id_).public, 50))
    yield
    returned = (await owner.node.services[InvitationBook].take_back(id_)).returned
    yield
    assert (await owner.node.services[InvitationBook].take_back(id_)).returned == returned


async def memory(owner, _):
    await owner.node.services[SpaceKeeper].create(SpaceOrder("notes", notes_max=10))
    yield
    await owner.node.services[SpaceKeeper].change(SpaceOrder("notes", notes_max=20))
    yield

    async def is_rewound():
        await owner.node.services[MemoryService].tick()
        space = owner.node.services[MemoryService].find("notes")
        return space.is_current and space.roster.notes_max == 10

    await until(is_rewound)


async def usage(owner, other):
    yield
    book = owner.node.services[UsageBook]
    book.advance(owner.place.id.hex(), owner.position)
    book.note(owner.key.public, other.key.public, owner.place.chain.get_time_ms(), 1, 1)
    await book.leave()
    yield
    assert owner.node.services[UsageBook].advance(owner.place.id.hex(), owner.position + 1)


async def inviters(owner, _):
    yield
    newcomer = PrivateKey.generate().public
    await order(owner.place, Transfer(newcomer, 50))
    await owner.node.services[AccountBlocks].trace_new()
    yield
    assert newcomer not in owner.node.services[AccountBlocks].payers


async def idempotency_keys(owner, _):
    payee = PrivateKey.generate().public

    async def pay(amount):
        async def app(*request):
            done = await order_fact(owner.place, Transfer(payee, amount), bool)
            await Response(msgspec.json.encode(done))(*request)

        transport = httpx.ASGITransport(Idempotent(app, AnswerStore(owner.node.ledger)))
        async with httpx.AsyncClient(transport=transport, base_url="http://node") as client:
            assert (await client.post("/", headers={"Idempotency-Key": str(amount)})).is_success

    await pay(100)
    yield
    await pay(20)
    yield
    for amount in (100, 20, 20):
        await pay(amount)
    assert owner.place.chain.state.stake.get(payee, "free") == 120


async def recount(owner, other):
    async def read_surplus():
        flow = owner.node.services[ReturnFlow]
        await flow._write(await flow._count(flow._read()))
        return sum(each.surplus for each in (await flow.describe()).partners)

    # The log has no purchase for this return, as after pruning or in a successor.
    await order(other.place, Prepay(owner.key.public, returns.PURPOSE, 5_000))
    yield
    await order(other.place, FundTab(owner.key.public, 700))
    service = other.node.services[Totals]
    pair = (other.key.public, owner.key.public)
    terms = service.make_terms(*pair, service.read_cover(*pair).tab)
    await order(owner.place, ClaimTab(other.key.public, terms.sign(other.key, 1, 700 * MICRO)))
    assert await read_surplus() > 0
    yield
    assert await read_surplus() == 0


OTHER_SCENES = {"idempotency keys": idempotency_keys, "returns.json": recount}
"""Scenes for records that follow the ledger without a rewinder."""
SCENES = {
    "jobs.sqlite3": jobs,
    "a2a.sqlite3": a2a,
    "grants.sqlite3": grants,
    "call-debts": debts,
    "invitations.json": invitations,
    "memory.sqlite3": memory,
    "inviters.json": inviters,
    "hooks.sqlite3": hooks,
    "usage.json": usage,
    "call-totals": totals,
}
