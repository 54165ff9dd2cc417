"""Draws checks, runs them, and holds sellers' results until they have passed.

A pack's sample is drawn when the pack is sent, and runs meanwhile. Nothing that its seller gets
shows which items were drawn. A result is released once these have passed:

- the sample of its own pack;
- a first check of its seller for this workload, unless that would undo the gain;
- unless the seller is proven, the samples of all packs that the seller has delivered before.

Nobody is blamed for a difference before a study, in which this machine runs the item twice to find
the parts of its result that vary by themselves.
"""

from collections.abc import Callable, Sequence
from itertools import chain, combinations, filterfalse
from math import inf
from typing import Any

from econode.errors import TaskFailed
from econode.formats import failure_codes
from econode.functions.scheduling.actions import (
    Compare,
    DisputeResult,
    Distrust,
    Recall,
    ReleaseResult,
    Warn,
)
from econode.functions.scheduling.events import Cause, CheckVerdict, Compared, PackFailed
from econode.functions.scheduling.model import (
    BY_BUYER,
    TRUSTED,
    UNCHECKED,
    AllowedMachines,
    CheckerKind,
    DirectPack,
    HeldBatch,
    ItemStage,
    LocalRun,
    SecondRun,
    SellerDealings,
    SellerPresence,
    WorkItem,
    Workload,
)
from econode.functions.scheduling.records import Records, compute_check_weight
from econode.functions.scheduling.roster import SellerRoster
from econode.functions.scheduling.sampling import SHORT_SECONDS, Sampling, estimate_seconds
from econode.functions.scheduling.state import SchedulerState

_DIFFERED = "gave another result on a partner"
Agree = Callable[[Workload, Any, Any], bool]
"""Whether two sellers' results are equal in their stable parts, within the job's tolerance."""


