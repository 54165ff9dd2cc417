"""Files of a node that keep nothing."""

from node.extras.hooks.records import HookTarget
from node.grants.records import CreditHold, Grant
from node.grants.store import GrantChanges


class FakeGrantStore:
    """Keeps nothing: tests/node/test_grants.py has the file."""

    def read(self) -> tuple[list[Grant], list[CreditHold]]:
        return [], []

    def write(self, changes: GrantChanges) -> None:
        pass


class FakeHookStore:
    """Keeps nothing: tests/extras/hooks/test_sending.py has the file."""

    def read(self) -> list[HookTarget]:
        return []

    def add(self, target: HookTarget) -> None:
        pass

    def remove(self, name: str) -> None:
        pass
