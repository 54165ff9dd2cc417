"""Deployments (an owner's settings for one program's actors), and the addresses of actors.

An actor is a named instance of a program, with a state and a mailbox. A deployment's actors are
divided into groups, and each group is replicated on the nodes listed as its hosts.
"""

import hashlib
import re
from functools import lru_cache
from typing import Annotated, Literal

import msgspec

from identity import cbor
from identity.schema import U63, Amount, Key

NAME_PATTERN = "[a-z0-9][a-z0-9_-]{0,39}"
NAME_RULE = "a name has 1 to 40 of a-z 0-9 - _, and begins with a letter or a digit"
KEY_CHARS_MAX = 128
HOSTS_MAX = 7
GROUPS_MAX = 64
PEERS_MAX = 32
"""The most accounts in each list of a deployment, so that it fits into one ledger value (cell)."""

ActorName = Annotated[str, msgspec.Meta(pattern=rf"^{NAME_PATTERN}\Z", min_length=1, max_length=40)]
ActorKey = Annotated[str, msgspec.Meta(max_length=KEY_CHARS_MAX)]
Hosts = Annotated[tuple[Key, ...], msgspec.Meta(max_length=HOSTS_MAX)]
Peers = Annotated[tuple[Key, ...], msgspec.Meta(max_length=PEERS_MAX)]
DeploymentState = Literal["new", "running", "stopped", "deleted"]


def compute_id(*parts: bytes | str | int) -> bytes:
    """A 16-byte id, hashed from these parts."""
    return hashlib.sha256(cbor.encode_ordered(parts)).digest()[:16]


_recall_id = lru_cache(4_096)(compute_id)
"""`compute_id` with a cache, for the ids that every call needs."""


@lru_cache(4_096)
def split_address(text: str) -> tuple[str, str, str]:
    """Name, key and owner of NAME[/KEY][@OWNER]. Raises ValueError."""
    rest, _, owner = text.rpartition("@") if "@" in text else (text, "", "")
    name, _, key = rest.partition("/")
    if not re.fullmatch(NAME_PATTERN, name):
        raise ValueError(f"{name[:64]!r}: {NAME_RULE}")
    if len(key) > KEY_CHARS_MAX or not key.isprintable():
        raise ValueError(f"an actor's key has at most {KEY_CHARS_MAX} printable characters")
    return name, key, owner


class ActorAddress(msgspec.Struct, frozen=True, array_like=True):
    """One actor: `key` distinguishes it from the others that run the program `name` of `owner`."""

    owner: Key
    name: ActorName
    key: ActorKey

    def compute_purpose(self, deployment: Deployment | None = None) -> bytes:
        """The `purpose` that a prepayment for calls of this actor must name."""
        if deployment is not None and deployment.is_paid_apart is True:
            return compute_id("actor", self.name, self.key, deployment.generation)
        return compute_id("actor", self.name, self.key)


class Deployment(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The hosts and access rights of one program's actors. Its owner signs it into a ledger cell.

    Only a `new` deployment may begin with an empty state. `generation` increases when the
    deployment is deleted, and `hosts_version` when `hosts` change. `former` hosts keep taking part
    until the new hosts have all their data. The accounts in `callers` may call the actors, and so
    may everybody if `is_open` is set; each call costs `price`. `readers` may see an actor's state
    and log. With `is_paid_apart`, prepayments made for an earlier generation do not count, because
    the record of how much of them was spent is deleted with that generation.
    """

    owner: Key
    name: ActorName
    state: DeploymentState = "new"
    generation: U63 = 0
    groups: Annotated[int, msgspec.Meta(ge=1, le=GROUPS_MAX)] = 1
    hosts: Annotated[tuple[Key, ...], msgspec.Meta(min_length=1, max_length=HOSTS_MAX)]
    hosts_version: U63 = 0
    former: Peers = ()
    callers: Peers = ()
    is_open: bool = False
    readers: Peers = ()
    price: Amount = 0
    is_paid_apart: bool | msgspec.UnsetType = msgspec.UNSET

    @property
    def all_hosts(self) -> tuple[bytes, ...]:
        return (*self.hosts, *self.former)

    @property
    def is_active(self) -> bool:
        return self.state in ("new", "running")

    def with_hosts(self, hosts: tuple[bytes, ...]) -> Deployment:
        if set(hosts) == set(self.hosts):
            return self
        former = tuple(host for host in self.all_hosts if host not in hosts)
        version = self.hosts_version + 1
        return msgspec.structs.replace(self, hosts=hosts, former=former, hosts_version=version)

    def name_group(self, number: int) -> bytes:
        return _recall_id("group", self.owner, self.name, self.generation, number)

    def find_group(self, key: str) -> int:
        """The number of the group that the actor with this key belongs to."""
        if self.groups > 1:
            return int.from_bytes(_recall_id("key", key)) % self.groups
        return 0

    def rank_hosts(self, group: bytes) -> list[bytes]:
        """The hosts in the order in which they offer to run the group, and callers try them."""
        return [*sorted(self.hosts, key=lambda host: compute_id(group, host)), *self.former]
