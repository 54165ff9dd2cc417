"""Turns a buyer's verdict on a task or a call into a rating of its seller."""

from crdt.facts.tasks import PPM
from crdt.tasks import TaskRow
from identity.keys import compute_peer_id
from node.agents.ranking.book import RatingBook
from node.agents.ranking.store import PURCHASES_MAX, RatedPurchase
from node.grants.makers import check_maker
from node.grants.purse import ASKER
from node.place import Place
from node.problem import Problem, not_found
from node.schemas.refusals import explain_reason
from node.schemas.tasks import Task
from node.tasks.schemas import Rated
from node.tasks.shortlists import FUNCTION_CAPABILITIES
from node.tasks.waits import Waits
from protocols.agents.ranking.records import AnswerCounts


async def rate_call(book: RatingBook, call: str, *, is_right: bool) -> Rated:
    """Rate a call's result. Raises Problem."""
    if (purchase := await book.find(call)) is None:
        remedy = f"give its whole id; a node keeps its last {PURCHASES_MAX:,} calls and tasks"
        raise not_found("call", call, remedy)
    check_maker(purchase.grant, call)
    return _rate(book, call, purchase, is_right=is_right)


async def rate_task(place: Place, row: TaskRow, task: Task, *, is_right: bool) -> Rated:
    """Rate the result of `task`, which is that of `row` or one input of it. Raises Problem."""
    book, name = place.services[RatingBook], task.id[:16] + task.id[64:]
    if row.requester != place.node.key.public:
        raise explain_reason("not_requester")
    if row.winner is None or compute_peer_id(row.winner) in task.outvoted:
        detail = f"the result of task {name} is that of a vote, and not one seller's"
        raise Problem("not-ratable", detail, remedy="nothing was rated", status=409)
    if row.items > 1 and "." not in task.id:
        detail = f"expected one result, got task {name} with {row.items}"
        raise Problem("not-ratable", detail, remedy=f"name one, such as {name}.0", status=409)
    whole = await book.find(row.task.hex())
    if (asker := ASKER.get()) is not None:
        maker = whole.grant if whole else await asker.book.find_maker(row.task)
        check_maker(maker, f"task {name}")
    purchase = await book.find(task.id) or RatedPurchase(
        capability=whole.capability if whole else task.capability
    )
    purchase.seller = row.winner
    return _rate(book, task.id, purchase, is_right=is_right)


async def note_answer(place: Place, row: TaskRow, waits: Waits, paid_ppm: int, judged: int) -> None:
    """Rate the paid share of a task's `judged` results as right, and the rest as wrong. Without
    that number, a payment in full rates nothing, and a smaller one rates all results."""
    if (not judged and paid_ppm == PPM) or row.winner is None:
        return
    judged = min(judged or row.items, row.items)
    book = place.services[RatingBook]
    purchase = await book.find(row.task.hex())
    purchase = purchase or RatedPurchase(capability=waits.get_name(row.capability))
    if purchase.capability in FUNCTION_CAPABILITIES:
        return
    purchase.seller = row.winner
    if purchase.order is not None:
        purchase.order.is_refused = not paid_ppm
    wrong = (2 * judged * (PPM - paid_ppm) + PPM) // (2 * PPM)
    book.rate(row.task.hex(), purchase, AnswerCounts(judged - wrong, wrong))


def _rate(book: RatingBook, id_: str, purchase: RatedPurchase, *, is_right: bool) -> Rated:
    book.check_usable()
    counts = AnswerCounts(int(is_right), int(not is_right))
    book.rate(id_, purchase, counts)
    if purchase.counts != counts:
        detail = "the node's owner has rated this result otherwise, and has published that"
        raise Problem("not-ratable", detail, remedy="nothing was rated", status=409)
    record = book.records.get(purchase.capability, {}).get(purchase.seller)
    right, wrong = record.totals if record else AnswerCounts()
    seller = compute_peer_id(purchase.seller)
    return Rated(id_, seller, purchase.capability, right, wrong, purchase.is_public)
