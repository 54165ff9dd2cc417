"""Puts the owner's partners on the list of who may read its work, without a question.

An inviter pays the account of its invitation, and that pays the newcomer. So each side finds the
other among the first payers that `AccountBlocks` records.
"""

from contextlib import suppress

import trio

from econode.exec.folders.history import list_keys_of_all_folders
from econode.exec.folders.sending.consent import SELLERS_TOPIC
from econode.schemas.peers import Reason
from identity.keys import parse_peer_id
from node.home.names import is_peer_id
from node.machine.beat import await_beat
from node.membership.invitations.book import InvitationBook, derive_key
from node.place import NodeContext
from node.problem import Problem
from node.services.readers import Readers
from node.sharing import blocking

_POLL_SECONDS = 1.0


class Introductions:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._readers = node.services[Readers]
        self._blocking = node.services[blocking.AccountBlocks]
        self._has_run_before = (node.home.path / blocking.FILE).exists()
        self._accounts_seen = -1
        self._readers.catch_up = self._catch_up

    async def load(self) -> None:
        if not self._readers.is_new:
            return
        partners = dict[bytes, Reason]()
        if self._has_run_before:
            sellers = await trio.to_thread.run_sync(list_keys_of_all_folders, SELLERS_TOPIC)
            keys = map(parse_peer_id, filter(is_peer_id, map(bytes.decode, sellers)))
            partners = dict.fromkeys(filter(self._node.is_account, keys), "project")
        partners.update(dict.fromkeys(self._list_founders(), "founder"))
        self._readers.introduce(partners)

    async def run(self) -> None:
        while True:
            await self._catch_up()
            await await_beat(_POLL_SECONDS)

    def _list_founders(self) -> list[bytes]:
        """Those of a genesis that the owner has brought. An invitation stands for one partner."""
        genesis = self._node.genesis
        named = [*genesis.get_member_keys(), *(parse_peer_id(x.peer) for x in genesis.accounts)]
        return named if self._node.key.public in named or not self._node.contacts else []

    async def _catch_up(self) -> None:
        count = self._node.main.chain.state.stake.count_accounts()
        if count == self._accounts_seen:
            return
        while not self._node.main.light and await self._blocking.trace_new():
            pass
        partners: dict[bytes, Reason] = dict.fromkeys(self._list_invited(), "invited")
        if inviter := self._find_inviter():
            partners[inviter] = "inviter"
        self._readers.introduce(partners)
        self._accounts_seen = count

    def _find_inviter(self) -> bytes | None:
        node, payers = self._node, self._blocking.payers
        if not node.contacts or not (node.main.light or node.key.public in payers):
            return None
        if inviter := payers.get(payers.get(node.key.public) or b""):
            return inviter
        # A light or pruned ledger lacks the payments. A line names its maker, and perhaps others.
        return next(iter(node.contacts)) if len(node.contacts) == 1 else None

    def _list_invited(self) -> list[bytes]:
        """Whoever has first claimed each invitation. The line's holder keeps its account's key, and
        must not list others by paying them from there."""
        used = []
        with suppress(Problem):  # an alarm reports the damaged file
            used = [x.id for x in self._node.services[InvitationBook].list() if x.state == "used"]
        first_paid = {payer: paid for paid, payer in reversed(self._blocking.payers.items())}
        accounts = (derive_key(self._node.key, id_).public for id_ in used)
        return [first_paid[account] for account in accounts if account in first_paid]
