"""Seeds of `econode sim actors`, a seed that finds each defect, and how groups spread."""

from collections import Counter

import pytest
from msgspec.structs import replace

from devnet.sim.actors.defects import DEFECTS
from devnet.sim.actors.trial import find_defect, run_seed
from devnet.sim.actors.world import FAULTS, ActorWorld

FOUND_BY = {
    "no_fence": 84,
    "answers_before_copied": 2,
    "stored_before_synced": 0,
    "serves_own_copy": 0,
    "oldest_entry": 10,
    "lost_disk_votes": 130,
    "half_is_majority": 2,
    "applies_any_entry": 37,
    "first_page_is_all": 5,
    "no_receipt": 0,
    "reads_alone": 15,
    "sends_before_decided": 54,
    "joins_by_old_list": 208,
    "mail_wakes_nobody": 0,
}
"""From `econode sim actors --defects`."""
KEPT = (14_667,)
"""A change of hosts that no disk knows as decided still needs the former ones."""


def test_nothing_is_lost_or_doubled():
    verdicts = [run_seed(seed) for seed in {*range(20), *KEPT, *FOUND_BY.values()}]
    assert [each[:2] for each in verdicts if each.violation] == []
    assert {name for each in verdicts for name in each.counts} >= set(FAULTS)


@pytest.mark.parametrize("defect", DEFECTS, ids=lambda defect: defect.name)
def test_a_defect_is_found(defect):
    assert find_defect([FOUND_BY[defect.name]], defect)


def test_a_host_that_comes_back_gets_its_share_of_the_groups():
    world = ActorWorld(0)
    world._loss = world._late = 0
    hosts = list(world.machines.values())[1:4]
    world.deployment = replace(world.deployment, groups=6, hosts=tuple(x.key for x in hosts))

    def count_held(ms):
        world._wait(ms)
        groups = [(x.key, group) for x in hosts if x.host for group in x.host.groups.values()]
        return list(Counter(key for key, group in groups if group.mailroom).values())

    for host in hosts:
        host.start()
    assert sum(count_held(5_000)) == 6
    hosts[0].crash()
    assert count_held(40_000) == [3, 3]
    hosts[0].start()
    assert count_held(60_000) == [2, 2, 2]
    fence = world.fence
    count_held(30_000)
    assert world.fence == fence