class JobChecks:
    """Runs the checks of one job.

    `delivered` counts the results of packs and of lone sellers' tasks, and `passed` those that
    were run again and agreed. A `SellerDealings` holds the dealings with one seller over one
    workload.
    """

    def __init__(
        self, state: SchedulerState, records: Records, roster: SellerRoster, agree: Agree
    ) -> None:
        self._state = state
        self._records = records
        self._roster = roster
        self._agree = agree
        self._sampling = Sampling(state, records)
        self._accounts_on_hold: dict[SellerDealings, None] = {}
        self.delivered = self.passed = 0

    # --- drawing ----------------------------------------------------------------------------------

    def draw_for_pack(self, pack: DirectPack) -> None:
        account = pack.account
        item_s = estimate_seconds(account.workload)
        self._launch(self._draw(account, pack.items, item_s, is_direct=True))

    def draw_first(self, account: SellerDealings, items: Sequence[WorkItem]) -> None:
        """Pick the account's first check among items that have just been sent, if it needs one."""
        if self._state.policy.checks != "spot" or any(check.is_first for check in account.checks):
            return
        item_s = estimate_seconds(account.workload)
        is_late = not self._state.policy.checks_early
        checker = self._sampling.choose_first_checker(
            account, item_s, is_direct=True, is_late=is_late
        )
        is_for_home = checker is CheckerKind.HOME or self._sampling.needs_local_comparison(account)
        if is_for_home and item_s >= SHORT_SECONDS and self._send_copy_of_local_run(account):
            return
        drawn = [check for check in account.checks if check.checker is checker]
        undrawn = [item for item in items if item.check is None]
        if drawn:
            self._make_first(self._records.choose(drawn))
        elif checker is not None and undrawn:
            check = self._create_check(self._records.choose(undrawn), account, checker, item_s)
            self._launch([check])
            self._make_first(check)

    def _send_copy_of_local_run(self, account: SellerDealings) -> bool:
        """Use a spare slot for an item that runs here already, as the first check. Otherwise that
        check would double the time of a job that has one wave.

        The seller might guess the item, so it must have a good record. Returns whether it was sent.
        """
        state = self._state
        seller = account.seller
        runs = [
            run
            for run in state.runs
            if run.item.workload is account.workload and not run.item.attempt
        ]
        runs = [run for run in runs if run.item.stage is ItemStage.AT_HOME]
        if not (runs and seller.pack_count < seller.slots and self._sampling.is_reliable(account)):
            return False
        run = self._records.choose(runs)
        state.move(run.item, ItemStage.IN_PACK)
        run.item.attempt += 1
        run.item.pack = DirectPack(account, [run.item], state.now)
        state.send(run.item.pack)
        run.check = self._create_check(run.item, account, CheckerKind.HOME, inf)
        run.check.run = run
        run.check.is_first = True
        return True

    def _make_first(self, check: SecondRun) -> None:
        check.is_first = True
        if check in self._state.home_checks:
            self._state.home_checks.move_to_end(check, last=False)

    def _draw(
        self, account: SellerDealings, items: Sequence[WorkItem], item_s: float, is_direct: bool
    ) -> list[SecondRun]:
        mode = self._state.policy.checks
        if mode == "all":
            return [self._create_check(item, account, CheckerKind.SELLER, item_s) for item in items]
        checker = self._sampling.choose_checker(account, item_s, is_direct)
        if mode == "none" or checker is None:
            return []
        if checker is CheckerKind.HOME and not self._sampling.has_room(account, item_s):
            return []
        seller = account.seller
        interval_min = self._sampling.find_one_in_min(account, checker, item_s)
        drawn = self._records.draw_sample(seller.peer, items, seller.pending_weight, interval_min)
        return [self._create_check(item, account, checker, item_s) for item in drawn]

    def _create_check(
        self, item: WorkItem, account: SellerDealings, checker: CheckerKind, item_s: float
    ) -> SecondRun:
        weight = 1 if item_s == inf else compute_check_weight(item_s)
        check = item.check = SecondRun(item, account, checker, weight)
        account.checks[check] = None
        account.seller.pending_weight += check.weight
        if item.batch is not None:
            _attach(check, item.batch, item.batch.results[item])
        return check

    def _launch(self, checks: list[SecondRun]) -> None:
        """Begin checks of one account by one kind of checker."""
        if checks and checks[0].checker is CheckerKind.SELLER:
            self._send_to_other_seller(checks)
            return
        for check in checks:
            if check.batch is not None:
                self._compare(check)
            elif self._state.policy.checks_early:
                self._state.home_checks[check] = self._state.now

    # --- results ----------------------------------------------------------------------------------

    def hold_results(self, batch: HeldBatch, results: dict[WorkItem, Any]) -> None:
        """Take in the results of a pack or a task. Ended items' results may still be checked."""
        state = self._state
        account = batch.account
        if not self._is_usable(batch):
            for item in reversed(results):
                state.queue(item)
            return
        for item, result in results.items():
            if item.stage is not ItemStage.ENDED:
                state.move(item, ItemStage.HELD)
                item.batch = batch
                batch.results[item] = result
            if item.check is not None:
                _attach(item.check, batch, result)
        account.held[batch] = None
        self._accounts_on_hold[account] = None
        if batch.label:
            account.passed_by.add(CheckerKind.SELLER)
            return
        self.delivered += len(results)
        if not batch.is_direct:
            self._draw(account, list(batch.results), batch.item_s, is_direct=False)
        for check in batch.checks:
            if check.checker is CheckerKind.HOME:
                self._compare(check)
        self._count_votes([check for check in batch.checks if check.checker is CheckerKind.SELLER])

    def _is_usable(self, batch: HeldBatch) -> bool:
        if batch.account.workload.error is not None:
            return False
        if batch.label.startswith("all"):
            return True
        if self._state.policy.checks == "all" and not batch.is_direct:
            return False  # an earlier run of the program has opened this task
        return batch.account.seller.presence is not SellerPresence.BANNED

    def release_passed(self) -> None:
        for account in list(self._accounts_on_hold):
            if any(check.is_doubtful or check.needs_study for check in account.checks):
                continue
            is_proven = self._records.is_proven(account.seller.peer)
            for batch in list(account.held):
                if batch.checks and is_proven:
                    continue
                if batch.checks or (batch.results and self._hold_for_first_check(batch)):
                    break
                del account.held[batch]
                for item in list(batch.results):
                    self._release(batch, item, self._choose_label(batch))
            if not account.held:
                del self._accounts_on_hold[account]

    def _hold_for_first_check(self, batch: HeldBatch) -> bool:
        """Whether a batch must wait for its account's first check. Draws one if need be."""
        account = batch.account
        pending = [check for check in account.checks if check.is_first]
        if any(check.batch for check in pending):
            return True
        item_s = min(batch.item_s, account.workload.timing.local_call_s or inf)
        checker = self._sampling.choose_first_checker(
            account, item_s, is_direct=batch.is_direct, is_late=not pending
        )
        if checker is None:
            return bool(pending)
        # The pending check's item may be far longer than these, so an idle worker tries one too.
        has_idle = self._state.idle_workers > len(self._state.home_checks)
        if not pending or has_idle or (checker is CheckerKind.SELLER and item_s < SHORT_SECONDS):
            if pending and has_idle and self._sampling.can_check_here(account.workload):
                checker = CheckerKind.HOME
            check = self._create_check(
                self._records.choose(list(batch.results)), account, checker, item_s
            )
            check.is_first = True
            check.is_spare = bool(pending)
            self._launch([check])
        return True

    def _choose_label(self, batch: HeldBatch) -> str:
        account = batch.account
        mode = self._state.policy.checks
        if mode == "none":
            return UNCHECKED
        if self._sampling.is_trusted(account) and not batch.label:
            return TRUSTED
        if account.workload.variation.is_total:
            name = account.workload.name
            warning = f"{name} gives another result or file in each run, which nobody can check"
            self._state.actions.append(Warn(warning, f"{name} varies"))
            return UNCHECKED
        if batch.label or mode == "all":
            return batch.label or "all_within_tolerance"
        has_others = batch.is_direct and self._sampling.list_other_accounts(account)
        if CheckerKind.SELLER in account.passed_by and has_others:
            return "spot_within_tolerance"
        if self._sampling.can_check_here(account.workload):
            return BY_BUYER
        self._warn_unchecked(account, "this machine is not set up to run it")
        return UNCHECKED

    def _warn_unchecked(self, account: SellerDealings, reason: str) -> None:
        name = account.workload.name
        warning = f"nobody checks the results of {name}: there is only one seller, and {reason}"
        self._state.actions.append(Warn(warning, name))

    def _release(self, batch: HeldBatch, item: WorkItem, label: str) -> None:
        self._state.actions.append(ReleaseResult(item, batch.results[item], label))
        self._state.move(item, ItemStage.RELEASED)
        if not label.startswith("all"):
            batch.account.released += 1

    def _pass(self, check: SecondRun, seconds: float) -> None:
        account = check.account
        if not account.workload.variation.is_total:
            if not (check.batch and check.batch.label):
                self.passed += 1
            self._records.note_passed(account.seller.peer, seconds)
        account.passed_by.add(check.checker)
        self._state.close_check(check)
        for other in [other for other in account.checks if other.is_first]:
            if (
                other.checker is check.checker
                or check.checker is CheckerKind.HOME
                or check.is_first
            ):
                other.is_first = False
                if other.is_spare and not other.runs and not other.checker_results:
                    self._state.close_check(other)

    # --- checks on this machine -------------------------------------------------------------------

    def start_next(self) -> bool:
        """Start a waiting check on an idle worker. Returns False if none waits."""
        state = self._state
        while check := next(filterfalse(self._awaits_other_study, state.home_checks), None):
            if check.needs_study and self._run_instead_of_study(check.account):
                return True
            since_s = state.home_checks.pop(check)
            if self._sampling.is_too_late(check, state.now - since_s):
                state.close_check(check)
                continue
            self._start_here(check)
            return True
        return False

    def start_first_on_spare(self) -> None:
        """Start a first check beside the busy workers, if they are running the job's last round.

        All of the seller's results wait for that check. In a job of one round, it would begin only
        when all else has ended, and so double the job's time.
        """
        state = self._state
        check, since_s = next(iter(state.home_checks.items()), (None, inf))
        if check is None or not check.is_first or check.needs_study or check.item.workload.waiting:
            return
        if len(state.runs) >= state.policy.workers + state.policy.spare_workers:
            return
        if state.now < since_s + SHORT_SECONDS:  # short items soon free a worker
            state.wake_at(since_s + SHORT_SECONDS)
            return
        del state.home_checks[check]
        self._start_here(check)

    def _start_here(self, check: SecondRun) -> None:
        state, item = self._state, check.item
        is_useful = item.workload.runs_here and item in item.workload.out and not check.needs_study
        check.run = LocalRun(
            item, state.now, is_alone=False, check=check, is_imitation=not is_useful
        )
        check.run.is_study = check.needs_study
        state.start_run(check.run)

    def _awaits_other_study(self, check: SecondRun) -> bool:
        """Whether the check needs a study, and one of the same workload is already running."""
        if not check.needs_study:
            return False
        return any(
            run.is_study and run.item.workload is check.item.workload for run in self._state.runs
        )

    def _run_instead_of_study(self, account: SellerDealings) -> bool:
        """Run a waiting or held item here, if that ends the job sooner than a study would."""
        if not self._sampling.is_nearly_done(account.workload):
            return False
        held = (item for batch in account.held for item in batch.results if item.run is None)
        if item := next(chain(account.workload.waiting, held), None):
            self._state.start_run(LocalRun(item, self._state.now, item.stage is ItemStage.WAITING))
        return item is not None

    def note_run(self, check: SecondRun, run: LocalRun) -> None:
        check.run = None
        check.runs.append(run)
        if run.is_study:
            self._judge_after_study(check)
        # The check of a workload's last item is closed by now, but its pass still counts.
        elif check.batch is not None and (check.is_open or not run.is_imitation):
            self._compare(check)

    def _judge_after_study(self, studied: SecondRun) -> None:
        """Judge a check after its study, and those that may need no study of their own now."""
        waiting = self._state.home_checks
        similar = [
            check
            for check in waiting
            if check.needs_study and check.item.workload is studied.item.workload
        ]
        checks = [check for check in (studied, *similar) if check.is_open]
        for check in checks:
            waiting.pop(check, None)
            if check.checker is CheckerKind.HOME:
                self._compare(check)
        self._count_votes([check for check in checks if check.checker is CheckerKind.SELLER])

    def _compare(self, check: SecondRun) -> None:
        if not check.is_comparing:
            check.is_comparing = True
            check.account.workload.being_read.add(check)
            self._state.actions.append(Compare(check, tuple(check.runs)))

    def note_verdict(self, compared: Compared) -> None:
        state = self._state
        check, compared_runs, verdict, error = compared
        account = check.account
        check.is_comparing = False
        check.is_doubtful = verdict is CheckVerdict.DOUBTFUL
        check.needs_study = check.is_doubtful or verdict is CheckVerdict.RAISED_HERE
        account.workload.being_read.discard(check)
        if verdict is CheckVerdict.DIFFERS and check.is_open and self._can_vote(check):
            check.checker = CheckerKind.SELLER
            check.is_doubtful = True
            self._send_to_other_seller([check])
        elif (
            verdict is CheckVerdict.DIFFERS
        ):  # it counts even if nothing waits for the check any more
            self._stop_buying(account, error)
        elif verdict is CheckVerdict.PASSED:
            account.workload.timing.note_check(check.runs[0].seconds)
            self._pass(check, check.runs[0].seconds)
        elif not check.is_open:
            self._recall_if_doubtful(check)
        elif verdict is CheckVerdict.NEEDS_RUN or check.needs_study:
            if compared_runs < len(check.runs):
                self._compare(check)
            elif check.run is None:
                state.home_checks.setdefault(check, state.now)
        elif verdict is CheckVerdict.UNFETCHED:  # else withholding a file would evade the check
            state.retry(check.item, Cause.LOST, error)
            state.requeue_held_items(account)
        else:
            self._release_unchecked(check, verdict, error)

    def close_account(self, account: SellerDealings) -> None:
        """End the checks of a workload that has no items left."""
        for check in list(account.checks):
            self._recall_if_doubtful(check)
            self._state.close_check(check)
        account.held.clear()

    def _recall_if_doubtful(self, check: SecondRun) -> None:
        """Act on a difference whose workload has ended before its study."""
        account = check.account
        if check.is_doubtful and account.released and account.workload.error is None:
            self._distrust_seller(account)
            if account.workload.runs_here:
                self._state.place(account.workload, AllowedMachines.HOME, _DIFFERED)
            peer = account.seller.peer
            reason = (
                f"{account.workload.name} gives another result on worker {peer} than on this"
                " machine, and there was no time to find the cause; wrap timings in"
                " econode.Unchecked, and make settings in an `initializer`"
            )
            self._state.actions += [Recall(account.workload, peer, reason), Warn(reason)]

    def _distrust_seller(self, account: SellerDealings) -> None:
        if not self._sampling.is_trusted(account):
            self._records.note_failed(account.seller.peer, is_outvoted=False)
            self._state.actions.append(Distrust(account.seller.peer))

    def _can_vote(self, check: SecondRun) -> bool:
        """Whether other sellers can decide on a result that differs from this machine's. Else one
        liar could fail a job that only sellers run."""
        workload = check.item.workload
        if workload.runs_here or check.asked_sellers or workload.variation.in_attachments:
            return False
        return bool(
            check.batch
            and check.batch.is_direct
            and self._sampling.list_other_accounts(check.account)
        )

    def _release_unchecked(
        self, check: SecondRun, verdict: CheckVerdict, error: BaseException | None
    ) -> None:
        batch = check.batch
        assert batch is not None
        self._state.close_check(check)
        items = [check.item] if check.item in batch.results else []
        is_checked = bool(batch.label) or self._state.policy.checks == "all"
        is_checked = is_checked or self._sampling.is_trusted(check.account)
        if verdict is CheckVerdict.UNCHECKABLE:
            items = [item for item in batch.results if item.check is None]
            if items and not is_checked:
                self._warn_unchecked(check.account, str(error))
        for item in items:
            self._release(batch, item, self._choose_label(batch) if is_checked else UNCHECKED)

    def _stop_buying(self, account: SellerDealings, error: BaseException | None) -> None:
        """Stop sending a workload to sellers, after a result differed from this machine's.

        Two machines cannot show which of them is right, so the seller is not banned.
        """
        state = self._state
        workload = account.workload
        workload.error = workload.error or error
        placement = AllowedMachines.HOME if workload.runs_here else AllowedMachines.NOWHERE
        state.place(workload, placement, _DIFFERED)
        self._distrust_seller(account)
        state.actions.append(Recall(workload, None, workload.error or workload.reason))
        for other in workload.accounts.values():
            state.requeue_held_items(other)
        if not workload.runs_here:
            for item in list(workload.waiting):
                state.queue(item)

    # --- checks by other sellers ------------------------------------------------------------------

    def _send_to_other_seller(self, checks: list[SecondRun]) -> None:
        """Send checks to the least busy other seller, and to a reliable one if there is any."""
        asked = {seller for check in checks for seller in check.asked_sellers}
        candidates = [
            other
            for other in self._sampling.list_other_accounts(checks[0].account)
            if other.seller not in asked
        ]
        reliable = [other for other in candidates if self._sampling.is_reliable(other)]
        if not candidates:
            for check in checks:
                self._handle_no_checker(check)
            return
        account = min(reliable or candidates, key=lambda other: other.seller.load)
        pack = DirectPack(account, [check.item for check in checks], self._state.now, checks)
        for check in checks:
            check.pack = pack
        self._state.send(pack)

    def note_votes(self, pack: DirectPack, answers: list[Any]) -> None:
        seller = pack.account.seller
        results = {
            check: answer
            for check, answer in zip(pack.checks, answers, strict=True)
            if answer is not None and not isinstance(answer, PackFailed)
        }
        for check in pack.checks:
            check.pack = None
            if check in results:
                check.checker_results[seller.peer] = results[check]
            if check in results or not results:
                check.asked_sellers.add(seller)
        self._count_votes(pack.checks)

    def _count_votes(self, checks: list[SecondRun]) -> None:
        undecided: dict[frozenset[object], list[SecondRun]] = {}
        for check in checks:
            if check.is_open and check.batch and not check.pack and not self._decide(check):
                undecided.setdefault(frozenset(check.asked_sellers), []).append(check)
        for group in undecided.values():
            if still_open := [check for check in group if check.is_open]:
                self._send_to_other_seller(still_open)

    def _decide(self, check: SecondRun) -> bool:
        """End a check by the other sellers' results. Returns False if it needs another vote."""
        workload = check.account.workload
        sellers = self._state.sellers
        rivals = check.checker_results
        for peer in [peer for peer in rivals if sellers[peer].presence is SellerPresence.BANNED]:
            del rivals[peer]
        differing = [
            peer for peer in rivals if not self._agree(workload, check.result, rivals[peer])
        ]
        if differing and self._examine_locally(check):
            return True
        if len(differing) < len(rivals):
            if check.is_doubtful:
                warning = f"two partners agree on a result of {workload.name} that differs here"
                self._state.actions.append(Warn(f"{warning}; theirs is used"))
            self._pass(check, min(estimate_seconds(workload), check.account.item_s or 0.0))
            for peer in differing:
                self._roster.ban(peer)
        elif any(self._agree(workload, *pair) for pair in combinations(rivals.values(), 2)):
            self._roster.ban(check.account.seller.peer)
        elif rivals and workload.runs_here:
            self._dispute(check)
        return not check.is_open

    def _examine_locally(self, check: SecondRun) -> bool:
        """Have this machine examine a difference between sellers. Returns False if votes decide."""
        workload = check.account.workload
        if not self._sampling.can_check_here(workload):
            return False
        if workload.variation.in_attachments:
            check.checker = CheckerKind.HOME
            self._compare(check)
            return True
        if any(run.is_study for run in check.runs):
            return False
        check.needs_study = True
        self._state.home_checks[check] = self._state.now
        return True

    def _handle_no_checker(self, check: SecondRun) -> None:
        state = self._state
        if not check.is_open or check.batch is None:  # another seller may come before the result
            return
        if check.checker_results:
            self._dispute(check)
        elif state.policy.checks != "all" and self._sampling.can_check_here(check.item.workload):
            check.checker = CheckerKind.HOME
            check.runs.clear()  # the driver has discarded their files
            self._compare(check)
        elif state.policy.checks != "all":
            error = RuntimeError("no other could run it")
            self._release_unchecked(check, CheckVerdict.UNCHECKABLE, error)
        else:
            detail = "no other seller could check its result"
            state.retry(check.item, Cause.LOST, TaskFailed("", detail, failure_codes.SELLERS_LEFT))

    def _dispute(self, check: SecondRun) -> None:
        batch = check.batch
        assert batch is not None
        results = {**batch.results, check.item: check.result}
        for other in list(batch.checks):
            self._state.close_check(other)
        for item in list(batch.results):
            self._state.move(item, ItemStage.RELEASED)
        check.account.passed_by.clear()  # its other results wait for a new first check
        if not check.item.workload.runs_here:
            self._records.note_failed(check.account.seller.peer, is_outvoted=False)
        self._state.actions.append(DisputeResult(results, check.item, check.checker_results))


def _attach(check: SecondRun, batch: HeldBatch, result: Any) -> None:
    check.batch = batch
    check.result = result
    batch.checks[check] = None
