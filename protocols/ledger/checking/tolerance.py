"""Two ways of checking a task in which checkers run its inputs (items) again, and compare the
results with the seller's within a tolerance. Nobody is fined.

`SpotWithinTolerance` runs a secret sample of the items, and `AllWithinTolerance` runs all of them.
"""

from typing import TYPE_CHECKING

from msgspec import UNSET

from crdt.facts.samples import Comparison, decode_item_set, encode_item_set
from crdt.facts.tasks import PPM, TaskTerms
from econode.formats.pack_format import OUTPUT
from protocols.genesis import Parameters
from protocols.ledger import sampling
from protocols.ledger.checking.base import Checking
from protocols.ledger.checking.spot import SpotByWorkers
from protocols.ledger.operations.samples import SampleOpening
from protocols.ledger.refused import OperationRefused
from protocols.ledger.sampling import Check, CheckState

if TYPE_CHECKING:
    from protocols.ledger.task_model import Task


class SpotWithinTolerance(SpotByWorkers):
    name = "spot_within_tolerance"
    draws_members = admits_any_pair = compares_values = returns_files = True
    opening_phases = 2
    is_recheck = Checking.is_recheck

    def check_terms(self, terms: TaskTerms) -> None:
        is_run_again = terms.verification in ("exact", "judged") and terms.audit_ppm == PPM
        if terms.tolerance is UNSET or not is_run_again or terms.or_judged:
            raise OperationRefused("terms_not_for_tolerance")

    def count_readers(self, members: int, terms: TaskTerms) -> int:
        return sampling.WORKERS_MAX

    def count_fees(self, rules: Parameters, members: int, terms: TaskTerms) -> int:
        return sampling.WORKERS_MAX

    def count_first(self, missing: int) -> int:
        return min(missing, sampling.WORKERS_DRAWN)

    def compute_withholding(self, rules: Parameters, task: Task) -> tuple[int, int]:
        """No fine: the buyer's code may have made the output too large to deliver."""
        return 0, 0

    def list_run(self, task: Task, salt: bytes) -> list[int]:
        if task.spot.disputed:
            return [number for number in decode_item_set(task.spot.rechecks) if number < task.items]
        return sampling.list_sample(salt, task.items)

    def read_check(
        self, task: Task, signer: bytes, item: SampleOpening, sample: list[int]
    ) -> Check:
        comparison = item.comparison or Comparison()
        compared = item.compared
        ran = set(sample).difference(decode_item_set(comparison.skipped))
        differing = set(decode_item_set(comparison.differing))
        if task.terms.items:
            # This extra index stands for the format of the whole output, which every checker
            # checks.
            ran.add(task.items)
        is_output_malformed = compared and compared.item == task.terms.items
        if is_output_malformed:
            differing = ran
        digests_differ = bool(
            compared and sampling.is_contradiction(compared.found, compared.claimed)
        )
        state: CheckState = "close" if digests_differ else "agrees"
        if differing:
            state = "differs"
            is_proven = compared and digests_differ and compared.item in differing
            if not is_proven or not differing.issubset(ran):
                raise OperationRefused("item_not_proven")
        # A leaf's first byte is its status. Only two outputs can be close to each other.
        if compared and state == "close" and {compared.found[0], compared.claimed[0]} != {OUTPUT}:
            raise OperationRefused("item_not_proven")
        group = compared.found if compared else b""
        if comparison.near is not UNSET:
            dissents = [
                dissent for dissent in list_dissents(task) if dissent.party == comparison.near
            ]
            dissents = [
                dissent for dissent in dissents if compared and dissent.item == compared.item
            ]
            if state != "differs" or not dissents:
                raise OperationRefused("item_not_proven")
            group = dissents[0].group
        item_sets = encode_item_set(ran), encode_item_set(differing)
        proven = (compared.item, compared.found) if compared else (0, b"")
        return Check(signer, state, len(sample), *item_sets, *proven, comparison.found_bytes, group)

    def explain_wait(self, task: Task) -> str:
        if task.stage == "acceptance":
            return "its result is compared with a verifier's, within the tolerance"
        if task.spot.disputed:
            return "a check differs beyond the tolerance, and those inputs are run again"
        return Checking.explain_wait(self, task)


class AllWithinTolerance(SpotWithinTolerance):
    name = "all_within_tolerance"
    compute_runs_fee = Checking.compute_runs_fee

    def list_run(self, task: Task, salt: bytes) -> list[int]:
        if task.spot.disputed:
            return super().list_run(task, salt)
        return list(range(task.items))


def list_dissents(task: Task) -> list[Check]:
    """The checks whose checkers say that their proven item differs."""
    return [check for check in task.spot.checks if check.state == "differs"]
