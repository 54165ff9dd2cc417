"""A lone founder comes back from a backup, and a split of its ledger is reported and ended."""

import shutil
from random import Random

import pytest
import trio

from crdt.facts import decode_fact
from crdt.items import Data
from identity.keys import compute_peer_id
from node.ledger.audit.prune import find_target, prune
from node.ledger.recovery.record import RecoveryRecord, Split, write_record
from node.ledger.recovery.schemas import AwaitedPartner
from node.ledger.recovery.splits import Splits
from node.maintenance.doctor import check_databases
from node.membership.seats.gate import SeatGate
from node.problem import Problem
from node.services.orders import order
from protocols.ledger import splits
from protocols.ledger.operations.operation import JoinCommittee
from protocols.ledger.semantics import SUPPORTED
from tests.ledger.recovery.group import open_group, until

pytestmark = [pytest.mark.trio, pytest.mark.usefixtures("brief_waits"), pytest.mark.timeout(600)]


def list_awaited(founder):
    return {each.peer_id for each in founder.recovery.awaited}


def name(owner):
    return compute_peer_id(owner.key.public)


async def publish(owner, value, *readers):
    await owner.node.logs.write(Data("test", "value", value))
    await until(lambda: all(read(x, owner) == value for x in readers), f"the value {value}")


def read(reader, author):
    found = reader.node.logs.directory.get_data(author.key.public, "test", "value")
    return found and found.value


async def test_the_founder_waits_for_every_partner_and_keeps_its_own_log(tmp_path):
    async with open_group(tmp_path) as group:
        ann, bob = group.founder, await group.add("bob")
        backup = await ann.back_up()
        cy = await group.add("cy")  # the backup does not know this account
        await group.level()
        await bob.stop()
        last = await cy.pay(bob, 777)
        await publish(ann, b"after the backup", cy)
        await cy.stop()
        await ann.lose_disk(backup)
        await ann.start()
        assert ann.code == "awaits-partners"
        assert name(bob) in ann.alarms
        await bob.start()
        await until(lambda: list_awaited(ann) == {name(cy)}, "Bob's batches name Cy")
        await until(lambda: bob.code == "members-paused", "Bob is told")
        assert ann.position < last
        await cy.start()
        await until(lambda: not ann.recovery.waiting, "the end of the wait")
        assert ann.get_free(bob) == 100_777
        assert read(ann, ann) == b"after the backup"
        await ann.pay(bob, 1)
        await publish(ann, b"after the restore", bob, cy)
        await group.level()
        await until(lambda: not any(x.alarms or x.code for x in group.list_running()), "calm")
        await ann.stop()
        await ann.start()
        assert not ann.recovery.waiting


async def test_the_key_alone_brings_the_founder_back_from_a_pruned_partner(tmp_path):
    async with open_group(tmp_path, checkpoint_batches=10) as group:
        ann, bob = group.founder, await group.add("bob")
        target = None
        while target is None:
            await bob.pay(ann, 1)
            target = await find_target(bob.node.ledger, bob.place.id, before=None, until_ms=None)
        await prune(bob.node.ledger, target)
        free = bob.get_free(bob)
        await ann.lose_disk(None)
        await ann.start()
        await until(lambda: not ann.recovery.waiting, "the end of the wait")
        assert await ann.node.ledger.read_gaps(ann.place.id)
        await ann.pay(bob, 1)
        await group.level()
        assert bob.get_free(bob) == free + 1


async def test_a_founder_that_lost_only_its_ledger_waits_too(tmp_path):
    async with open_group(tmp_path, checkpoint_batches=10) as group:
        ann, bob = group.founder, await group.add("bob")
        for _ in range(25):
            await ann.pay(bob, 1)
        await group.level()
        await group.stop()
        for path in ann.home.path.glob("ledger.sqlite3*"):
            path.unlink()
        await ann.start()
        assert ann.code == "awaits-partners"
        await bob.start()
        await ann.pay(bob, 1)
        await group.level()
        assert bob.get_free(bob) == 100_026


