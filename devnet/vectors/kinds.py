"""Lists all types of signed statements for the test vectors, from the program's union types."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, get_args

import msgspec

from crdt.facts import BiddingOpened
from crdt.heads import NO_COMMITTEE, PROOF_BYTES_MAX
from crdt.log import HEAD_KIND, Head
from devnet.vectors.form import Setting
from devnet.vectors.places import CLIENT, COMMITTEE, EPOCH, MEMBER_KEYS, MEMBERS, NETWORK, Seal
from devnet.vectors.sample import Sampler, Size
from identity import schema
from identity.keys import PrivateKey
from protocols import addresses
from protocols.addresses import AddressRecord
from protocols.calls import tabs
from protocols.economy.operations.operation import (
    OPERATION_KIND,
    RECEIPT_BYTES_MAX,
    RECEIPT_KIND,
    STATEMENT_EPOCH,
    AnyBody,
    Operation,
    StorageReceipt,
)
from protocols.economy.operations.tabs import STATEMENT_BYTES_MAX as TOTAL_BYTES_MAX
from protocols.machines import records as machines
from protocols.memory import entries
from protocols.memory.entries import SpaceEntry
from protocols.messages import (
    NEW_VIEW_KIND,
    VIEW_CHANGE_BYTES_MAX,
    VIEW_CHANGE_KIND,
    VOTE_BYTES_MAX,
    VOTE_TYPES,
    NewView,
    ViewChange,
)
from protocols.requests import STATEMENT_BYTES_MAX

FORMER_RULES: dict[type, str] = {BiddingOpened: "AuctionOpened", StorageReceipt: "Receipt"}
"""The former names of renamed structs, which the vectors still use; protocol.cddl has both."""


@dataclass(frozen=True, slots=True)
class Kind:
    """One type of signed statement: its payload's struct, who may sign it, and the committee and
    epoch for which it is signed.
    """

    name: str
    tag: str
    struct: type[msgspec.Struct]
    about: str
    size_max: int
    key: PrivateKey
    committee: bytes = COMMITTEE
    epoch: int = 0
    members: tuple[bytes, ...] = ()
    body: type[msgspec.Struct] | None = None
    check: str = "statement"

    def seal(self, payload: bytes, **changes: Any) -> Seal:
        context = {"kind": self.tag, "committee": self.committee, "epoch": self.epoch}
        return Seal(**{"key": self.key, "payload": payload, **context, **changes})

    def sample(self, size: Size, seed: int = 0) -> Any:
        sampler = Sampler(f"{self.name} {size} {seed}")
        if self.check == "peer_head":
            return {"author": self.key.public, **_without(sampler.make(self.struct, size))}
        if self.body is None:
            return sampler.make(self.struct, size)
        nonce = {"least": 1, "usual": 7 + seed, "most": schema.U63_MAX}[size]
        return {"nonce": nonce, "body": sampler.make(self.body, size)}

    def make_setting(self) -> Setting:
        return Setting(
            network=NETWORK.hex(),
            committee=self.committee.hex(),
            epoch=self.epoch,
            kind=self.tag,
            rule=name_rule(self.struct),
            members=tuple(key.hex() for key in self.members),
            size_max=self.size_max,
        )


def _without(value: Any) -> Any:
    return {name: item for name, item in value.items() if name != "author"}


def list_kinds() -> Iterator[Kind]:
    """Every type of statement; new operations are included automatically."""
    for body in get_args(AnyBody):
        name = f"operation-{str(body.__struct_config__.tag).replace('_', '-')}"
        about = f"An operation: {describe(body)}"
        yield Kind(
            name,
            OPERATION_KIND,
            Operation,
            about,
            STATEMENT_BYTES_MAX,
            CLIENT,
            epoch=STATEMENT_EPOCH,
            body=body,
            check="operation",
        )
    votes: dict[str, tuple[Any, int]] = {
        **{kind: (struct, VOTE_BYTES_MAX) for kind, struct in VOTE_TYPES.items()},
        VIEW_CHANGE_KIND: (ViewChange, VIEW_CHANGE_BYTES_MAX),
        NEW_VIEW_KIND: (NewView, VIEW_CHANGE_BYTES_MAX),
    }
    for type_, (struct, size_max) in votes.items():
        name = type_.replace("_", "-")
        about = f"A member's statement: {describe(struct)}"
        yield Kind(
            name, type_, struct, about, size_max, MEMBERS[1], epoch=EPOCH, members=MEMBER_KEYS
        )
    about = f"A member's receipt for blobs: {describe(StorageReceipt)}"
    yield Kind(
        "receipt",
        RECEIPT_KIND,
        StorageReceipt,
        about,
        RECEIPT_BYTES_MAX,
        MEMBERS[1],
        epoch=STATEMENT_EPOCH,
        members=MEMBER_KEYS,
    )
    yield Kind(
        "log-head",
        HEAD_KIND,
        Head,
        "A peer's statement about its own log.",
        PROOF_BYTES_MAX,
        key=CLIENT,
        committee=NO_COMMITTEE,
        members=(CLIENT.public,),
        check="peer_head",
    )
    about = f"A buyer's total: {describe(tabs.Total)}"
    yield Kind(
        "call-total",
        tabs.Total.KIND,
        tabs.Total,
        about,
        TOTAL_BYTES_MAX,
        CLIENT,
        members=(CLIENT.public,),
        check="call_total",
    )
    about = f"An entry of a space, whose id is the setting's network: {describe(SpaceEntry)}"
    yield Kind(
        "space-entry",
        entries.KIND,
        SpaceEntry,
        about,
        entries.ENTRY_BYTES_MAX,
        CLIENT,
        committee=NO_COMMITTEE,
        check="space_entry",
    )
    about = f"A node's record: {describe(AddressRecord)}"
    yield Kind(
        "addresses",
        addresses.KIND,
        AddressRecord,
        about,
        addresses.RECORD_BYTES_MAX,
        CLIENT,
        committee=NO_COMMITTEE,
        check="address_record",
    )
    for kind, change in machines.KINDS.items():
        about = f"A record of one owner's machines: {describe(change)}"
        yield Kind(
            kind.replace("_", "-"),
            kind,
            change,
            about,
            machines.RECORD_BYTES_MAX,
            CLIENT,
            committee=NO_COMMITTEE,
            check="machine_record",
        )


def name_rule(struct: type) -> str:
    """The name of this struct's rule in protocol.cddl, as the vectors write it."""
    return FORMER_RULES.get(struct, struct.__name__)


def describe(kind: type) -> str:
    return " ".join((kind.__doc__ or kind.__name__).split("\n\n")[0].split())
