"""What any account can tell a host of actors, and write into a deployment's cell."""

from contextlib import suppress
from typing import get_args

from devnet.vectors.fixtures.places import CLIENT, NETWORK
from identity import schema
from identity.errors import InvalidBytes
from node.network.links.framing import cut_frames
from protocols.extras.actors import signed
from protocols.extras.actors.deployment import Deployment
from protocols.extras.actors.messages import AboutActors, GroupClaim, Verb, pack
from protocols.extras.actors.records import Effect
from protocols.router import decode_frame, encode_frame
from tests.extras.actors.one_host import GUEST, OWNER, OneHost
from tests.fuzz.mutate import join_frames


def hear_calls(data: bytes) -> str:
    """Its answers can be read, and the owner is served afterwards."""
    one = OneHost(lambda _: Effect("done", b"1", state=b"{}"), is_open=True, readers=(GUEST,))
    parts = []
    for frame in cut_frames(data)[0]:
        with suppress(InvalidBytes):
            parts += getattr(decode_frame(frame), "parts", ())
    for part in parts:
        one.host.handle(GUEST, part)
    said = [x for each in pack(one.settle()) for x in decode_frame(encode_frame(each)).parts]
    assert one.ask(OWNER, "call").outcome == "done"
    return " ".join(sorted({answer.outcome for answer in said}))


def make_calls() -> list[bytes]:
    one = OneHost()
    parts = [GroupClaim(one.group, 9), *map(one.make_call, get_args(Verb))]
    return [join_frames([encode_frame(AboutActors((part, part)))]) for part in parts]


def read_deployment(data: bytes) -> str:
    value = signed._sign(signed._DEPLOYMENT, NETWORK, CLIENT, data)
    found = signed.open_deployment(NETWORK, CLIENT.public, "a", value)
    if found is None:
        return "none"
    assert found.rank_hosts(found.name_group(found.find_group("key")))
    return found.state


def make_deployments() -> list[bytes]:
    return [schema.encode(Deployment(owner=CLIENT.public, name="a", hosts=(CLIENT.public,)))]
