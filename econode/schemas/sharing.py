"""The responses about sharing and trust. Quick to import, since `econode exec` needs them."""

from econode.schemas.base import Answer


class SharingState(Answer, frozen=True):
    """Whether this machine works for others now.

    `functions`: its owner shares it for Python functions. `absence` says why nothing is sold now,
    and is empty otherwise. The other fields are the settings of `econode share`.
    """

    functions: bool
    absence: str
    priority: str
    cores: int
    memory_bytes: int
    hours: str
    on_battery: bool
    paused: bool = False
