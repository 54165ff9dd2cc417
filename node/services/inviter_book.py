"""The role of the service that knows who has invited whom. `ServiceSet.list_of` finds it."""

from abc import ABC, abstractmethod


class InviterBook(ABC):
    """Knows who has invited each account, in the order in which the accounts have appeared."""

    @abstractmethod
    def count_accounts(self) -> int: ...

    @abstractmethod
    def find_guest(self, account: bytes) -> bytes:
        """The account that stands for an account's owner, as far as invitations tell."""

    @abstractmethod
    def is_new_key(self, account: bytes, payer: bytes, known: int) -> bool:
        """Whether an account came after the first `known` ones, and goes back to `payer`."""
