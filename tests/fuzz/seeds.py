"""Messages that fuzzing begins with: the published vectors, and what honest peers send."""

import struct
from collections.abc import Sequence

import msgspec
from libp2p.crypto.ed25519 import create_new_key_pair
from libp2p.host.autonat.pb.autonat_pb2 import Message as AutoNat
from libp2p.identity.identify.pb.identify_pb2 import Identify
from libp2p.peer.id import ID
from libp2p.pubsub.pb import rpc_pb2
from libp2p.pubsub.pubsub import PUBSUB_SIGNING_PREFIX
from libp2p.relay.circuit_v2.pb.circuit_pb2 import HopMessage, PeerId, StopMessage
from libp2p.relay.circuit_v2.pb.dcutr_pb2 import HolePunch
from libp2p.security.noise.messages import NoiseHandshakePayload
from libp2p.stream_muxer.yamux.yamux import (
    FLAG_ACK,
    FLAG_FIN,
    FLAG_RST,
    FLAG_SYN,
    TYPE_DATA,
    TYPE_GO_AWAY,
    TYPE_PING,
    TYPE_WINDOW_UPDATE,
    YAMUX_HEADER_FORMAT,
)
from libp2p.utils.varint import encode_varint_prefixed
from multiaddr import Multiaddr

from crdt.facts.votes import VoteTerms
from devnet.vectors.fixtures.places import CLIENT, FIRST, GENESIS, MEMBERS, NETWORK
from devnet.vectors.traces.trace_form import ConsensusTrace
from identity import envelope, schema, sealing
from identity.certificate import Certificate
from identity.envelope import Context
from identity.keys import compute_peer_id
from node.network.links.circuit import write_circuit
from node.network.links.peer_ids import make_peer_id
from node.network.nearby.packets import write_answer, write_question
from protocols.ledger.evidence import Evidence, encode_file
from protocols.ledger.proofs.archive import CertificateRecord, LogsHeader, RecordWriter
from protocols.ledger.proofs.light import make_anchor
from protocols.ledger.proofs.light_state import StateBundle, encode_state
from protocols.membership.invitation import Contact, Invitation, write_line
from protocols.messages import CHECKPOINT_KIND, Checkpoint
from protocols.network.presence import Presence, sign_presence
from protocols.state_tree import digest_state
from protocols.tasks.votes.answers import parse_form, read_output
from tests.fuzz import recorded
from tests.fuzz.mutate import join_frames
from tests.fuzz.vectors import VECTORS, load_trace, load_vectors

STREAM_BYTES_MAX = 32 * 1024
STATEMENT_FILES = (
    *("pre-prepare", "prepare", "commit", "checkpoint", "head", "view-change", "new-view"),
    "receipt",
)
ADDRESS = "/ip4/192.0.2.7/tcp/4710"
PLACE = Multiaddr(ADDRESS).to_bytes()
ANCHOR = make_anchor(GENESIS)


def list_vectors(pattern: str) -> list[bytes]:
    """The bytes of all vectors in these files, valid and invalid ones."""
    kinds = sorted(path.stem for path in VECTORS.glob(f"{pattern}.json"))
    return [bytes.fromhex(test.data) for kind in kinds for test in load_vectors(kind).tests]


def list_parts(frames: Sequence[bytes]) -> list[bytes]:
    """Streams of these frames: each alone, and the first few together."""
    counts = (4, 16, 64, len(frames))
    streams = [join_frames(frames[:count]) for count in counts]
    alone = [join_frames([frame]) for frame in frames]
    return [each for each in (*alone, *streams) if len(each) <= STREAM_BYTES_MAX]


def list_heard() -> list[bytes]:
    """What one member of a committee heard in each recorded trace."""
    found = []
    for path in sorted(VECTORS.glob("traces-*.json")):
        trace = load_trace(path.stem)
        if isinstance(trace, ConsensusTrace):
            found += list_parts([bytes.fromhex(step.frame) for step in trace.steps if step.frame])
    return [*found, *map(join_frames, ([recorded.record_memory()], recorded.record_batches()))]


def list_states() -> list[bytes]:
    return [join_frames(recorded.record_state(epoch)) for epoch in (0, 1)]


def make_gossip() -> list[bytes]:
    keys = create_new_key_pair(CLIENT.seed)
    message = rpc_pb2.Message(
        from_id=ID.from_pubkey(keys.public_key).to_bytes(),
        data=b"news",
        seqno=bytes(8),
        topicIDs=["news"],
    )
    signed = PUBSUB_SIGNING_PREFIX.encode() + message.SerializeToString()
    message.signature = keys.private_key.sign(signed)
    message.key = keys.public_key.serialize()
    rpc = rpc_pb2.RPC(publish=[message])
    rpc.subscriptions.add(subscribe=True, topicid="news")
    rpc.control.graft.add(topicID="news")
    rpc.control.prune.add(topicID="other", backoff=60)
    rpc.control.ihave.add(topicID="news", messageIDs=[b"seen", b"new"])
    rpc.control.iwant.add(messageIDs=[b"held"])
    return [rpc.SerializeToString(), message.SerializeToString()]


