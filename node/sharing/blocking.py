"""Decides which accounts the owner has blocked, directly or through the accounts that invited them.

An account's inviter is its first payer. The ledger forgets old payments, so the inviter is recorded
in a file when the account appears.
"""

from itertools import islice, pairwise, takewhile
from typing import Annotated

import msgspec
import trio

from identity.keys import parse_peer_id
from identity.schema import Key
from node.feature import HistoryCut
from node.home.config_sharing import SharingConfig
from node.machine.beat import await_beat
from node.machine.json_files import read_json, write_json
from node.place import NodeContext
from node.problem import Problem
from node.services.inviter_book import InviterBook
from node.tasks.forecasts.inviters import CHAIN_MAX, trace_inviters

FILE = "inviters.json"
ACCOUNTS_MAX = 16_384
FILE_BYTES_MAX = 1 << 22
_POLL_SECONDS = 1.0
_TRACED_AT_ONCE = 32
_LOSS = "a block no longer reaches those who were invited before the ledger's oldest entry"


class _File(msgspec.Struct, frozen=True):
    """The content of inviters.json: each account with the account that first paid it. The payer is
    None for a founder of the network, and for an account that this node invited.
    """

    payers: Annotated[list[tuple[Key, Key | None]], msgspec.Meta(max_length=2 * ACCOUNTS_MAX)]


class AccountBlocks(InviterBook):
    """Tells whether this node's owner has blocked an account, and records accounts' inviters."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._path = node.home.path / FILE
        self.payers: dict[bytes, bytes | None] = {}
        """Each account's first payer, in the order in which the accounts have appeared."""
        self._blocked = frozenset[bytes]()
        self._blocked_with_invited = frozenset[bytes]()
        self._lock = trio.Lock()
        self._warning = ""
        self.configure(node.config.sharing)

    def count_accounts(self) -> int:
        return len(self.payers)

    def is_new_key(self, account: bytes, payer: bytes, known: int) -> bool:
        """Whether an account came after the first `known` ones, by payments that go back to
        `payer` through such accounts. One whose inviter is not looked up yet counts."""
        newer = dict(islice(self.payers.items(), known, None))
        ancestor: bytes | None = account
        for _ in range(CHAIN_MAX):
            if ancestor is None or ancestor not in newer:
                return ancestor is not None and ancestor not in self.payers
            if (ancestor := newer[ancestor]) == payer:
                break
        return True

    def find_guest(self, account: bytes) -> bytes:
        """The guest from whose invitations an account stems, or else the account itself.

        A guest is anybody whom a founder, this node or one of its inviters has invited.
        """
        hosts = {*self._node.genesis.get_member_keys(), *self._list_chain(self._node.key.public)}
        guests = takewhile(lambda key: key not in hosts, self._list_chain(account))
        return [account, *guests][-1]

    def _list_chain(self, account: bytes) -> list[bytes]:
        chain = [account]
        while (payer := self.payers.get(chain[-1])) and payer not in chain:
            chain.append(payer)
        return chain

    def configure(self, settings: SharingConfig) -> None:
        self._blocked_with_invited = frozenset(map(parse_peer_id, settings.blocked_with_invited))
        self._blocked = self._blocked_with_invited.union(map(parse_peer_id, settings.blocked))

    def is_blocked(self, account: bytes) -> bool:
        """Whether the owner has blocked the account, either by name or through a block on one of
        its inviters that extends to invited accounts.

        While any block extends in that way, a new account counts as blocked until its inviter has
        been looked up.
        """
        if not self._blocked or account in (b"", self._node.key.public):
            return False
        if account in self._blocked or not self._blocked_with_invited:
            return account in self._blocked
        ancestor: bytes | None = account
        for _ in range(CHAIN_MAX):
            if ancestor is None:
                return False
            if ancestor in self._blocked_with_invited:
                break
            if ancestor not in self.payers:
                is_traced_soon = self._node.main.chain.state.stake.has(ancestor)
                return is_traced_soon and len(self.payers) < ACCOUNTS_MAX
            ancestor = self.payers[ancestor]
        return True

    async def load(self) -> None:
        self.payers = dict.fromkeys(self._node.genesis.get_member_keys())
        try:
            stored = read_json(self._path, _File, FILE_BYTES_MAX, _LOSS)
            self.payers |= stored.payers if stored else ()
        except Problem as problem:
            self._warning = f"{problem.detail}; it will be written again, but {_LOSS}"

    async def rewind(self, cut: HistoryCut) -> None:
        """Forget the inviters of lost accounts: in the other history somebody else may pay them."""
        if not (cut.is_main and cut.is_exact):
            return  # an earlier state lacks accounts whose inviters could not be traced again
        async with self._lock:
            for account in [key for key in self.payers if not cut.place.chain.state.stake.has(key)]:
                del self.payers[account]
            await trio.to_thread.run_sync(write_json, self._path, _File([*self.payers.items()]))

    async def run(self) -> None:
        traced_count = 0
        while not self._node.config.network.light:  # its ledger lacks others' payments
            count = self._node.main.chain.state.stake.count_accounts()
            if (count != traced_count or self._blocked_with_invited) and not await self.trace_new():
                traced_count = count
            await await_beat(_POLL_SECONDS)

    async def trace_new(self) -> bool:
        """Look up and store the inviters of up to `_TRACED_AT_ONCE` accounts that are not recorded
        yet. Returns whether there were any such accounts.
        """
        node = self._node
        payers = self.payers
        async with self._lock:
            unknown = (key for key in node.main.chain.state.stake.accounts() if key not in payers)
            capacity = max(0, ACCOUNTS_MAX - len(payers))
            batch = list(islice(unknown, min(_TRACED_AT_ONCE, capacity)))
            if not batch:
                return False
            await node.main.flush()
            for account in batch:
                inviters = await trace_inviters(
                    node.ledger, node.main_id, account, node.key.public, only_gifts=True
                )
                for paid, payer in pairwise((account, *inviters.accounts)):
                    payers.setdefault(paid, payer)
                if not inviters.is_truncated:
                    payers.setdefault((account, *inviters.accounts)[-1], None)
            try:
                await trio.to_thread.run_sync(write_json, self._path, _File([*payers.items()]))
                self._warning = ""
            except Problem as problem:
                self._warning = f"{problem.detail}; {problem.remedy}"
            return True

    def list_warnings(self) -> list[str]:
        if self._blocked_with_invited and len(self.payers) >= ACCOUNTS_MAX:
            return [f"blocks reach the invited only among the first {ACCOUNTS_MAX} accounts"]
        return [self._warning] if self._warning else []
