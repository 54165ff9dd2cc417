"""The forecast in a plan of tasks, and this node's records of sellers."""

from node.schemas.answer import Answer


class JobForecast(Answer, frozen=True):
    """What earlier tasks say about a planned job. A field is None while too few are known.

    From its award, half of the tasks end within `half_ms`, and nine in ten within `most_ms`; that
    held for `held` of the last `judged`. `failed` of the last `ended` failed. The whole job takes
    about `job_ms` on idle sellers, and costs at least `credits`. `shortfall` says so if the account
    has fewer. `why` names the tasks and the forecaster.
    """

    half_ms: int | None = None
    most_ms: int | None = None
    held: int = 0
    judged: int = 0
    failed: int = 0
    ended: int = 0
    job_ms: int | None = None
    credits: int | None = None
    shortfall: str = ""
    why: str = ""


class CheckedSeller(Answer, frozen=True):
    """This node's record of one seller.

    The seller has `passed` checks, so one in `one_in` of its direct results is checked. An
    `avoided` seller was outvoted within the last week. `suspect_through` is the outvoted account
    that makes it a suspect: the seller itself, or an account that brought it in.
    """

    peer_id: str
    passed: int
    one_in: int
    avoided: bool
    suspect_through: str | None


class CheckedSellers(Answer, frozen=True):
    """The sellers that this node has checked or avoids, by PeerId."""

    sellers: tuple[CheckedSeller, ...]
