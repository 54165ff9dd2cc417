"""Files of a node that keep nothing."""

from node.extras.hooks.records import Target
from node.grants.records import Grant, Hold
from node.grants.store import Changes


class FakeGrantStore:
    """Keeps nothing: tests/node/test_grants.py has the file."""

    def read(self) -> tuple[list[Grant], list[Hold]]:
        return [], []

    def write(self, changes: Changes) -> None:
        pass


class FakeHookStore:
    """Keeps nothing: tests/extras/hooks/test_sending.py has the file."""

    def read(self) -> list[Target]:
        return []

    def add(self, target: Target) -> None:
        pass

    def remove(self, name: str) -> None:
        pass
