"""`Checking`: the base class of all ways of checking a task's result, with their defaults.

A checker first commits to ("seals") its verdict and then reveals ("opens") it. An item is one input
of a task that has several. A round is one attempt to auction and run the task.
"""

from typing import TYPE_CHECKING, Literal, get_args

from msgspec import UNSET, UnsetType

from crdt.facts.tasks import PPM, SpotChecks, TaskTerms
from protocols.genesis import Parameters
from protocols.ledger import sampling
from protocols.ledger.operations.samples import SampleOpening
from protocols.ledger.refused import OperationRefused

if TYPE_CHECKING:
    from protocols.ledger.books import Books
    from protocols.ledger.duties import DutyKind
    from protocols.ledger.task_model import Task


class Checking:
    """A way of checking a result. It has no state. By default nobody runs the task again."""

    name: str
    sealing: DutyKind = "work"
    opening: DutyKind = "reveal_work"
    """The duty kinds (awaited actions) by which a checker commits to its verdict and reveals it."""
    draws_members, draws_workers = True, False
    """Whether members, and whether other sellers, may be checkers. If others may, a wrong result is
    not fined.
    """
    needs_members = False
    """True if a result is accepted only when enough committee members reveal the same one."""
    admits_any_pair = False
    """A task may be opened as soon as any two sellers offer its capability."""
    compares_values = False
    """A checker needs the seller's results themselves, not only their digests."""
    delivers_first = True
    """Checkers get the seller's output before they reveal their verdicts."""
    hides_output = False
    """True if the ledger shows a delivered output only once the checks have accepted it."""
    opening_phases = 1
    """Fetching and comparing results may take this many times `delivery_phase_ms`."""
    reruns = False
    """Checkers run the task, or some of its items, again."""
    is_scored = False
    """Judges score the output."""
    is_voted = False
    """Several sellers answer, and no auction chooses one of them."""
    is_unchecked = False
    """The buyer alone says what the result is worth."""
    takes_packs = returns_files = may_pay_part = False
    """Whether a task may have many inputs, may return files, and may be paid only in part."""

    @property
    def has_checkers(self) -> bool:
        """Whether others than the seller are paid to check its result."""
        return self.reruns or self.is_scored

    def __init__(self) -> None:
        matching = (name for name in get_args(SpotChecks) if name == self.name)
        self.checks: SpotChecks | UnsetType = next(matching, UNSET)
        """The value of `TaskTerms.checks` for tasks that are checked this way; UNSET if it has
        none."""

    def check_terms(self, terms: TaskTerms) -> None:
        """Raises OperationRefused for terms that contradict this way."""

    def get_sampled(self, terms: TaskTerms) -> Literal["tasks", "items"] | None:
        """The unit that may go unchecked, if any: whole tasks or single items. The seller's bond
        must then cover the fine.
        """
        return "tasks" if terms.audit_ppm < PPM else None

    def get_check_ms(self, rules: Parameters, terms: TaskTerms) -> int:
        """How long a checker has, once it can read the input."""
        return terms.lease_ms or rules.work_phase_ms

    def count_readers(self, members: int, terms: TaskTerms) -> int:
        """The most checkers of one round that need the key of an encrypted input."""
        return max(members, terms.panel)

    def count_fees(self, rules: Parameters, members: int, terms: TaskTerms) -> int:
        """The number of checkers whose fees the escrow holds."""
        return 0

    def count_draws(self, fees: int, check_fee: int) -> int:
        """The most checkers of one round, given the number of `fees` in escrow."""
        return fees

    def count_first(self, missing: int) -> int:
        """How many checkers to draw first, if `missing` more members' results are needed to
        agree."""
        return missing

    def compute_held_fee(self, terms: TaskTerms, check_fee: int) -> int:
        """The credits in escrow for each checker."""
        return check_fee

    def compute_runs_fee(self, terms: TaskTerms, check_fee: int, runs: int) -> int:
        """The share of `check_fee` for a checker that ran `runs` items."""
        return -(-check_fee * runs // (terms.items or 1))  # rounded up

    def compute_bond(self, rules: Parameters, terms: TaskTerms, budget: int) -> int:
        """The least bond with which a wrong result is an expected loss for the seller."""
        return 0

    def compute_withholding(self, rules: Parameters, task: Task) -> tuple[int, int]:
        """The fine of a seller that does not deliver its output, and the share of its deposit that
        burns, in parts per million."""
        return 0, rules.timeout_slash_ppm

    def can_decide(self, books: Books, task: Task) -> bool:
        """Whether the committed verdicts may suffice for a decision, without the missing ones."""
        committed = [
            key for key in task.verifiers if key in task.works and task.works[key].commitment
        ]
        return len(committed) > task.terms.panel // 2

    def has_rival_outputs(self, task: Task) -> bool:
        """Whether parties have revealed different outputs for the whole task."""
        works = task.works.values()
        return (
            len({(work.output, work.output_bytes) for work in works if work.output is not None}) > 1
        )

    def list_run(self, task: Task, salt: bytes) -> list[int]:
        """The numbers of the items that a checker with this secret runs now, ascending."""
        return list(range(task.items))

    def is_recheck(self, task: Task) -> bool:
        """Whether checkers now reveal all results that they ran, instead of proving one."""
        return False

    def read_check(
        self, task: Task, signer: bytes, item: SampleOpening, sample: list[int]
    ) -> sampling.Check | None:
        """The verdict in a revealed sample; None if the digests alone decide. Raises
        OperationRefused."""
        if item.comparison is not UNSET:
            raise OperationRefused("item_not_proven")
        return None

    def explain_wait(self, task: Task) -> str:
        """A message for the buyer that says what the task waits for after the seller has
        finished."""
        return "its result waits for its checks"
