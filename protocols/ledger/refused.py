"""The error by which the rules refuse an operation."""

from identity.errors import EconodeError


class OperationRefused(EconodeError):
    """An operation, or one item of it, that may not take effect; `reason` is one word."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason
