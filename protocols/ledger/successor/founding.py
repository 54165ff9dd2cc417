"""Derives the genesis of a successor from its predecessor's state, and checks such a genesis.

The founder chooses only its address, the time and the version of the rules. Tasks, auctions and
tabs end, and their escrow and deposits are free again.
"""

from collections import Counter

from msgspec.structs import replace

from crdt.facts import COMMON, Bucket
from crdt.facts.cells import RECORD_DEPOSIT
from identity.errors import EconodeError
from identity.keys import compute_peer_id
from protocols.genesis import (
    Allotment,
    Genesis,
    InvalidGenesis,
    Member,
    derive_network_name,
    dump_genesis,
    parse_genesis,
)
from protocols.ledger.books import Books
from protocols.ledger.cells.rules import ACTORS
from protocols.ledger.semantics import SUPPORTED
from protocols.ledger.successor.predecessor import (
    CarriedBond,
    CarriedCell,
    CarriedWriter,
    Predecessor,
)

_OWNED_BUCKETS: tuple[Bucket, ...] = ("free", "bonded", "locked", "escrow")
REVISION_GAP = 1 << 24
"""Cell revisions skip this many, since batches that the founder lacks may have given some out as
fencing tokens."""
CLOCK_TOLERANCE_MS = 600_000
"""How far a genesis may be ahead of a follower's clock. Agreed time never falls below it."""


class InvalidSuccessor(EconodeError):
    """A successor cannot be founded so, or does not follow from its predecessor's state."""


def count_holdings(books: Books) -> Counter[bytes]:
    """All credits of each account. Those of a replaced key count for the key that replaced it."""
    holdings = Counter[bytes]()
    for account in books.stake.accounts():
        holdings[_find_heir(books, account)] += sum(
            books.stake.get(account, bucket) for bucket in _OWNED_BUCKETS
        )
    return holdings


def make_successor(
    former: Genesis, books: Books, head: bytes, founder: bytes, address: str, now_ms: int
) -> Genesis:
    """The genesis of a network whose only member is `founder`. `books` is the state of the founding
    committee of `former`, whose log ends with `head`. Raises InvalidSuccessor."""
    free = count_holdings(books)
    if not free[founder] or books.is_banned(founder):
        raise InvalidSuccessor(
            f"the founder {compute_peer_id(founder)} is banned or has no credits"
        )
    carried = _make_predecessor(former, books, head, founder)
    for bond in carried.bonds:
        free[bond.account] -= bond.amount
    for cell in carried.cells:
        free[cell.holder] -= cell.deposit
    for grant in carried.writers:
        free[grant.owner] -= RECORD_DEPOSIT
    founder_credits = free.pop(founder)
    bonded = max(
        books.get_standing_bond(founder),
        min(books.parameters.member_bond_min, founder_credits // 2),
    )
    genesis = Genesis(
        name=derive_network_name(founder) if former.is_made_by_up() else former.name,
        created_ms=now_ms,
        members=(Member(compute_peer_id(founder), address, bonded, founder_credits - bonded),),
        accounts=tuple(Allotment(compute_peer_id(key), free[key]) for key in sorted(free)),
        parameters=books.parameters,
        semantics=SUPPORTED,
        predecessor=carried,
    )
    try:
        return parse_genesis(dump_genesis(genesis))
    except InvalidGenesis as error:
        raise InvalidSuccessor(f"the state does not fit into a genesis: {error}") from None


def check_successor(
    offered: Genesis, former: Genesis, books: Books, head: bytes, now_ms: int
) -> None:
    """Raise InvalidSuccessor, naming a difference, unless `offered` follows from this state."""
    if (version := offered.get_semantics()) > SUPPORTED:
        raise InvalidSuccessor(
            f"expected rules up to version {SUPPORTED}, got {version}: upgrade Econode"
        )
    if (ahead_ms := offered.created_ms - now_ms) > CLOCK_TOLERANCE_MS:
        raise InvalidSuccessor(
            f"expected a founding time in the past, got one {ahead_ms // 60_000} minutes ahead of"
            " this machine's clock: if that clock is right, another owner must found the successor"
        )
    founder = offered.get_member_keys()[0]
    address = offered.members[0].address
    derived = make_successor(former, books, head, founder, address, offered.created_ms)
    expected = replace(derived, semantics=offered.semantics)
    offered_free = _map_free_credits(offered)
    for peer, credits in _map_free_credits(expected).items():
        if offered_free.get(peer, 0) != credits:
            raise InvalidSuccessor(
                f"expected {credits} free credits for {peer}, got {offered_free.get(peer, 0)}"
            )
    for field in Genesis.__struct_fields__:
        if getattr(offered, field) != getattr(expected, field):
            raise InvalidSuccessor(f"the genesis's `{field}` differs from the certified state")


def compare_holdings(own: Books, offered: Books) -> dict[bytes, int]:
    """The credits that each account gains, or loses, from the state `own` to `offered`."""
    changes = count_holdings(offered)
    changes.subtract(count_holdings(own))
    return {account: change for account, change in sorted(changes.items()) if change}


def is_same_inheritance(former: Genesis, own: Books, offered: Books) -> bool:
    """Whether two states give a successor the same genesis and debts, and have the same bans."""

    def summarize(books: Books) -> tuple[object, ...]:
        carried = replace(_make_predecessor(former, books, head=b"", founder=b""), position=0)
        holdings = dict(count_holdings(books))
        tabs = {(tab.buyer, tab.seller): tab for tab in books.tabs}
        return carried, holdings, books.parameters, tabs, list_banned(books)

    return summarize(own) == summarize(offered)


def list_banned(books: Books) -> list[bytes]:
    """The banned accounts. A successor does not take over their bans."""
    return sorted(filter(books.is_banned, books.agents))


def _map_free_credits(genesis: Genesis) -> dict[str, int]:
    of_accounts = {account.peer: account.free for account in genesis.accounts}
    return of_accounts | {member.peer: member.free for member in genesis.members}


def _find_heir(books: Books, account: bytes) -> bytes:
    while account in books.closed:
        account = books.closed[account]
    return account


def _make_predecessor(former: Genesis, books: Books, head: bytes, founder: bytes) -> Predecessor:
    earlier = former.get_predecessor()
    others = (key for key in books.stake.accounts() if key != founder and key not in books.closed)
    bonds = ((key, books.get_standing_bond(key)) for key in others)
    # The records of actors are signed for the former network, so their cells would lead nowhere.
    cells = (
        cell
        for cell in books.cells
        if cell.owner not in books.closed and not cell.name.startswith(ACTORS)
    )
    writers = (pair for pair in sorted(books.cells.writers) if books.closed.keys().isdisjoint(pair))
    return Predecessor(
        network=former.compute_network_id(),
        origin=former.compute_origin(),
        position=books.position,
        head=head,
        treasury=books.stake.get(COMMON, "treasury"),
        burned=books.stake.get(COMMON, "burned"),
        elsewhere=books.stake.get_total("transit") + (earlier.elsewhere if earlier else 0),
        cell_revision=books.cells.revision + REVISION_GAP,
        bonds=tuple(CarriedBond(key, amount) for key, amount in bonds if amount > 0),
        cells=tuple(
            CarriedCell(
                cell.owner,
                cell.name,
                cell.value,
                cell.revision,
                _find_heir(books, cell.holder),
                cell.ends_ms,
            )
            for cell in cells
        ),
        writers=tuple(CarriedWriter(*pair) for pair in writers),
    )
