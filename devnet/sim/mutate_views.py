"""Falsifies PBFT's VIEW-CHANGE and NEW-VIEW messages for the simulator.

These messages replace a primary. A VIEW-CHANGE proves which batches its sender has prepared; the
new primary's NEW-VIEW cites a quorum of them, and must propose those batches again. Here their
certificates are left out or forged, or the proposals are changed.
"""

import hashlib
from collections.abc import Mapping
from random import Random

import msgspec

from devnet.sim.forge import change_field, resign
from devnet.sim.plan import VIEW_LIES, Habit
from identity import envelope, schema
from identity.certificate import Certificate
from identity.envelope import Context
from identity.keys import PrivateKey
from protocols.messages import (
    CHECKPOINT_KIND,
    NEW_VIEW_KIND,
    PRE_PREPARE_KIND,
    VIEW_CHANGE_KIND,
    Assigned,
    CarryNewView,
    CarryViewChange,
    Checkpoint,
    FetchBody,
    GiveBody,
    Hop,
    NewView,
    PreparedProof,
    PrePrepare,
    ViewChange,
    compute_batch_digest,
)
from protocols.pbft.committee import Committee
from protocols.pbft.new_view import compute_proposals

BYTES_MAX = 1 << 20
BASE_JUMPS = (1, 20, 1_000)


def mutate_carried(
    random: Random,
    key: PrivateKey,
    committee: Committee,
    message: Hop,
    lie: Habit | None,
    carried: Mapping[bytes, bytes],
) -> Hop:
    """Return a falsified copy of a message that belongs to a view change.

    `carried` maps the digests of the member's true VIEW-CHANGEs to the false ones that it sent
    instead, so that its NEW-VIEW can cite those.
    """
    told: Habit = random.choice(VIEW_LIES) if lie is None else lie
    match message:
        case CarryViewChange():
            statement = envelope.parse(message.statement, size_max=BYTES_MAX)
            if statement.signer != key.public:
                return message
            said = schema.decode(statement.payload, ViewChange, size_max=BYTES_MAX)
            changed = change_view_change(key, committee, said, told)
            data = resign(key, committee, VIEW_CHANGE_KIND, changed).data
            return CarryViewChange(committee=message.committee, statement=data)
        case CarryNewView():
            statement = envelope.parse(message.statement, size_max=BYTES_MAX)
            new_view = schema.decode(statement.payload, NewView, size_max=BYTES_MAX)
            new_view = _change_new_view(new_view, told, carried)
            data = resign(key, committee, NEW_VIEW_KIND, new_view).data
            return CarryNewView(committee=message.committee, statement=data)
        case FetchBody() | GiveBody():
            return change_field(random, message)  # type: ignore[no-any-return]
    return message


def change_view_change(
    key: PrivateKey, committee: Committee, said: ViewChange, lie: Habit
) -> ViewChange:
    """Falsify a VIEW-CHANGE with `lie`, one of `VIEW_LIES`. Each lie is always made in the same
    way, so that the liar's NEW-VIEW can build on it."""
    match lie:
        case "no_certificates":
            return msgspec.structs.replace(said, prepared=())
        case "one_less":
            return msgspec.structs.replace(said, prepared=said.prepared[:-1])
        case "false_base":
            return _claim_base(key, committee, said)
        case "false_certificates":
            return _claim_prepared(key, committee, said)
        case "repeated":
            return msgspec.structs.replace(said, base=0, certificate=b"", prepared=())
    return said


def _claim_base(key: PrivateKey, committee: Committee, said: ViewChange) -> ViewChange:
    """Make the VIEW-CHANGE claim a later checkpoint, which only this key has signed."""
    base = said.base + BASE_JUMPS[said.view % len(BASE_JUMPS)]
    payload = schema.encode(Checkpoint(base, bytes(32), bytes(32)))
    context = Context(committee.network, committee.id, committee.epoch, CHECKPOINT_KIND)
    signature = envelope.sign(key, context, payload).signature
    certificate = Certificate.collect(context, payload, {key.public: signature})
    return ViewChange(said.view, base, certificate.encode(), ())


def _claim_prepared(key: PrivateKey, committee: Committee, said: ViewChange) -> ViewChange:
    """Make the VIEW-CHANGE claim that null batches were prepared in a recent view. The proofs hold
    only proposals signed with this key, and no PREPAREs."""
    own_views = [v for v in range(said.view) if committee.get_primary(v) == key.public]
    latest = max(0, said.view - 1)
    view = max(own_views, default=latest) if said.base % 4 else latest
    digest = compute_batch_digest(0, ())
    prepared = []
    for position in range(said.base + 1, said.base + 1 + max(2, len(said.prepared))):
        proposal = resign(key, committee, PRE_PREPARE_KIND, PrePrepare(view, position, digest)).data
        prepared.append(PreparedProof(view, position, digest, proposal, ()))
    return msgspec.structs.replace(said, prepared=tuple(prepared))


def _change_new_view(said: NewView, lie: Habit, carried: Mapping[bytes, bytes]) -> NewView:
    """Falsify a NEW-VIEW with `lie`, one of `VIEW_LIES`. The first VIEW-CHANGE that it cites is the
    liar's own."""
    null = compute_batch_digest(0, ())
    sent = [carried.get(digest) for digest in said.view_changes]
    cited = tuple(
        digest if data is None else hashlib.sha256(data).digest()
        for digest, data in zip(said.view_changes, sent, strict=True)
    )
    said = msgspec.structs.replace(said, view_changes=cited)
    match lie:
        case "no_certificates":  # cite only the liar's own VIEW-CHANGE, which hides certificates
            return NewView(said.view, cited[:1], ())
        case "one_less":
            return msgspec.structs.replace(said, proposals=said.proposals[:-1])
        case "nulls":
            nulls = tuple(Assigned(item.seq, null) for item in said.proposals)
            return msgspec.structs.replace(said, proposals=nulls)
        # Make the proposals that correctly follow from the false VIEW-CHANGEs.
        case "false_base" | "false_certificates":
            bodies = [_read_view_change(data) for data in sent if data is not None]
            if len(bodies) == len(cited):
                return msgspec.structs.replace(said, proposals=compute_proposals(bodies)[1])
    return msgspec.structs.replace(said, view_changes=cited[:1] * len(cited))


def _read_view_change(data: bytes) -> ViewChange:
    statement = envelope.parse(data, size_max=BYTES_MAX)
    return schema.decode(statement.payload, ViewChange, size_max=BYTES_MAX)
