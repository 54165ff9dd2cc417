"""Whatever peers and strangers send is refused as documented, soon, and leaves nothing behind.

This sends the kept inputs and a few changed ones; `make fuzz` looks for new ones.
"""

import cProfile
import random
from types import CodeType

import pytest

from protocols.messages import decode_vote
from tests.fuzz.corpus import read_corpus
from tests.fuzz.judge import take
from tests.fuzz.memory import read_memory_bytes
from tests.fuzz.mutate import mutate_bytes, mutate_stream, mutate_structure
from tests.fuzz.reached import ROOT, list_decoding
from tests.fuzz.targets import TARGETS

MUTATIONS = 100
GROWTH_BYTES_MAX = 50 << 20
NOT_FUZZED = {
    # On streams, sockets or channels, where a target does the same without them.
    "node/network/links/gossip.py": {"continuously_read_stream", "_deliver", "_guard", "guarded"},
    "node/network/links/reach.py": {"_request_dial_back", "answer"},
    "node/network/links/relay.py": {"_connect", "_describe"},
    "node/network/links/relayed.py": {"accept", "wrap"},
    "node/network/nearby/neighbours.py": {"_listen"},
    "node/network/nearby/search.py": {"find_nodes", "listen"},
    "node/network/replication/peer_logs.py": {"_handle_gossip"},
    # The address is checked, and whatever is wrong with it is one dial that fails.
    "node/network/links/host.py": {"_connect", "listen"},
    "node/network/links/swarm.py": {"wrap_websocket"},
    # What this node wrote itself.
    "node/network/links/ipv6.py": {"serve_ipv6", "accept"},
    "node/monitoring/evidence.py": {"load"},
    "protocols/pbft/restore.py": {"_restore_accepted", "_restore_prepared", "_restore_stable"},
    "protocols/pbft/view_change.py": {"_parse", "restore"},
}
"""Functions that decode and are no target, by file."""


def change(name: str, count: int, seed: int):
    """Seeded changes of the kept inputs of a target."""
    target, kept, draw = TARGETS[name], read_corpus(name), random.Random(f"{name} {seed}")
    mutate = mutate_stream if target.is_stream else mutate_structure
    for _ in range(count):
        data, other = draw.choice(kept), draw.choice(kept)
        if draw.random() < 0.5:
            yield mutate_bytes(draw, data)
        else:
            yield mutate(draw, data, other, target.network)


@pytest.mark.parametrize("name", TARGETS)
async def test_a_decoder_refuses_as_it_says(name):
    kept = read_corpus(name)
    assert kept, f"keep inputs of the new target: python -m tests.fuzz.corpus {name}"
    answers = {take(TARGETS[name], data) for data in kept}
    before = read_memory_bytes()
    for data in change(name, MUTATIONS, seed=1):
        try:
            answers.add(take(TARGETS[name], data))
        # Whoever looks for the defect wants the input.
        except Exception as error:
            error.add_note(f"{name}: {data.hex()}")
            raise
    assert len(answers) > 1
    assert read_memory_bytes() - before < GROWTH_BYTES_MAX


async def test_every_decoder_is_a_target():
    """The kept inputs reach every function of the program that decodes what peers send."""
    decode_vote.cache_clear()
    with cProfile.Profile() as profile:
        for name, target in TARGETS.items():
            for data in read_corpus(name):
                take(target, data)
    called = [each.code for each in profile.getstats() if isinstance(each.code, CodeType)]
    reached = {(code.co_filename.removeprefix(f"{ROOT}/"), code.co_name) for code in called}
    missing = set(list_decoding()) - reached
    assert missing == {(file, name) for file, names in NOT_FUZZED.items() for name in names}