@pytest.mark.parametrize("restored", ["founder", "partner"])
async def test_either_of_two_members_comes_back(tmp_path, restored):
    """The backup is from before the partner became a member: today's committee decides."""
    async with open_group(tmp_path) as group:
        ann, bob = group.founder, await group.add("bob")
        owner = ann if restored == "founder" else bob
        backup = await owner.back_up()
        ann.node.services[SeatGate].decide(bob.key.public, True)
        await order(bob.place, JoinCommittee(10_000, SUPPORTED))
        await ann.pay(bob, 3)
        await group.level()
        await owner.lose_disk(backup)
        await owner.start()
        await group.level()
        await until(lambda: owner.place.seat.core.memory.may_sign(), "the member signs again")
        await owner.pay(ann, 1)
        await group.level()
        assert ann.place.committee.n == 2
        assert not ann.place.chain.state.is_banned(owner.key.public)


async def test_a_restored_partner_signs_nothing_before_it_knows_its_next_nonce(tmp_path):
    async with open_group(tmp_path) as group:
        ann, bob = group.founder, await group.add("bob")
        backup = await bob.back_up()
        await bob.pay(ann, 5)
        await bob.lose_disk(backup)
        await bob.start()
        await bob.pay(ann, 1)
        assert bob.get_free(bob) == 100_000 - 6 - 2


async def test_going_on_without_a_partner_stops_only_that_partner(tmp_path):
    async with open_group(tmp_path) as group:
        ann, bob = group.founder, await group.add("bob")
        await publish(ann, b"first", bob)
        backup = await ann.back_up()
        lost = await ann.pay(bob, 5_000)
        await publish(ann, b"only Bob has this", bob)
        await group.level()
        await bob.stop()
        await ann.lose_disk(backup)
        await ann.start()
        await ann.resume()
        assert read(ann, ann) == b"first"
        await publish(ann, b"after the restore")
        await ann.pay(bob, 1)
        await bob.start()
        await until(lambda: bob.code == "ledger-split", "Bob's alarm")
        await until(lambda: name(bob) in ann.alarms, "Ann's alarm")
        with pytest.raises(Problem, match="confirms no payments"):
            await bob.pay(ann, 1)
        with pytest.raises(Problem, match="only a member"):
            await bob.resume()
        for _ in range(4):  # Ann's history overtakes Bob's
            await ann.pay(bob, 1)
        await bob.stop()
        assert "fail" in {finding.level for finding in check_databases(bob.home)}
        await bob.start()
        assert bob.code == "ledger-split"
        assert bob.get_free(bob) == 105_000

        loss = await bob.rejoin()
        assert [(each.position, each.amount) for each in loss.payments] == [(lost, 5_000)]
        assert loss.credits == 5_000
        await group.level()
        await bob.pay(ann, 1)
        await until(lambda: not ann.alarms and not bob.alarms, "no alarm")
        await publish(ann, b"not frozen", bob)
        await bob.place.flush()
        balances = await bob.node.ledger.read_balances(bob.place.id, account=bob.key.public)
        assert balances[bob.key.public, "free"] == bob.get_free(bob) < 100_005
        await ann.stop()
        await ann.start()
        assert read(ann, ann) == b"not frozen"


@pytest.mark.full
async def test_an_old_copy_of_the_founder_stops_although_its_log_keeps_growing(
    tmp_path, monkeypatch
):
    monkeypatch.setattr("node.ledger.recovery.splits.STUCK_SECONDS", float("inf"))
    async with open_group(tmp_path) as group:
        ann, bob = group.founder, await group.add("bob")
        await group.stop()
        copy = shutil.copytree(ann.home.path, tmp_path / "copy")
        await ann.start()
        await bob.start()
        for _ in range(10):
            await ann.pay(bob, 5)
        await group.level()
        await group.stop()
        shutil.rmtree(ann.home.path)
        copy.rename(ann.home.path)
        await ann.start()
        await ann.pay(bob, 7)
        await bob.start()
        await until(lambda: ann.code == "ledger-split", "the founder stops")


