"""The ledger file while a node runs: written by one task, read by all."""

from identity.legacy import find_former

TYPE_CHECKING = False
if not TYPE_CHECKING:
    __getattr__ = find_former(__name__)
