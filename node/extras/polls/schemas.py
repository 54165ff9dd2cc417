"""Requests and responses of the routes for polls."""

from typing import Annotated, Literal

import msgspec

from crdt.facts.polls import VOTERS_MAX, Options, Share
from identity.schema import Name
from node.schemas.answer import Answer
from protocols.ledger.operations.polls import PollMs


class PollOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to open a poll. `voters` are PeerIds, who weigh one each; without them, all bonded
    accounts weigh their bonds. An option wins if it leads with `threshold_ppm` of the weight that
    voted, and `turnout_ppm` of all weight voted."""

    question: Annotated[str, msgspec.Meta(min_length=1, max_length=512)]
    options: Options = ("yes", "no")
    voters: (
        Annotated[tuple[Name, ...], msgspec.Meta(min_length=1, max_length=VOTERS_MAX)] | None
    ) = None
    threshold_ppm: Share = 500_000
    turnout_ppm: Share = 0
    duration_ms: PollMs = 86_400_000


class BallotOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """This node's choice in a poll. With `now` it waits for no representative."""

    option: Name
    now: bool = False


class DelegateOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """The PeerId whose ballots count for this node in polls where it casts none, or None."""

    delegate: Name | None


class OwnBallot(Answer, frozen=True):
    """This node's ballot in a poll. Until it is `counted` it waits for a representative. `position`
    is where the log counted it, if this node holds that part."""

    option: str
    counted: bool
    position: int | None = None


class Poll(Answer, frozen=True):
    """A poll, with the weight for each option in `tally`: so far, or at its end.

    `weight` is that of all `voters`; of these, `ballots` have voted, and `delegated` follow their
    delegates. `roll` is the SHA-256 of their keys in ascending order. Only an open poll has times
    and `own_weight`, and only an ended one a `winner`. `withdrawn`: its opener ended it before the
    first ballot.
    """

    id: str
    opener: str
    question: str
    options: tuple[str, ...]
    by: Literal["name", "bond"]
    threshold_ppm: int
    turnout_ppm: int
    state: Literal["naming", "open", "ended"]
    roll: str
    voters: int
    weight: int
    ballots: int
    delegated: int
    tally: tuple[int, ...]
    winner: str | None
    opened_ms: int | None = None
    ends_ms: int | None = None
    own_weight: int | None = None
    ballot: OwnBallot | None = None
    withdrawn: bool = False


class Polls(Answer, frozen=True):
    """The open polls, those that this node may vote in first, and the last ended ones. `delegate`
    is this node's."""

    polls: tuple[Poll, ...]
    delegate: str | None
