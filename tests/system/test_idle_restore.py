"""A member that was put back from a backup votes again although nobody orders anything."""

import pytest

from tests.system.network import Network, wait_until
from tests.system.test_backup import four as four  # the fixture
from tests.system.test_backup import restore_elsewhere
from tests.system.test_forgotten_votes import (
    check_nobody_slashed,
    get_newest,
    leave_checkpoint,
    pay,
)


@pytest.mark.full
@pytest.mark.timeout(400)
def test_a_restored_member_of_an_idle_committee_votes_again(four: Network, tmp_path) -> None:
    member = four.nodes[3]
    pay(four, 5)
    done = member.econode("ledger", "backup", tmp_path / "b.backup", "--json")
    assert done.code == 0, done.err
    pay(four, 5)
    four.wait_equal()
    member.kill()
    four.nodes[3] = node = restore_elsewhere(member, tmp_path / "b.backup", tmp_path)
    node.start()
    four.wait_linked()
    assert "observing" in node.client.status().roles
    wait_until(lambda: "observing" not in node.client.status().roles, "an idle network", 300)
    newest = get_newest(node)
    pay(four, 3)
    leave_checkpoint(four)
    wait_until(lambda: get_newest(node) > newest, "its votes")
    check_nobody_slashed(four)
