"""Rules for accounts apart from tasks: genesis credits, nonces, transfers and sellers' offers."""

from dataclasses import replace

from msgspec import UNSET

from crdt.facts import (
    COMMON,
    Charged,
    Fact,
    Minted,
    Move,
    Offered,
    Paid,
    PaidAll,
    is_transit_account,
)
from identity import keys
from identity.errors import InvalidKey
from protocols.genesis import Founding
from protocols.ledger.amounts import compute_moves
from protocols.ledger.availability import set_offer
from protocols.ledger.books import Books
from protocols.ledger.members import inheritance
from protocols.ledger.members.committees import FormedGenesis
from protocols.ledger.members.fees import begin_operation, find_purse
from protocols.ledger.operations.operation import Offer, Operation, Transfer
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.operations.payments import PayAll, Payment, Transfers
from protocols.ledger.refused import OperationRefused
from protocols.ledger.seller_model import SellerAccount
from protocols.ledger.task_rules import strikes

ACCOUNTS_MAX = 1_000_000
"""The most accounts of a committee, from version 2 of the rules on. Each account takes a few
hundred bytes of the state, whose size is limited. No account can be deleted, because its old
operations could then be replayed."""
NONCES_AHEAD_MAX = 1_024
"""How far beyond the last executed nonce an operation may wait to be ordered."""


def mint(genesis: Founding) -> list[Fact]:
    """The facts that create every credit of a committee. The first one of a formed committee tells
    where they come from."""
    facts: list[Fact] = [genesis.origin] if isinstance(genesis, FormedGenesis) else []
    for member in genesis.members:
        key = keys.parse_peer_id(member.peer)
        moves = compute_moves(
            (COMMON, "minted", key, "bonded", member.bond),
            (COMMON, "minted", key, "free", member.free),
        )
        facts.append(Minted(account=key, founder=True, moves=moves))
    predecessor = genesis.get_predecessor()
    for allotment in genesis.accounts:
        key = keys.parse_peer_id(allotment.peer)
        moves = compute_moves((COMMON, "minted", key, "free", allotment.free))
        if predecessor and not moves:  # an empty account stays known, so its node may connect
            moves = (Move(COMMON, "minted", key, "free", 0),)
        facts.append(Minted(account=key, moves=moves))
    if predecessor:
        facts.extend(inheritance.mint(predecessor))
    return facts


def find_obstacle(books: Books, signer: bytes, operation: Operation) -> str | None:
    """A one-word reason why an operation should not be ordered, or None.

    Only closed accounts, the nonce and the fee are checked, since an earlier pending operation may
    still solve any other problem. An account that cannot pay the fee is refused even if a transfer
    to it is pending.
    """
    if signer in books.closed:
        return "account_closed"
    last = books.nonces.get(signer, 0)
    if operation.nonce <= last:
        return "nonce_used"
    if operation.nonce > last + NONCES_AHEAD_MAX:
        return "nonce_too_far"
    if find_purse(books, signer, operation, max(1, books.parameters.operation_fee)) is None:
        return "not_funded"
    return None


def take_nonce(books: Books, signer: bytes, operation: Operation) -> bool:
    """Consume the operation's nonce. False if the operation is invalid at this point and must be
    skipped without a record; the primary should not have proposed it.
    """
    if operation.nonce != books.nonces.get(signer, 0) + 1:
        return False
    if not books.stake.has(signer) or signer in books.closed:
        return False
    if find_purse(books, signer, operation, books.parameters.operation_fee) is None:
        return False
    books.nonces[signer] = operation.nonce
    return True


def check_new_account(key: bytes) -> None:
    """Raises OperationRefused for a key that nobody can ever sign with: the credits would be
    lost."""
    try:
        keys.check_public_key(key)
    except InvalidKey:
        raise OperationRefused("unknown_account") from None
    if is_transit_account(key):
        raise OperationRefused("unknown_account")


def transfer(books: Books, ordered: OrderedOperation, body: Transfer | Payment) -> None:
    signer = ordered.signer
    if not books.stake.has(body.to):
        check_new_account(body.to)
        if books.rules.bounded_accounts and books.stake.count_accounts() >= ACCOUNTS_MAX:
            raise OperationRefused("too_many_accounts")
    books.require_free(signer, body.amount)
    moves = (Move(signer, "free", body.to, "free", body.amount),)
    books.emit(Paid(account=signer, to=body.to, amount=body.amount, moves=moves))


def transfer_each(
    books: Books, ordered: OrderedOperation, body: Transfers
) -> list[tuple[int, str]]:
    """Make the transfers in order until one is refused, and return that one as (index, reason). A
    refused transfer still pays its fee if the account can.
    """
    for index, payment in enumerate(body.payments):
        begin_operation(books, ordered)
        try:
            if books.parameters.operation_fee and not books.has_unpaid_fee():
                raise OperationRefused("insufficient_credits")
            transfer(books, ordered, payment)
        except OperationRefused as refused:
            return [(index, refused.reason)]
    return []


def pay_all(books: Books, signer: bytes, body: PayAll) -> None:
    """Pay several accounts, or refuse it all. Raises OperationRefused."""
    new_accounts = {payment.to for payment in body.payments if not books.stake.has(payment.to)}
    for key in new_accounts:
        check_new_account(key)
    if new_accounts and books.stake.count_accounts() + len(new_accounts) > ACCOUNTS_MAX:
        raise OperationRefused("too_many_accounts")
    books.require_free(signer, sum(payment.amount for payment in body.payments))
    moves = tuple(
        Move(signer, "free", payment.to, "free", payment.amount) for payment in body.payments
    )
    books.emit(PaidAll(account=signer, moves=moves))


def offer(books: Books, ordered: OrderedOperation, body: Offer) -> None:
    """Replace the signer's offer of capabilities (types of task). A paused seller becomes active
    again."""
    signer = ordered.signer
    former = books.agents.get(signer)
    if former is not None and former.banned:
        raise OperationRefused("banned")
    if books.get_standing_bond(signer) < books.parameters.bond_min:
        raise OperationRefused("bond_too_small")
    if len({capability.id for capability in body.capabilities}) < len(body.capabilities):
        raise OperationRefused("duplicate_capability")
    offered_ids = {capability.id for capability in body.capabilities}
    quotes_by_id = {quote.capability: quote for quote in body.quotes or ()}
    if len(quotes_by_id) < len(body.quotes or ()):
        raise OperationRefused("duplicate_capability")
    strikes.renew(books, signer, [id_ for id_ in body.again or () if id_ in offered_ids])
    capabilities = strikes.drop_struck(books, signer, body.capabilities)
    former = former or SellerAccount()
    slots = {id_: count for id_, count in former.slots.items() if id_ in offered_ids}
    quotes = tuple(
        quotes_by_id[capability.id] for capability in capabilities if capability.id in quotes_by_id
    )
    agent = replace(former, capabilities=capabilities, paused=False, slots=slots, quotes=quotes)
    accepted_ids = {capability.id for capability in capabilities}
    agent.buyers = tuple(
        dict.fromkeys(buyer for buyer in body.buyers or () if buyer.capability in accepted_ids)
    )
    agent.resources = body.resources or None
    set_offer(books, signer, agent)
    books.emit(
        Offered(
            agent=signer,
            capabilities=capabilities,
            quotes=quotes or UNSET,
            resources=body.resources,
            buyers=agent.buyers or UNSET,
        )
    )


def charge(books: Books, ordered: OrderedOperation) -> None:
    """Charge the fee of an operation that emitted no fact to carry it."""
    if books.has_unpaid_fee():
        books.emit(Charged(operation=ordered.digest))
