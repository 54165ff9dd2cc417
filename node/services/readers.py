"""Keeps the owner's list of who may read its work: commands, functions, prompts and their checks.

The list grants nothing else. An order for a capability asks the whole market, and ignores it.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Annotated, Literal

import msgspec
import trio

from econode.schemas.peers import Reason
from identity.keys import compute_peer_id
from identity.schema import Key
from node.machine.json_files import read_json, write_json
from node.place import NodeContext
from node.problem import Problem

FILE = "readers.json"
ACCOUNTS_MAX = 16_384
FILE_BYTES_MAX = 1 << 22
_NAMED_MAX = 3
_LOSS = "the list begins anew, with your inviter and those whom you have invited"


class _File(msgspec.Struct, frozen=True):
    format: Literal[1]
    everybody: bool
    accounts: Annotated[list[tuple[Key, Reason]], msgspec.Meta(max_length=ACCOUNTS_MAX)]


def suggest_allowing(sellers: Iterable[bytes]) -> str:
    """The remedy for work that only these unlisted sellers could take."""
    peers = sorted(map(compute_peer_id, sellers))[:_NAMED_MAX]
    commands = " or ".join(f"`econode peers --allow {peer}`" for peer in peers)
    return f"the node's owner agrees by {commands}"


class Readers:
    """An account that the owner has removed stays off the list, whatever else speaks for it.

    While the file is damaged, it is left alone, and nobody else is on the list than those whom the
    settings name. `changes` counts up, for callers that remember who was on the list.
    """

    def __init__(self, node: NodeContext) -> None:
        self._path = node.home.path / FILE
        self._me = node.key.public
        self._damage: Problem | None = None
        self._warning = ""
        self._from_settings: Mapping[bytes, Reason] = {}
        self._barred = frozenset[bytes]()
        self.changes = 0
        self.catch_up: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint
        """Lists the partners whose invitations the ledger has shown only just now."""
        stored = None
        try:
            stored = read_json(self._path, _File, FILE_BYTES_MAX, _LOSS)
        except Problem as problem:
            self._damage = problem
        self.is_new = stored is None and self._damage is None
        self.everybody = stored is not None and stored.everybody
        self._accounts: dict[bytes, Reason] = dict(stored.accounts if stored else ())

    def list_alarms(self) -> list[str]:
        damage = self._damage
        return [f"{damage.detail}, so partners get no work; {damage.remedy}"] if damage else []

    def list_warnings(self) -> list[str]:
        return [self._warning] if self._warning else []

    def list_accounts(self) -> dict[bytes, Reason]:
        return {**self._from_settings, **self._accounts, **dict.fromkeys(self._barred, "removed")}

    def is_removed(self, account: bytes) -> bool:
        return account in self._barred or self._accounts.get(account) == "removed"

    def allows(self, account: bytes) -> bool:
        is_named = account in self._accounts or account in self._from_settings
        return (is_named or self.everybody or account == self._me) and not self.is_removed(account)

    def follow_settings(self, named: Mapping[bytes, Reason], barred: frozenset[bytes]) -> None:
        """List the accounts that the settings name. The `barred` ones are the owner's lost
        machines, which their invitations would keep on the list."""
        if (named, barred) != (self._from_settings, self._barred):
            self._from_settings, self._barred = named, barred
            self.changes += 1

    def introduce(self, partners: Mapping[bytes, Reason]) -> None:
        """List those of the partners about whom nothing is stored."""
        known = {self._me, *self._accounts}
        new = [(key, reason) for key, reason in partners.items() if key not in known]
        if self._damage or not (new or self.is_new):
            return
        self.is_new = False
        self._accounts.update(new[: ACCOUNTS_MAX - len(self._accounts)])
        self.changes += 1
        try:
            self._store(self.everybody, self._accounts)
        except Problem as problem:  # the next start finds the same partners
            self._warning = f"{problem.detail}; {problem.remedy}"

    def decide(self, account: bytes, is_allowed: bool) -> None:
        """Store the owner's answer about one account. Raises Problem."""
        if account == self._me:
            raise Problem("invalid-request", "expected another account, got this node's own")
        if account not in self._accounts and len(self._accounts) >= ACCOUNTS_MAX:
            detail = f"expected at most {ACCOUNTS_MAX} accounts on the list, got one more"
            raise Problem("invalid-request", detail, remedy="agree to all by --allow-all")
        reason: Reason = "agreed" if is_allowed else "removed"
        self._store(self.everybody, self._accounts | {account: reason})

    def decide_for_everybody(self, is_allowed: bool) -> None:
        """Store whether all accounts are on the list, except those removed. Raises Problem."""
        self._store(is_allowed, self._accounts)

    def _store(self, everybody: bool, accounts: dict[bytes, Reason]) -> None:
        if self._damage:
            raise self._damage
        write_json(self._path, _File(1, everybody, list(accounts.items())))
        self.everybody, self._accounts = everybody, accounts
        self._warning = ""
        self.changes += 1
