"""Operations that members have agreed on, whatever they say: executing them must not fail.

If it did, it would fail on every member at once.
"""

from functools import cache, partial

from devnet.sim.market.crowd import HonestMarket
from devnet.vectors.cases import CASE_BYTES_MAX, StepCase
from devnet.vectors.checks.check_cases import load_request, read_genesis
from devnet.vectors.fixtures.kinds import list_kinds
from devnet.vectors.fixtures.places import CLIENT, MEMBERS, Seal
from devnet.vectors.scenarios.stories import drawn_bidders, needs
from identity import cbor, schema
from identity.errors import InvalidBytes
from identity.keys import PrivateKey
from node.network.links.framing import FrameSplitter
from protocols.ledger.books import Books
from protocols.ledger.briefs.briefer import Briefer
from protocols.ledger.briefs.content import Brief, HistoryPage, MemberAnswer
from protocols.ledger.briefs.excerpt import Excerpt
from protocols.ledger.briefs.follower import BriefFollower
from protocols.ledger.briefs.messages import Subscribed, WantBriefs, split
from protocols.ledger.chain import Chain
from protocols.ledger.operations.operation import OPERATION_KIND, STATEMENT_EPOCH, Accuse
from protocols.ledger.operations.receipts import check_receipt
from protocols.ledger.statefile import load
from protocols.messages import PREPARE_KIND, Prepare, compute_batch_digest
from protocols.pbft.committee import Committee
from tests.fuzz.mutate import join_frames
from tests.fuzz.vectors import load_vectors

STEP_FILES = (
    *("answer", "award", "bonding", "crossing", "delivery", "membership", "sale", "settlement"),
    "verdict",
)


@cache
def list_cases() -> list[StepCase]:
    """Batches that honest members execute, with the states before them."""
    return [
        schema.decode(bytes.fromhex(test.data), StepCase, size_max=CASE_BYTES_MAX)
        for kind in STEP_FILES
        for test in load_vectors(kind).tests
        if test.verdict == "valid"
    ]


def open_chain(case: StepCase) -> tuple[Chain, Committee]:
    genesis, committee = read_genesis(case.genesis)
    chain = Chain(genesis, committee, partial(check_receipt, committee))
    chain.load_state(case.state, case.position, case.head)
    return chain, committee


def get_network() -> bytes:
    """The network of all these batches."""
    return read_genesis(list_cases()[0].genesis)[1].network


def execute(stream: bytes) -> str:
    """The first frame chooses a case, and how much later the operations after it come."""
    start, *operations = FrameSplitter().feed(stream) or [b""]
    case = list_cases()[int.from_bytes(start[:1]) % len(list_cases())]
    chain, _ = open_chain(case)
    requests = [load_request(data, chain) for data in operations]
    time_ms = case.time_ms + int.from_bytes(start[1:5])
    digest = compute_batch_digest(time_ms, [request.digest for request in requests])
    try:
        outcome = chain.execute(case.position + 1, time_ms, digest, requests)
        chain.load_state(chain.dump_state(), case.position + 1, chain.get_head())
    except InvalidBytes as error:
        raise AssertionError("refused after it was agreed on") from error
    return " ".join(type(fact).__name__ for fact in outcome.facts)


def record() -> list[bytes]:
    """What honest members agreed on, then each kind of operation by a client and by a member."""
    agreed = [join_frames([bytes([i]), *case.operations]) for i, case in enumerate(list_cases())]
    chain, committee = open_chain(list_cases()[0])

    def sign(key: PrivateKey, kind: str, payload: bytes) -> bytes:
        return Seal(key, payload, kind, committee.network, committee.id, STATEMENT_EPOCH).encode()

    votes = [
        sign(MEMBERS[0], PREPARE_KIND, schema.encode(Prepare(0, 1, bytes([i]) * 32)))
        for i in range(2)
    ]
    bodies = [kind.sample("usual")["body"] for kind in list_kinds() if kind.body]
    bodies.append(cbor.decode(schema.encode(Accuse(*votes)), size_max=CASE_BYTES_MAX))
    for key in (CLIENT, MEMBERS[1]):
        nonce = chain.get_next_nonce(key.public)
        for body in bodies:
            operation = sign(key, OPERATION_KIND, cbor.encode({"nonce": nonce, "body": body}))
            agreed.append(join_frames([b"\0", operation]))
    return agreed


def list_states() -> list[bytes]:
    """The states of the cases, and one of version 5, which has tables."""
    return [*{case.state for case in list_cases()}, *map(_make_state_5, (drawn_bidders, needs))]


def _make_state_5(story) -> bytes:
    """It names the switch to version 5, since the cases' genesis begins with version 1."""
    state = cbor.decode(story().chain.dump_state(), size_max=CASE_BYTES_MAX)
    return cbor.encode(state | {"switches": [[0, 5]]})


def load_state(data: bytes) -> None:
    """A state that members certified, as whoever fetched it loads it."""
    genesis, committee = read_genesis(list_cases()[0].genesis)
    load(data, Books(genesis, committee, partial(check_receipt, committee)))


@cache
def _brief_buyer():
    """A market in the middle of its auctions, and the whole brief of its buyer."""
    crowd = HonestMarket()
    crowd.hire([(20_000, 100)] * 2)
    crowd.open(1)
    crowd.answer()
    want = WantBriefs(True, committee=crowd.state.committee.id)
    sends = Briefer(crowd.state, crowd.members[0]).subscribe(crowd.buyer, want, bytes(32), 0, 0)
    return crowd, sends[-1].message.data


def list_briefs() -> list[bytes]:
    return [_brief_buyer()[1]]


def list_briefed_tasks() -> list[bytes]:
    return [data for _, data in schema.decode(list_briefs()[0], Brief, size_max=1 << 20).tasks]


def read_brief(data: bytes) -> None:
    """A brief, up to the books that a light node's services read."""
    state, excerpt = _brief_buyer()[0].state, Excerpt()
    excerpt.apply(schema.decode(data, Brief, size_max=1 << 20))
    excerpt.fill(state.make_books(state.committee))


def list_told() -> list[bytes]:
    crowd, brief = _brief_buyer()
    page = schema.encode(HistoryPage(crowd.state.position, ()))
    answers = [schema.encode(MemberAnswer(items)) for items in ((page,), ())]
    return [b"\0" + brief, *(bytes([step]) + answer for step in (1, 2) for answer in answers)]


def follow_members(data: bytes) -> None:
    """What all members tell a light node that was away. The first byte says as what: a whole brief,
    the history that leads to one, or the ends of epochs."""
    crowd, brief = _brief_buyer()
    committee, step = crowd.state.committee, data[0] % 3 if data else 0
    follower = BriefFollower(committee, crowd.buyer, 1)

    def tell(kind, number, told):
        for member in committee.members:
            for part in split(committee.id, kind, 0, number, 0, told):
                follower.handle(member, part, 0)

    for member in committee.members:
        follower.on_link(member, True, 0)
    if step == 2:
        follower.handle(committee.members[0], Subscribed(1, 0, 0, committee=committee.id), 0)
    else:
        tell("whole", crowd.state.position, brief if step else data[1:])
    if step:
        tell("answer", 1, data[1:])
