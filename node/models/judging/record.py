"""One buyer's record of one seller's answers from one model, and the rules that change it.

Two faults cost a seller the model's traffic:

- *Broken answers.* After a few, a *comparison* begins: chance decides whether a request for this
  seller goes to it or to a rival. So no series of prompts can make equal copies look different.
- *Another model.* Checks at other copies add their excess (`token_odds`) to the `evidence`, which
  never falls below 0.

A faulty seller gets a request now and then, by which it can win the traffic back.
"""

import math
from enum import StrEnum
from typing import Annotated

import msgspec

from econode.text.quantities import format_count

SELLERS_SHARE = 0.4
"""The chance that a request of a comparison stays with its seller."""
_SHARE_IF_FAULTY = 0.9
"""The share of a comparison's broken answers that a faulty seller is assumed to give."""
_ODDS_TO_BLAME, _ODDS_TO_CLEAR = 3_000, 1 / 20
"""The n-th comparison needs n² times the odds. So all together blame at most 1 in 1,800 equals."""
_RECENT_ANSWERS, _BROKEN_TO_COMPARE = 24, 3
_QUIET_ANSWERS = 40
"""A comparison ends after so many sound answers in a row."""
_REST_STEP, _REST_MAX = 10, 50
_SOUND_TO_RECOVER = 8
_EVIDENCE_TO_BLAME = 1.0
_EVIDENCE_TO_SUSPECT = _EVIDENCE_TO_BLAME / 4
_PASSES_TO_SHOW, _PASSES_OF_NEW = 5, 10
_EAGER_CHECKS = 40
_DOUBLINGS_MAX = 4
_Count = Annotated[int, msgspec.Meta(ge=0)]


class AnswerFault(StrEnum):
    BROKEN = "broken"
    OTHER_MODEL = "other-model"


_FIRST_WAITS = {AnswerFault.BROKEN: 32, AnswerFault.OTHER_MODEL: 64}
"""The requests for the model that pass before a faulty seller gets one."""


