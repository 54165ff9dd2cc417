"""Responses about commands."""

from node.schemas.answer import Answer


class CommandBid(Answer, frozen=True):
    """A seller's quote for commands. `rate` is in credits for a second on one core, and `rank` is
    lower for a better seller. If it takes no command now, `obstacle` says why. `machine` is its
    processor architecture."""

    peer: str
    name: str | None
    obstacle: str
    cores: int = 0
    free_cores: int = 0
    memory_bytes: int = 0
    rate: float = 0.0
    rank: float = 0.0
    machine: str = ""


class CommandBids(Answer, frozen=True):
    """The quotes of the sellers that share their machines."""

    bids: tuple[CommandBid, ...]


class CommandLog(Answer, frozen=True):
    """The end of a command's output, as plain text. `phase` says what the command waits for."""

    text: str
    phase: str
