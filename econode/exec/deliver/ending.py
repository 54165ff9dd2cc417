"""Delivers the files of a command that has ended in the foreground, and reports on it."""

import signal
from contextlib import suppress

from econode.exec.deliver.reporter import explain_delivery_errors, make_reporter
from econode.exec.describe.options import Options
from econode.exec.display import Display, describe_cost
from econode.exec.folders.baseline import load_baseline, note_delivered
from econode.exec.folders.receiving.delivery import Delivery
from econode.exec.folders.receiving.judging import DeliveredRun
from econode.exec.folders.receiving.staging import Staging
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.link import NodeLink
from econode.exec.pack.payload import SellerPayload
from econode.exec.routes import SHOW
from econode.exec.run.foreground import Ending
from econode.exec.run.purchase import CommandPurchase
from econode.problem import Problem

INTERRUPTED_EXIT_CODE = 128 + signal.SIGINT


def deliver(
    options: Options,
    link: NodeLink,
    consent: FolderConsent,
    purchase: CommandPurchase,
    ending: Ending,
    staging: Staging,
) -> int:
    """Returns the exit code. Raises Problem."""
    display = link.display
    shipment, command, outcome = purchase.payload.shipment, purchase.command, ending.outcome
    history = shipment.project.history
    with explain_delivery_errors(link.short_id):
        baseline = shipment.baseline
        if purchase.order.idle_s:  # its steps have moved the baseline
            baseline = load_baseline(history, link.short_id)
        run = DeliveredRun(
            link.short_id, command.seller.peer, command.seller.is_trusted(), baseline
        )
        report = command.fetch(outcome, Delivery(shipment.project, run, staging), display)
    note_delivered(history, link.short_id)
    state = "stopped" if outcome.exit_code is None else f"exit code {outcome.exit_code}"
    with suppress(Problem):  # the node has just stopped
        state += f", {describe_cost(link.call(SHOW, prefix=link.job))}"
    reporter = make_reporter(link, shipment)
    display.print_status(f"{state}; {reporter.describe_changes(report)}")
    if outcome.exit_code and not (ending.is_interrupted or display.closed_streams):
        _explain_failure(options, display, consent, purchase.payload, ending.output_tail)
    report = reporter.finish(report, may_ask=not options.is_confirmed)
    if outcome.exit_code is not None:
        return reporter.conclude(outcome.exit_code, report)
    if ending.is_interrupted:
        return INTERRUPTED_EXIT_CODE
    raise ending.problem or command.find_problem() or command.seller.make_problem(outcome.failure)


def _explain_failure(
    options: Options,
    display: Display,
    consent: FolderConsent,
    payload: SellerPayload,
    output: bytes,
) -> None:
    from econode.exec.deliver.failure_hints import FailureHints, explain_systems  # slow to import

    hints = FailureHints(payload.shipment, consent, options.argv)
    use = payload.candidate.system
    installations = [path for part in use.installations for path in part.targets] if use else []
    for line in hints.explain_failure(output, bool(options.image), installations):
        display.print_status(line)
    explain_systems(display, consent, [payload], output)
