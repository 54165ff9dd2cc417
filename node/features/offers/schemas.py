"""Requests and answers of the local API about capabilities that other programs of the owner lend
their node."""

from typing import Annotated

import msgspec

from crdt.facts.tasks import Verification
from identity.schema import U63_MAX
from node.schemas.answer import Answer

JOBS_MAX = 256
_NAME = r"^[a-z0-9](?:[a-z0-9._-]{0,62}[a-z0-9])?$"
_Digest = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$", max_length=64)]
_Size = Annotated[int, msgspec.Meta(ge=1, le=64 << 20)]


class OfferLimits(Answer, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The limits that the node enforces for a lent capability; None: as in config.toml."""

    wall_s: Annotated[float, msgspec.Meta(gt=0, le=30 * 86_400)] | None = None
    input_bytes_max: _Size | None = None
    output_bytes_max: _Size | None = None


class OfferSample(Answer, frozen=True, forbid_unknown_fields=True):
    """SHA-256, in hex, of the input that a program was tried with and of its result. The node
    publishes them for an `exact` offer, and compares them with those of other offers."""

    input: _Digest
    output: _Digest


class OfferRequest(Answer, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Offers what a program on this machine does, until `lease_ms` after the last such request.

    The node sends each input as a POST to / on `port` of 127.0.0.1, with HTTP basic authentication
    (user `node`, password `secret`), and takes the body of the answer as the result. `judges`: the
    program also scores results, at /judge; `judged` needs that. `verification` None: `exact` if
    other agents offer the same so already, else `accepted`. `answers`: for `votes`, as in
    config.toml. `price`: credits for each task; None: what [agent] in config.toml says. `jobs`:
    inputs that it gets at once. The node closes the connection of a run that it needs no longer.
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
    jobs: Annotated[int, msgspec.Meta(ge=1, le=JOBS_MAX)] = 1
    limits: OfferLimits | None = None
    sample: OfferSample | None = None


class Offer(Answer, frozen=True):
    """A capability that a program lends. `price` is for each task, `price_per_kib` and
    `price_per_mib` come on top for its input. `committees` have ordered the offer; `under_way`
    tasks may still need the program when it was withdrawn. `obstacle`: why it gets no work now.
    `limits` are those in force. `on_trial`: the node is repeating recent checked tasks with it,
    and offers it only if the results are equal. `warning`: its sample's result differs from those
    of other offers."""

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
    limits: OfferLimits = OfferLimits()
    on_trial: bool = False
    warning: str = ""


class Offers(Answer, frozen=True):
    """What programs lend this node now."""

    offers: tuple[Offer, ...]
    next: str | None = None


class ReofferRequest(Answer, frozen=True, forbid_unknown_fields=True):
    """`risk_bond` must be true: the next outvoted result costs the bond and the seat."""

    risk_bond: bool = False


class Reoffered(Answer, frozen=True):
    """A capability that `committees` offer again after a strike, and what that risks."""

    name: str
    committees: tuple[str, ...]
    warning: str
