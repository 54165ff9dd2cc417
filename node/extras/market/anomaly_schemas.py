"""Defines the HTTP responses that report unusual behaviour of nodes or prices."""

from node.schemas.answer import Answer


class AnomalyFound(Answer, frozen=True):
    """One case of unusual behaviour found in the committee's log. It is a hint to investigate, not
    proof of wrongdoing.

    `subjects` (PeerIds; empty for the committee itself) show the value `observed`, where `low` to
    `high` is usual, over `count` observations. `unit` is ppm, ms or credits. `capability` is a name
    or an id. A finding of a collusion screen has `numbers` instead. `rule` describes the
    comparison.
    """

    kind: str
    subjects: tuple[str, ...]
    capability: str | None
    unit: str | None
    observed: int | None
    low: int | None
    high: int | None
    count: int | None
    since_ms: int | None
    numbers: dict[str, int]
    rule: str


class Anomalies(Answer, frozen=True):
    """The cases of unusual behaviour found in a range of the committee's log.

    The range is from `first` to `last`. `skipped` entries were not scanned, because too many
    arrived at once.
    """

    first: int
    last: int
    skipped: int
    anomalies: tuple[AnomalyFound, ...]
