"""API schemas for the capabilities (kinds of task) that sellers offer."""

from node.schemas.answer import Answer


class OfferedBy(Answer, frozen=True):
    """One kind of task (a capability) and the agents that currently offer to run it."""

    id: str
    name: str
    version: str
    agents: tuple[str, ...]
    specification: str = ""
    """The sellers' description of the capability; empty until one of them has published it."""
    resources: str = ""
    """In words: the most memory, cores and GPUs that any of the agents states, and their labels."""


class Capabilities(Answer, frozen=True):
    """The kinds of task (capabilities) that agents currently offer to run."""

    capabilities: tuple[OfferedBy, ...]
    next: str | None = None
