"""A cell is proven by its last change, or by the state where the ledger does not hold that."""

import msgspec
import pytest

from identity.errors import EconodeError
from node.ledger.audit.proven import TrustRoots, check_document
from node.ledger.ledger import Ledger
from node.problem import Problem
from protocols.ledger.operations.cells import WriteCell
from protocols.ledger.proofs.light import make_anchor
from tests.ledger.network import MEMBERS, Network, make_genesis
from tests.ledger.test_proven import NOW_MS, PEER, prove


def write(name, value, key=MEMBERS[0]):
    return key, WriteCell(key.public, name, value, None, 0)


@pytest.mark.parametrize("is_whole", [True, False])
async def test_the_last_value_is_proven_and_no_other(tmp_path, monkeypatch, is_whole):
    genesis = msgspec.structs.replace(make_genesis(), semantics=3)
    monkeypatch.setattr("tests.ledger.network.make_genesis", lambda: genesis)
    network, path, trust = Network(), tmp_path / "ledger", TrustRoots(genesis, make_anchor(genesis))
    batches = [
        network.order(write("speed", b"70"), write("gone", b"1")),
        network.order(write("speed", None), write("speed", b"80"), write("gone", None)),
        network.order(write("speed-2", b"speed"), write("speed", b"90", MEMBERS[1])),
    ]
    async with Ledger.open(path, network.id) as ledger:
        ledger.append(network.make_genesis_batch())
        for batch in batches if is_whole else batches[:1]:
            ledger.append(batch)
            ledger.put_certificate(batch.committee, batch.position, network.certify(batch.entry))
        if not is_whole:
            begun, chunks, state = network.make_transfer()
            for part in (begun, *chunks):
                await ledger.keep_state(part)
            await ledger.begin(state)

    speed, gone = (prove(network, path, trust, "cell", f"{PEER}/{x}") for x in ("speed", "gone"))
    (fact,) = check_document(msgspec.json.encode(speed), trust, NOW_MS).facts
    assert (bytes.fromhex(fact["value"]), fact["revision"]) == (b"80", 3)
    assert [each["kind"] for each in gone.facts] == ["cell_ended"] * is_whole
    for change in ({"id": gone.id}, {"id": "speed"}, {"facts": (fact | {"value": "3930"},)}):
        forged = msgspec.json.encode(msgspec.structs.replace(speed, **change))
        with pytest.raises(EconodeError):
            check_document(forged, trust, NOW_MS)
    if is_whole:
        with pytest.raises(Problem, match="no cell"):
            prove(network, path, trust, "cell", f"{PEER}/spee")