def make_messages(*messages: object) -> list[bytes]:
    """Protobufs as they travel on a stream."""
    return [encode_varint_prefixed(each.SerializeToString()) for each in messages]


def make_libp2p() -> dict[str, list[bytes]]:
    """Messages of libp2p's protocols, by target."""
    id_ = make_peer_id(CLIENT.public).to_bytes()
    peer = PeerId(id=id_, addrs=[PLACE])
    dial = AutoNat(type=AutoNat.DIAL)
    dial.dial.peer.id = id_
    dial.dial.peer.addrs.append(PLACE)
    return {
        "relay": make_messages(
            HopMessage(type=HopMessage.RESERVE), HopMessage(type=HopMessage.CONNECT, peer=peer)
        ),
        "relayed": make_messages(StopMessage(type=StopMessage.CONNECT, peer=peer)),
        "punch": make_messages(HolePunch(type=HolePunch.CONNECT, ObsAddrs=[PLACE])),
        "identify": make_messages(Identify(observed_addr=PLACE, protocol_version="x")),
        "autonat": make_messages(dial),
    }


def make_handshake() -> bytes:
    key = create_new_key_pair(CLIENT.seed).public_key
    return NoiseHandshakePayload(key, bytes(64)).serialize()


def make_yamux() -> list[bytes]:
    """A stream that the peer opens, and the one that is open here: data, window, end, ping."""
    pack = struct.Struct(YAMUX_HEADER_FORMAT).pack
    opened = pack(0, TYPE_DATA, FLAG_SYN, 2, 5) + b"hello"
    more = pack(0, TYPE_DATA, 0, 1, 3) + b"abc" + pack(0, TYPE_WINDOW_UPDATE, 0, 1, 9)
    ended = pack(0, TYPE_WINDOW_UPDATE, FLAG_FIN, 2, 0) + pack(0, TYPE_DATA, FLAG_RST, 1, 0)
    asked = pack(0, TYPE_PING, FLAG_SYN, 0, 7) + pack(0, TYPE_PING, FLAG_ACK, 0, 0)
    return [opened, opened + more, asked, opened + more + ended + pack(0, TYPE_GO_AWAY, 0, 0, 0)]


def make_presence() -> bytes:
    addresses = ("/ip4/192.168.0.7/tcp/4710",)
    return sign_presence(CLIENT, Presence(NETWORK, "vectors", addresses, GENESIS.created_ms))


def make_packets() -> list[bytes]:
    return [write_question(), write_answer(CLIENT.public.hex()[:32], make_presence())]


def make_invitations() -> list[bytes]:
    contact = Contact(CLIENT.public, ADDRESS)
    invitation = Invitation(NETWORK, "vectors", (contact,), bytes(32), 5, GENESIS.created_ms)
    return [write_line(invitation).encode(), schema.encode(invitation)]


def make_founder() -> bytes:
    peer = compute_peer_id(MEMBERS[0].public)
    return msgspec.json.encode({"peer": peer, "made_ms": 7, "network": "00" * 32})


def make_sealed() -> list[bytes]:
    return [sealing.seal(bytes(32), b"input"), sealing.box_key(CLIENT.public, bytes(32))]


def make_answers() -> list[bytes]:
    outputs = {"yes,no": b"yes\n\nno", "number:1": b"1.5\n-2\n0", "text": b"Rome\n\nParis"}
    return [
        read_output(VoteTerms(parse_form(form), questions=3), output)
        for form, output in outputs.items()
    ]


def make_circuit() -> bytes:
    return write_circuit(CLIENT.public, ADDRESS).encode()


def make_archive() -> bytes:
    writer = RecordWriter()
    header = LogsHeader("econode/logs", 1, NETWORK, (FIRST.id,), "all", None)
    certificate = CertificateRecord(FIRST.id, 1, b"certificate")
    return b"".join((writer.encode(header), writer.encode(certificate), writer.encode_end()))


def make_evidence() -> bytes:
    return encode_file(Evidence("votes", FIRST.id, b"first", b"second"), NETWORK)


def make_genesis() -> list[bytes]:
    return [schema.encode(GENESIS)]


def make_states() -> list[bytes]:
    """The proof of a state whose checkpoint the anchor's members certified."""
    state = bytes(100)
    context = Context(ANCHOR.network, ANCHOR.committee, ANCHOR.epoch, CHECKPOINT_KIND)
    said = schema.encode(Checkpoint(50, bytes(32), digest_state(state)))
    signed = {key.public: envelope.sign(key, context, said).signature for key in MEMBERS[:3]}
    certificate = Certificate.collect(context, said, signed).encode()
    return [encode_state(StateBundle(ANCHOR.network, ANCHOR.committee, (), certificate, state))]
