"""All that one node does with actors: the groups that it hosts, and its own calls.

Actors are replicated in groups. The node's driver sets the times in `setting`, passes in whatever
has arrived, and then calls `take_step` for the actions to perform.
"""

from collections.abc import Iterable

from protocols.extras.actors.calls import PendingActorCalls
from protocols.extras.actors.deployment import Deployment
from protocols.extras.actors.group import HostedGroup
from protocols.extras.actors.messages import ActorAnswer, ActorCall, AnyPart
from protocols.extras.actors.records import ActorRun, Effect
from protocols.extras.actors.step import ActorSetting, ActorStep, PaxosState

TIMER_MS = 100
"""How often `on_timer` is to be called while there are groups or calls."""
BALANCE_MS = 5_000


class ActorHost:
    """One node's groups and calls. Methods raise InvalidSchema if a stored record is damaged."""

    def __init__(self, setting: ActorSetting) -> None:
        self.setting = setting
        self.calls = PendingActorCalls(setting)
        self.groups: dict[bytes, HostedGroup] = {}
        self._standings = setting.store.list_standings()
        self._balance_ms = setting.now_ms + BALANCE_MS

    def follow(self, deployments: Iterable[Deployment]) -> None:
        """Host exactly those `deployments` that name this node. A stored copy is deleted only once
        its owner's deployment shows that it is no longer needed.
        """
        setting = self.setting
        wanted = dict[bytes, Deployment]()
        for each in deployments:
            if each.is_active and setting.me in each.all_hosts:
                wanted |= {each.name_group(number): each for number in range(each.groups)}
        for id_ in [id_ for id_ in self.groups if id_ not in wanted]:
            self.groups.pop(id_).resign()
        for id_, standing in list(self._standings.items()):
            if id_ not in wanted and self._is_over(standing):
                setting.store.delete(id_)
                del self._standings[id_]
        for id_, each in wanted.items():
            if id_ in self.groups:
                self.groups[id_].follow(each)
            else:
                blank = PaxosState(each.owner, each.name, each.generation)
                standing = self._standings.setdefault(id_, blank)
                self.groups[id_] = HostedGroup(setting, self.calls, id_, each, standing)

    def _is_over(self, standing: PaxosState) -> bool:
        found = self.setting.find(standing.owner, standing.name)
        if found is None or found.generation != standing.generation:
            return found is not None and found.generation > standing.generation
        is_newer = found.hosts_version >= standing.head.hosts_version
        return is_newer and self.setting.me not in found.all_hosts

    def handle(self, peer: bytes, part: AnyPart) -> None:
        if isinstance(part, ActorAnswer):
            self.calls.on_answer(peer, part)
        elif part.group in self.groups:
            self.groups[part.group].handle(peer, part)
        elif isinstance(part, ActorCall):
            answer = ActorAnswer(part.group, part.id, part.number, "elsewhere", b"", None, 0)
            self.setting.step.sends.append((peer, answer))

    def on_effect(self, run: ActorRun, effect: Effect) -> None:
        group = self.groups.get(run.group)
        if group is not None and group.mailroom is not None:
            group.mailroom.on_effect(run, effect)

    def on_fence(self, groups: Iterable[HostedGroup], fence: int) -> None:
        """Pass on a fencing token that the ledger issued after these groups asked for one."""
        for group in groups:
            if self.groups.get(group.id) is group:
                group.on_fence(fence)

    def on_timer(self) -> None:
        setting = self.setting
        self.calls.on_timer()
        for group in self.groups.values():
            group.on_timer()
        setting.load = sum(group.load for group in self.groups.values())
        if setting.now_ms >= self._balance_ms:
            self._balance_ms = setting.now_ms + BALANCE_MS + setting.draw(BALANCE_MS)
            self._balance()

    def _balance(self) -> None:
        """Hand one group to another host, if that host's load would then not exceed this node's."""
        for group in self.groups.values():
            loads = group.list_heirs().values()
            is_free = group.load and loads and not group.is_pinned
            if is_free and min(loads) + 2 * group.load <= self.setting.load:
                group.leave()
                return

    def take_step(self) -> ActorStep:
        """The actions to perform now. Messages to this node itself are already handled."""
        setting = self.setting
        others = []
        while True:
            for group in self.groups.values():
                group.go_on()
            sends = setting.step.sends
            setting.step.sends = []
            if not sends:
                break
            for peer, part in sends:
                if peer == setting.me:
                    self.handle(peer, part)
                else:
                    others.append((peer, part))
        step = setting.step
        setting.step = ActorStep()
        step.sends = others
        return step
