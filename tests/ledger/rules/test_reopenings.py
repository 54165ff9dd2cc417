"""The way back over a border that grew stale: a quorum's word, and each transfer arrives once."""

import pytest

from crdt.facts import BorderRenewed
from protocols.ledger.operations.borders import ReopenBorder
from protocols.ledger.operations.operation import (
    AccuseCommittee,
    Export,
    JoinCommittee,
    LeaveCommittee,
)
from tests.ledger.rules.test_borders import send, take
from tests.ledger.rules.village import ALICE, MEMBERS, SPARE, VillagePlace, form, make_main

DAY_MS = 24 * 3_600_000


@pytest.fixture(name="main")
def _main() -> VillagePlace:
    return make_main(semantics=2)


@pytest.fixture(name="work")
def _work(main: VillagePlace) -> VillagePlace:
    work = form(main)
    assert work.state.committee.semantics == 2
    return work


def pass_days(days: int, *places: VillagePlace) -> None:
    for place in places:
        place.run(wait_ms=days * DAY_MS)


def vouch(source: VillagePlace, **changes: object) -> ReopenBorder:
    """What a member says that follows the log of `source`."""
    now = source.state.committee
    told = {"epoch": now.epoch, "start": now.start, "members": now.members} | changes
    return ReopenBorder(source.id, **told)


def reopen(
    place: VillagePlace, source: VillagePlace, members: tuple[bytes, ...] = MEMBERS[:3]
) -> None:
    facts = place.run(*((member, vouch(source)) for member in members))
    assert isinstance(facts[-1], BorderRenewed), facts


def test_nothing_leaves_over_a_stale_border(main: VillagePlace, work: VillagePlace) -> None:
    pass_days(15, main)
    assert take(main, Export(work.id, ALICE, 5)) == "stale_border"
    reopen(main, work)
    assert take(main, Export(work.id, ALICE, 5)) == "exported"


def test_by_the_first_version_it_leaves_as_before() -> None:
    main = make_main()
    work = form(main)
    pass_days(15, main)
    assert take(main, Export(work.id, ALICE, 5)) == "exported"


def test_what_was_sent_before_arrives_once(main: VillagePlace, work: VillagePlace) -> None:
    for amount in (5, 7):
        send(main, work, amount)
    pass_days(15, main, work)
    late = main.make_import(work.id)
    assert take(work, late) == "stale_border"
    reopen(work, main)
    before = work.state.stake.get(ALICE, "free")
    assert take(work, late) == "imported"
    assert take(work, late) == "already_imported"
    assert work.state.stake.get(ALICE, "free") == before + 12


def test_members_that_changed_meanwhile_are_known_afterwards(
    main: VillagePlace, work: VillagePlace
) -> None:
    send(main, work, 5)
    main.run((SPARE, JoinCommittee(20_000)))
    main.run((MEMBERS[0], LeaveCommittee()))
    pass_days(15, main, work)
    main.run()
    reopen(work, main)
    assert work.state.get_border(main.id).epochs[-1].members == main.state.committee.members
    last = len(main.entries) - 1
    assert take(work, main.make_import(work.id, certified=last)) == "imported"


def test_fewer_than_a_quorum_change_nothing(main: VillagePlace, work: VillagePlace) -> None:
    pass_days(15, main)
    border = main.state.get_border(work.id)
    true, false = vouch(work), vouch(work, members=tuple(sorted((*MEMBERS[:3], SPARE))))
    for member, word, told in (
        (MEMBERS[0], false, "charged"),
        (MEMBERS[0], false, "already_consented"),
        (MEMBERS[1], true, "charged"),
        (MEMBERS[2], true, "charged"),
        (ALICE, true, "not_a_member"),
    ):
        fact = main.run((member, word))[0]
        assert told == getattr(fact, "reason", fact.__struct_config__.tag)
        assert main.state.get_border(work.id) == border
    assert isinstance(main.run((MEMBERS[0], true))[0], BorderRenewed)


def test_old_words_count_no_more(main: VillagePlace, work: VillagePlace) -> None:
    pass_days(15, main)
    main.run(*((member, vouch(work)) for member in MEMBERS[:2]))
    pass_days(15, main)
    facts = main.run((MEMBERS[2], vouch(work)))
    assert not any(isinstance(fact, BorderRenewed) for fact in facts)
    reopen(main, work, MEMBERS[:2])


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"members": MEMBERS[::-1]}, "invalid_proof"),
        ({"members": MEMBERS[:3]}, "too_few_members"),
    ],
)
def test_what_is_no_committee_is_refused(
    main: VillagePlace, work: VillagePlace, changes, reason
) -> None:
    pass_days(15, main)
    assert take(main, vouch(work, **changes)) == reason


def test_only_a_stale_border_is_opened(main: VillagePlace, work: VillagePlace) -> None:
    assert take(main, vouch(work)) == "nothing_new"
    send(work, main, 5)
    position = len(work.entries) - 1
    header = work.entries[position].header
    other = type(header)(header.author, position, header.previous, header.time_ms + 1, header.root)
    fork = AccuseCommittee(work.id, work.certify(header), work.certify(other))
    assert take(main, fork) == "border_frozen"
    pass_days(15, main)
    assert take(main, vouch(work)) == "frozen"
    assert take(main, Export(work.id, ALICE, 5)) == "frozen"
