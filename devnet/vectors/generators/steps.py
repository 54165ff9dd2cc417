"""Makes test vectors of executed batches, from the scenarios in `stories.py` and `sales.py`.

A vector (a step) holds a committee's state, a batch of operations, and the resulting log entry,
whose records are called facts. In an invalid vector the entry does not follow from the batch.
"""

from collections.abc import Iterator, Mapping, Sequence

import msgspec

from crdt import log
from devnet.vectors.cases import StepCase
from devnet.vectors.fixtures.places import digest
from devnet.vectors.form import Layer, Setting, VectorFile
from devnet.vectors.generators.draft import VectorDraft, make_file
from devnet.vectors.scenarios.sales import SALE_STORIES
from devnet.vectors.scenarios.stories import STORIES
from devnet.vectors.scenarios.village import list_tags
from identity import envelope, schema
from protocols.ledger.operations.operation import Inventory, decode_operation
from protocols.ledger.requests import STATEMENT_BYTES_MAX

KINDS = {
    "settlement": (
        "settled",
        "Batches that settle an agreement: grades, payments, burned deposits.",
    ),
    "award": ("awarded", "Batches that award an agreement: from revealed bids to the log."),
    "membership": ("epoch_began", "Batches that end an epoch: who is a member from now on."),
    "verdict": ("accepted", "Batches in which a result is accepted by those who opened it."),
    "bonding": ("unbonding_began", "Batches in which a bond is taken back."),
    "crossing": ("committee_formed", "Batches in which a further committee is formed."),
    "answer": ("work_answered", "Batches in which the requester says what a result is worth."),
    "sale": ("auction_ended", "Batches that end a general auction: winners, payments, deposits."),
    "delivery": ("delivery_ended", "Batches that end the agreement with a winner of an auction."),
}
"""For each kind of vector: the fact that its batch must cause, and the file's description."""


def make_files() -> Iterator[VectorFile]:
    stories = (STORIES | SALE_STORIES).values()
    told = [step for story in stories for step in story().steps]
    for kind, (tag, about) in KINDS.items():
        chosen = [case for case, facts in told if tag in list_tags(facts)]
        yield make_file(kind, "step", about, Setting(), _list_drafts(chosen, tag))


def _list_drafts(cases: Sequence[StepCase], tag: str) -> Iterator[VectorDraft]:
    for case in cases:
        yield _draft("Valid", f"with {tag}", case)
    case = cases[0]
    items = case.entry.items
    for flag, comment, changed in (
        ("WrongResult", "a fact left out", items[:-1]),
        ("WrongResult", "a fact twice", (*items, items[-1])),
        ("WrongResult", "facts in another order", items[::-1] if len(items) > 1 else (*items, b"")),
    ):
        header = case.entry.header
        entry = log.append(header.author, header.position, header.previous, header.time_ms, changed)
        yield _draft(flag, comment, msgspec.structs.replace(case, entry=entry), "semantics")
    yield _change("WrongHash", "another state afterwards", case, {"state_digest": digest("x")})
    yield _change("WrongHash", "on top of another head", case, {"head": digest("x")})
    yield _change("WrongInput", "at another time", case, {"time_ms": case.time_ms + 1})
    yield _change("WrongInput", "without its operations", case, {"operations": ()})
    twice = msgspec.structs.replace(case, operations=case.operations * 2)
    yield _draft("Replay", "its operations twice: each executes once", twice)
    yield _change(
        "WrongPosition", "at another position", case, {"position": case.position + 1}, "schema"
    )
    yield from _drop_inventories(cases)
    first = case.operations[0]
    spoiled = (first[:-1] + bytes([first[-1] ^ 1]), *case.operations[1:])
    yield _change(
        "BadSignatureInside",
        "a signature that does not hold",
        case,
        {"operations": spoiled},
        "cose",
    )


def _drop_inventories(cases: Sequence[StepCase]) -> Iterator[VectorDraft]:
    """Yield invalid vectors in which a phase closes with too few inventories.

    An inventory is a member's list of the accounts whose operations still wait to be ordered. After
    its deadline, a phase may close only with the inventories of a quorum.
    """
    for case in cases:
        others = tuple(data for data in case.operations if not _is_inventory(data))
        held = tuple(data for data in case.operations if _is_inventory(data))
        if not held:
            continue
        for comment, operations in (
            ("one inventory less than a quorum's", (*others, *held[1:])),
            ("one member's inventory twice", (*others, *held[:-1], held[0])),
            ("no inventory", others),
        ):
            change = {"operations": operations}
            yield _change("MissingInventory", comment, case, change)


def _is_inventory(data: bytes) -> bool:
    statement = envelope.parse(data, size_max=STATEMENT_BYTES_MAX)
    return isinstance(decode_operation(statement.payload).body, Inventory)


def _draft(flag: str, comment: str, case: StepCase, layer: Layer | None = None) -> VectorDraft:
    """Make a vector without the readable copy of its content, which long states make too large."""
    return VectorDraft(flag, comment, schema.encode(case), layer)


def _change(
    flag: str,
    comment: str,
    case: StepCase,
    change: Mapping[str, object],
    layer: Layer = "semantics",
) -> VectorDraft:
    return _draft(flag, comment, msgspec.structs.replace(case, **change), layer)