class ModelRecord(msgspec.Struct, omit_defaults=True):
    answers: _Count = 0
    broken: _Count = 0
    recent: _Count = 0
    """One bit for each of the latest answers, which is set for a broken one."""
    log_odds: float | None = None
    """Those of a fault in the present comparison; None if there is none."""
    quiet: _Count = 0
    """The sound answers in a row, of the comparison or else of the faulty seller."""
    cleared: _Count = 0
    """The comparisons that have found no difference."""
    rest: _Count = 0
    """The broken answers that pass before the next comparison."""
    passed: _Count = 0
    evidence: float = 0.0
    public_evidence: float = 0.0
    """The part from the owner's requests, at copies with the same stated weights."""
    doubt: float = 0.0
    """Like `evidence`, from disagreements that no third copy has settled."""
    eager: _Count = _EAGER_CHECKS
    """The checks that may still be made beyond the usual share of the spending."""
    fault: AnswerFault | None = None
    setbacks: _Count = 0
    wait: _Count = 0
    """The requests that pass before a faulty seller's next chance."""

    @property
    def has_passed(self) -> bool:
        is_clear = max(self.evidence, self.doubt) < 2 * _EVIDENCE_TO_SUSPECT
        return self.fault is None and is_clear and self.passed >= _PASSES_TO_SHOW

    def is_watched(self, is_suspect: bool) -> bool:
        """Whether each answer is checked. A seller that `is_suspect` has done other work wrong."""
        is_new = self.passed < _PASSES_OF_NEW or is_suspect
        is_doubtful = is_new or self.evidence > _EVIDENCE_TO_SUSPECT
        return self.fault is AnswerFault.OTHER_MODEL or (is_doubtful and self.eager > 0)

    def describe(self, is_trusted: bool = False) -> str:
        if self.fault is AnswerFault.OTHER_MODEL and not is_trusted:
            check = "passed over, since checks show another model"
        elif self.fault is AnswerFault.BROKEN:
            check = "passed over, since its answers break more often than others'"
        elif is_trusted:
            check = "trusted, and so never checked"
        elif self.has_passed:
            check = f"passed {format_count(self.passed, 'check')}"
        elif self.doubt >= 2 * _EVIDENCE_TO_SUSPECT:
            check = "unchecked, since it differs from another copy, and no third one decides"
        else:
            check = "unchecked"
        broken = f", {self.broken:,} broken" if self.broken else ""
        return f"{format_count(self.answers, 'answer')}{broken}; {check}"

    def take_chance(self) -> None:
        assert self.fault is not None
        self.wait = _FIRST_WAITS[self.fault] << min(self.setbacks, _DOUBLINGS_MAX)

    def _blame(self, fault: AnswerFault) -> None:
        self.fault, self.log_odds, self.quiet, self.recent = fault, None, 0, 0
        self.take_chance()
        self.setbacks += 1

    # --- broken answers ---------------------------------------------------------------------------

    def note_answer(self, is_broken: bool) -> None:
        self.answers += 1
        self.broken += is_broken
        self.recent = (self.recent << 1 | is_broken) % (1 << _RECENT_ANSWERS)
        if self.fault is AnswerFault.BROKEN:
            self._note_second_chance(is_broken)
        elif is_broken and self.rest:
            self.rest -= 1
        elif is_broken and self.fault is None and self.log_odds is None:
            self.quiet = 0
            self.log_odds = 0.0 if self.recent.bit_count() >= _BROKEN_TO_COMPARE else None

    def _note_second_chance(self, is_broken: bool) -> None:
        if is_broken:
            self._blame(AnswerFault.BROKEN)
            return
        self.quiet += 1
        self.wait = 0
        if self.quiet >= _SOUND_TO_RECOVER:
            self.fault = None

    def note_compared(self, has_stayed: bool, is_broken: bool) -> None:
        """Count the answer to a request that chance gave to this seller, or else to a rival."""
        if self.log_odds is None:
            return
        self.quiet = 0 if is_broken else self.quiet + 1
        if is_broken and has_stayed:
            self.log_odds += math.log(_SHARE_IF_FAULTY / SELLERS_SHARE)
        elif is_broken:
            self.log_odds += math.log((1 - _SHARE_IF_FAULTY) / (1 - SELLERS_SHARE))
        if self.log_odds >= math.log(_ODDS_TO_BLAME * (self.cleared + 1) ** 2):
            self._blame(AnswerFault.BROKEN)
        elif self.log_odds <= math.log(_ODDS_TO_CLEAR) or self.quiet >= _QUIET_ANSWERS:
            self.log_odds = None
            self.cleared += 1
            if is_broken:  # a rest after sound answers would be the seller's to plan
                self.rest = min(_REST_STEP * self.cleared, _REST_MAX)

    # --- checks -----------------------------------------------------------------------------------

    def reopen(self) -> bool:
        """Drop all evidence of another model, so that the next answers are checked.

        Returns whether others may have been told of it.
        """
        is_blamed = self.fault is AnswerFault.OTHER_MODEL
        # A blamed seller's second chance clears the public part.
        was_told = is_blamed and (self.public_evidence >= _EVIDENCE_TO_BLAME or self.setbacks > 1)
        if is_blamed:
            self.fault, self.wait, self.setbacks = None, 0, 0
        if is_blamed or self.evidence or self.doubt:
            self.evidence = self.public_evidence = self.doubt = 0.0
            self.passed, self.eager = 0, _EAGER_CHECKS
        return was_told

    def note_attempt(self) -> None:
        self.eager = max(0, self.eager - 1)

    def note_uncheckable(self) -> None:
        """Count a repeated request that gave nothing to compare. Old passes must not cover it."""
        self.passed //= 2

    def note_dispute(self, excess: float) -> None:
        self.doubt = min(self.doubt + excess, _EVIDENCE_TO_BLAME)

    def note_check(self, excess: float, is_public: bool) -> bool:
        """Count a check that has passed, or whose positive `excess` is confirmed.

        Returns whether others may now be told of wrong work.
        """
        before = self.evidence
        self.evidence = min(max(0.0, before + excess), _EVIDENCE_TO_BLAME)
        self.public_evidence = max(0.0, self.public_evidence + excess * (is_public or excess < 0))
        self.doubt = max(0.0, self.doubt + min(excess, 0.0))
        self.passed += excess <= 0
        if self.fault is AnswerFault.OTHER_MODEL:
            if excess > 0:
                self._blame(AnswerFault.OTHER_MODEL)
            else:
                self.wait = 0
                self.fault = self.fault if self.evidence else None
            self.public_evidence = 0.0
        elif self.evidence >= _EVIDENCE_TO_BLAME:
            self._blame(AnswerFault.OTHER_MODEL)
            self.passed, self.eager = 0, _EAGER_CHECKS
            return self.public_evidence >= _EVIDENCE_TO_BLAME
        elif before <= _EVIDENCE_TO_SUSPECT < self.evidence:
            self.eager = max(self.eager, _EAGER_CHECKS // 2)
        return False