@pytest.mark.full
@pytest.mark.parametrize("decision", ["founder rejoins", "partner rejoins", "founder resumes"])
async def test_an_old_copy_of_the_founders_home_stops_both_until_an_owner_decides(
    tmp_path, decision
):
    async with open_group(tmp_path) as group:
        ann, bob, cy = group.founder, await group.add("bob"), await group.add("cy")
        await group.level()
        # A copy without the founder's card would sign a second one, and so fork its peer log, too.
        await until(lambda: bob.node.logs.directory.get_card(ann.key.public), "Ann's card")
        await group.stop()
        copy = shutil.copytree(ann.home.path, tmp_path / "copy")
        await ann.start()
        await bob.start()
        await ann.pay(bob, 5_000)
        await group.level()
        await group.stop()
        shutil.rmtree(ann.home.path)
        copy.rename(ann.home.path)
        await ann.start()
        await cy.start()
        for _ in range(3):
            await ann.pay(cy, 10)
        await group.level()
        await bob.start()
        await until(lambda: ann.code == bob.code == "ledger-split", "both stop")
        await until(lambda: cy.code == "members-paused", "Cy is told")
        assert bob.get_free(cy) == 100_000

        if decision == "founder rejoins":
            assert [each.amount for each in (await ann.rejoin()).payments] == [10, 10, 10]
            await until(lambda: cy.code == "ledger-split", "Cy holds the history that is given up")
            await until(lambda: not ann.code and not bob.code, "Ann and Bob go on")
            await cy.rejoin()
        elif decision == "partner rejoins":
            await bob.rejoin()
        else:
            await ann.resume()
            await cy.pay(ann, 1)
            assert bob.code == "ledger-split"
            await bob.rejoin()
        await until(lambda: not any(x.alarms or x.code for x in group.list_running()), "calm")
        await group.level()
        await ann.pay(bob, 1)
        await group.level()
        assert cy.get_free(bob) == (105_001 if decision == "founder rejoins" else 100_001)


async def test_equal_heads_end_a_split_although_an_empty_batch_differs(tmp_path, monkeypatch):
    """Two empty batches with different times can give one entry. A partner that has rejoined from
    the next position on keeps its own."""
    async with open_group(tmp_path) as group:
        ann, bob = group.founder, await group.add("bob")
        position = await ann.pay(bob, 1)
        await ann.pay(bob, 1)
        await group.level()
        await ann.stop()
        split = Split(
            committee=bob.place.id.hex(),
            peer=name(bob),
            position=position,
            signed_ms=0,
            is_first=True,
            stops=True,
        )
        write_record(ann.home.path, RecoveryRecord(splits=(split,)))
        digest = splits.compute_digest
        monkeypatch.setattr(splits, "compute_digest", lambda x: digest(x) * (x.seq != position))
        await ann.start()
        assert ann.code == "ledger-split"
        await until(lambda: not ann.code, "the split ends")
        await ann.pay(bob, 1)


async def test_a_payment_waits_for_a_node_that_is_about_to_go_on_after_a_split(tmp_path):
    async with open_group(tmp_path) as group:
        ann, bob = group.founder, await group.add("bob")
        ann.place.seat.pause()
        assert ann.code == "catching-up"
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ann.pay, bob, 1)
            await trio.lowlevel.checkpoint()
            await ann.node.services[Splits]._apply()
        assert ann.get_free(bob) == 100_001


@pytest.mark.parametrize("payments", [0, 5])
async def test_a_light_partner_is_waited_for_and_told_of_a_split(tmp_path, payments):
    """With five payments the founder's new history overtakes what the light node has seen."""
    async with open_group(tmp_path) as group:
        ann, bob = group.founder, await group.add("bob", is_light=True)
        backup = await ann.back_up()
        lost = await ann.pay(bob, 5_000)
        await until(lambda: bob.position == lost, "Bob's brief")
        await ann.lose_disk(backup)
        await ann.start()
        awaited = [AwaitedPartner(name(bob), "light", lost)]
        await until(lambda: list(ann.recovery.awaited) == awaited, "Bob's claim")
        await bob.stop()
        await ann.resume()
        for _ in range(payments):
            await ann.pay(bob, 1)
        await bob.start()
        await until(lambda: bob.code == "ledger-split", "Bob's alarm")
        assert "ledger.sqlite3" in bob.alarms
        await bob.stop()
        for path in bob.home.path.glob("ledger.sqlite3*"):
            path.unlink()
        await bob.start()
        await until(lambda: not bob.code, "Bob trades again")
        assert bob.get_free(bob) == 100_000 + payments
        await bob.pay(ann, 1)


