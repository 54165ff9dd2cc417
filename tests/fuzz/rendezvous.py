"""Targets and seeds for replies to invitations, and for STUN's responses."""

from aioice import stun

from identity import schema
from identity.keys import PrivateKey
from node.network.links.observed import classify_nat
from node.network.router.stun import parse_response
from protocols.network import rendezvous

NETWORK = bytes(32)
TRANSACTION = bytes(12)


def read_reply(data):
    line = rendezvous._encode_line(data, NETWORK)
    assert rendezvous.format_reply(rendezvous.parse_reply(line, NETWORK), NETWORK) == line


def make_replies():
    key = PrivateKey(bytes(32)).public
    return [schema.encode(rendezvous.JoinReply(key, key, (bytes(4), bytes(16)), 4710))]


def read_stun(data):
    return classify_nat(("10.0.0.2", 4710), parse_response(data, TRANSACTION))


def make_stun():
    attributes = {"XOR-MAPPED-ADDRESS": ("203.0.113.1", 4710), "SOFTWARE": "x", "LIFETIME": 1}
    return [bytes(stun.Message(stun.Method.BINDING, stun.Class.RESPONSE, TRANSACTION, attributes))]
