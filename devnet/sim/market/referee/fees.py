"""Checks the fees in a simulated market: who pays them, and how they are shared.

Each operation pays a fee into the treasury, which is shared among the members once it holds enough.
After version 1 of the rules, answers (operations that the committee awaits, such as bids) are free.
A fact is one record of the log, and `fold` is the state that the referee rebuilds from facts. Codes
such as A2 or W5 name the invariants of docs/development/testing.md.
"""

from collections.abc import Sequence

from crdt.facts import COMMON, EpochBegan, Fact, FeesShared, Rejected
from devnet.sim.market.referee.fold import Breach, LogFold, list_flows
from protocols.ledger.named_rules import get_rules
from protocols.ledger.operations.ordered import OrderedOperation

FREE_ANSWERS = frozenset(
    {
        *(
            "commit_bids",
            "reveal_bids",
            "commit_work",
            "reveal_work",
            "open_samples",
            "open_rechecks",
            "reveal_scores",
        ),
        *("heartbeat", "accept_work", "inventory", "commit_report", "reveal_report"),
        *("seal_answers", "ask_voters", "open_answers"),
    }
)
FEES_PER_MEMBER = 10


class Fees:
    """The part of the simulator's referee that checks fees. Its methods raise Breach on a
    violation.
    """

    def __init__(self, fold: LogFold, fee: int, semantics: int) -> None:
        self.fold = fold
        self.fee = fee
        self.is_first = semantics == 1
        self._may_excuse = get_rules(semantics).excused_lateness
        self.shares = 0
        """The number of times that the treasury was shared among the members."""
        self._newcomers: set[bytes] = set()

    def check_batch(self, counted: Sequence[OrderedOperation], facts: Sequence[Fact]) -> None:
        """Check a batch's fees (C3): each operation pays once, to the treasury. An answer pays only
        if a part of it is refused, and then its fee is burned, or waived as late."""
        answers = set() if self.is_first else {o.digest for o in counted if _is_answer(o)}
        paid = sum(
            move.amount
            for fact in facts
            for move in fact.moves
            if move.target_bucket == "treasury" and move.source != COMMON
        )
        due = (len(counted) - len(answers)) * self.fee
        if paid != due:
            raise Breach("C3 one debit a nonce", f"{paid} paid, {due} are right")
        for fact in facts:
            if isinstance(fact, Rejected) and fact.operation in answers:
                burned = [
                    m.amount for m in fact.moves if (m.target, m.source) == (COMMON, fact.account)
                ]
                if sum(burned) != self.fee and (burned or not self._may_excuse):
                    raise Breach("C3 one debit a nonce", f"a refused answer pays {burned}")
            elif isinstance(fact, EpochBegan):
                self._may_excuse = get_rules(fact.semantics).excused_lateness
        if self.is_first or not self.fee or any(isinstance(fact, EpochBegan) for fact in facts):
            return  # no sharing is due, or the members changed in this batch
        left = self.fold.balances[COMMON, "treasury"]
        if left >= FEES_PER_MEMBER * self.fee * len(self.fold.members):
            raise Breach("C6 fees go round", f"{left} stay in the treasury")

    def check(self, fact: Fact) -> None:
        """Check one fact; call this before `fold.apply` gets the fact."""
        if isinstance(fact, EpochBegan):
            self._newcomers |= set(fact.joined)
        elif isinstance(fact, FeesShared):
            self._check_shared(fact)

    def _check_shared(self, fact: FeesShared) -> None:
        """Check that the whole treasury goes in equal shares to the members, except those that are
        banned or have joined since the last sharing."""
        balances = self.fold.balances
        members = self.fold.members
        treasury = balances[COMMON, "treasury"]
        burned = balances[COMMON, "burned"]
        bound = ("minted", "transit", "bonded")
        loose = sum(value for (_, bucket), value in balances.items() if bucket not in bound)
        due = {key for key in members if key not in self.fold.banned | self._newcomers}
        returned = max(0, burned - loose // 4)
        share = (treasury + returned) // len(due)
        told = (set(fact.members), fact.share, fact.returned)
        if self.is_first or told != (due, share, returned):
            raise Breach("C6 fees go round", f"{fact.share} each, {share} is right")
        if treasury < FEES_PER_MEMBER * self.fee * len(members):
            raise Breach("C6 fees go round", f"{treasury} are shared too early")
        flows = {key: amount for key, amount in list_flows(fact.moves).items() if key[0] != COMMON}
        if flows != {(key, "free"): share for key in due}:
            raise Breach("C6 fees go round", "somebody gets another share")
        self.shares += 1
        self._newcomers.clear()


def _is_answer(ordered: OrderedOperation) -> bool:
    return ordered.operation.body.__struct_config__.tag in FREE_ANSWERS
