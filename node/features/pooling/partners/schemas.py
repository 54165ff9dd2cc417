"""The API's responses about the pool's machines, and the work sold to and bought from each."""

from typing import Literal

from node.schemas.answer import Answer


class Use(Answer, frozen=True):
    """The paid work of one day between this node and one peer.

    `day` is a date of this node's local time. `role` is this node's. `requests` counts tasks,
    checks and calls; a pack is one. `seconds` is the run time of those that are paid by time.
    """

    day: str
    peer_id: str
    role: Literal["seller", "buyer"]
    requests: int
    seconds: float
    credits: float
    name: str | None = None
    """The owner's nickname for the machine, or else `~` and the name that it claims."""


class Usage(Answer, frozen=True):
    """A page of the record, the latest day first. `next` is the cursor of the next page."""

    uses: tuple[Use, ...]
    next: str | None = None


class PoolMachine(Answer, frozen=True):
    """A machine of the pool. The fields that a partner has in the node's status mean the same here.

    `relation` is "own" for the owner's other machines. `cores`, `memory_bytes` and `gpus` are what
    it states that work may use; 0 if it states nothing. `busy_cores` run the pool's work, and do
    not include its owner's programs. They and `free_cores` are None if it is not connected or has
    not said. `obstacle` is its reason for taking no work now, if it has given one.

    `processor` is a sharing machine's architecture, such as `x86_64`. `runs_commands` says whether
    it takes `econode exec`, and is None if it has not said. If not, `commands_obstacle` says why.
    """

    peer_id: str
    name: str | None
    relation: Literal["this", "own", "partner"]
    online: bool
    offers: tuple[str, ...]
    models: tuple[str, ...]
    cores: int
    memory_bytes: int
    gpus: int
    busy_cores: int | None = None
    free_cores: int | None = None
    obstacle: str = ""
    blocked: bool = False
    link: Literal["direct", "relayed"] | None = None
    processor: str = ""
    runs_commands: bool | None = None
    commands_obstacle: str = ""


class Pool(Answer, frozen=True):
    """A list of machines: this one, then those online, sellers before buyers. The list may be cut
    short; `count` is the total."""

    machines: tuple[PoolMachine, ...]
    count: int