# --- backups of any age, partners in any order ----------------------------------------------------


async def live(group, random):
    """Payments, newcomers, absences and backups. Returns the backups, and by partner the amounts
    of the confirmed payments that it holds. Each amount is paid once."""
    ann, backups, held, paid = group.founder, [None], {}, set()
    for number in range(1, 15):
        event = random.choice(["pay", "pay", "pay", "join", "switch", "switch", "backup"])
        if not group.partners or (event == "join" and len(group.partners) < 3):
            await group.add(f"partner-{len(group.partners)}")
        elif event == "switch":
            partner = random.choice(group.partners)
            await (partner.stop() if partner.node else partner.start())
        elif event == "backup":
            backups.append(await ann.back_up())
        else:
            await random.choice(group.list_running()).pay(random.choice(group.partners), number)
            paid.add(number)
        await group.level()
        held |= {each: set(paid) for each in group.partners if each.node}
    return backups, held


async def list_amounts(owner):
    await owner.place.flush()
    rows = await owner.node.ledger.read_facts(owner.place.id, count_max=500, kind="paid")
    return {decode_fact(row.data).amount for row in rows}


async def settle(group, partner):
    """Wait until the partner has the founder's history, or both report a split."""
    ann = group.founder

    def is_split():
        return partner.code == "ledger-split" and name(partner) in ann.alarms

    def is_level():
        return partner.place.chain.get_head() == ann.place.chain.get_head()

    try:
        await until(lambda: is_level() or is_split(), "one history, or a reported split")
    finally:
        print([(x, x.position, x.code, x.recovery) for x in (ann, partner)])
    return is_split()


async def check_restore(folder, seed):
    random = Random(seed)
    async with open_group(folder) as group:
        backups, held = await live(group, random)
        ann, has_resumed, given_up = group.founder, False, set()
        await group.stop()
        await ann.lose_disk(random.choice(backups))
        await ann.start()
        for number, partner in enumerate(random.sample(group.partners, len(group.partners))):
            if ann.recovery.waiting and random.random() < 0.25:
                await ann.resume()
                has_resumed = True
            if number and not ann.recovery.awaited:
                await until(lambda: not ann.recovery.waiting, "the wait ends")
            if not ann.recovery.waiting:  # the founder uses every chance to begin a second history
                await ann.pay(ann, 1_000 + number)
            await partner.start()
            if await settle(group, partner):
                missing = held[partner] - await list_amounts(ann)
                # Without the owner's command, only a partner of which nobody knew can be left out.
                # Then the founder stops, too, and loses nothing until an owner decides.
                assert has_resumed or (
                    ann.code == "ledger-split" and not ann.place.is_account(partner.key.public)
                )
                listed = {each.amount for each in (await partner.rejoin()).payments}
                assert missing <= listed
                given_up |= missing
                await until(lambda: ann.code != "ledger-split", "the split ends")
                if not ann.place.is_account(partner.key.public):
                    await ann.pay(partner, 2_000)
                await group.level(partner)
            await until(lambda p=partner: name(p) not in list_awaited(ann), "its log is compared")
        await until(lambda: not ann.recovery.waiting, "the wait ends")
        await ann.pay(ann, 3_000)
        await group.level()
        assert set().union(*held.values()) - given_up <= await list_amounts(ann)


@pytest.mark.full
@pytest.mark.parametrize("seed", range(3))
async def test_no_payment_is_lost_unasked_and_no_split_is_silent(tmp_path, seed):
    await check_restore(tmp_path, seed)


@pytest.mark.full
@pytest.mark.parametrize("seed", range(3, 40))
async def test_the_same_with_more_seeds(tmp_path, seed):
    await check_restore(tmp_path, seed)
