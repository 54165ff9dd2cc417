"""Defines the HTTP requests and responses by which local programs offer, through this node, to run
tasks for the network."""

from typing import Annotated, Literal

import msgspec

from crdt.facts.tasks import Verification
from identity.schema import U63_MAX
from node.schemas.answer import Answer
from node.schemas.task_options import Tolerance

JOBS_MAX = 256
_NAME = r"^[a-z0-9](?:[a-z0-9._-]{0,62}[a-z0-9])?$"
_Digest = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$", max_length=64)]
_Size = Annotated[int, msgspec.Meta(ge=1, le=64 << 20)]


class OfferLimits(Answer, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The limits that the node enforces on the tasks that it passes to a local program. A limit
    that is None is taken from config.toml."""

    wall_s: Annotated[float, msgspec.Meta(gt=0, le=30 * 86_400)] | None = None
    input_bytes_max: _Size | None = None
    output_bytes_max: _Size | None = None


class OfferSample(Answer, frozen=True, forbid_unknown_fields=True):
    """The SHA-256 hashes, in hex, of a test input and of a program's result for it. They reveal
    whether nodes that offer the same kind of task compute the same results.

    For an `exact` offer, the node publishes them and compares them with those of other offers.
    """

    input: _Digest
    output: _Digest


class OfferRequest(Answer, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A request to offer a kind of task (a capability) to the network, to be run by a local
    program. The offer expires `lease_ms` after the last such request.

    The node sends each input as a POST to / on `port` of 127.0.0.1, with HTTP basic authentication
    (user `node`, password `secret`), and takes the body of the answer as the result. `judges`: the
    program also scores results, at /judge; `judged` needs that. `verification` None: `exact` if
    other agents already offer the capability as exact, else `accepted`. `answers`: for `votes`, as
    in config.toml. `price`: credits for each task; None: the price from [agent] in config.toml.
    `strategy`: a shipped strategy, or `program`: the program prices each job, at /price. `price` is
    then the cost.
    `per_second`: credits for a second of run time, where a task states that.
    `jobs`: the number of concurrent requests. The node cancels a run by closing its connection.
    `buyers`: the PeerIds of the only accounts whose tasks are run or checked; None: all.
    `tolerance`: as in config.toml; the capability is then `judged`, and needs no judge.
    `files` is for `econode serve`: the program is a command with files, and is sent their paths.
    """

    name: Annotated[str, msgspec.Meta(pattern=_NAME)]
    port: Annotated[int, msgspec.Meta(ge=1, le=65_535)]
    secret: Annotated[str, msgspec.Meta(pattern="^[A-Za-z0-9_-]{16,128}$")]
    version: Annotated[str, msgspec.Meta(pattern=_NAME)] = "1"
    specification: Annotated[str, msgspec.Meta(max_length=16_384)] = ""
    verification: Verification | None = None
    answers: Annotated[str, msgspec.Meta(max_length=4_096)] = ""
    judges: bool = False
    price: Annotated[int, msgspec.Meta(ge=0, le=U63_MAX)] | None = None
    per_second: Annotated[float, msgspec.Meta(ge=0, le=1_000_000)] | None = None
    jobs: Annotated[int, msgspec.Meta(ge=1, le=JOBS_MAX)] = 1
    limits: OfferLimits | None = None
    sample: OfferSample | None = None
    buyers: Annotated[tuple[str, ...], msgspec.Meta(min_length=1, max_length=64)] | None = None
    tolerance: Tolerance | None = None
    files: bool = False
    strategy: Literal["cost_plus", "truthful", "underbid", "program"] | None = None


class Offer(Answer, frozen=True):
    """The state of a local program's offer to run a kind of task (a capability) for the network.

    `price` is per task, plus `price_per_kib` and `price_per_mib` for its input. `committees` have
    recorded the offer. `under_way` tasks may still need the program after the offer is withdrawn.
    `obstacle`: why it gets no work now. `limits`: the effective limits. `on_trial`: the node is
    testing it on recent verified tasks, and offers it only if the results match. `warning`: its
    sample's result differs from those of other offers, or its price function has failed.
    `strategy`: how it bids; with `program` or MODULE:NAME, `price` is only the cost.
    """

    name: str
    version: str
    id: str
    verification: Verification
    specification: str
    price: int
    price_per_kib: int
    jobs: int
    lease_ms: int
    committees: tuple[str, ...]
    under_way: int
    withdrawn: bool
    obstacle: str = ""
    price_per_mib: int = 0
    per_second: float = 0
    limits: OfferLimits = OfferLimits()
    on_trial: bool = False
    warning: str = ""
    tolerance: float | None = None
    strategy: str = "cost_plus"


class Offers(Answer, frozen=True):
    """The kinds of task (capabilities) that local programs currently offer through this node."""

    offers: tuple[Offer, ...]
    next: str | None = None


class ReofferRequest(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to offer a kind of task again after a wrong result (a "strike") ended the offer.

    `risk_bond` must be true: the next outvoted result costs the account its bond and its seat on
    the committee.
    """

    risk_bond: bool = False


class Reoffered(Answer, frozen=True):
    """Confirms that a kind of task is on offer again after a wrong result (a "strike"), and warns
    of the penalty for another one.

    `committees` are those in which it is offered again.
    """

    name: str
    committees: tuple[str, ...]
    warning: str
