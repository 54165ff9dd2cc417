"""Arranges the payment of a detached job, so that the user's machine may be off."""

from collections.abc import Callable, Sequence

from econode.exec import routes
from econode.exec.describe.options import Options
from econode.exec.folders.baseline import note_unfetched
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.link import NodeLink
from econode.exec.pack.payload import SellerPayload
from econode.exec.place.candidates import make_advice
from econode.problem import Problem
from econode.text.quantities import DAY_MS, format_count


def arrange_absence(
    options: Options,
    link: NodeLink,
    consent: FolderConsent,
    payloads: Sequence[SellerPayload],
    may_be_off: bool,
    send_rest: Callable[[], bool] | None = None,
) -> None:
    """Cover a detached job, say for how long the user may be away, and print its id.

    `send_rest` returns once the job needs this machine no more; False if it has ended.
    """
    display, short_id = link.display, link.short_id
    history = payloads[0].shipment.project.history
    note_unfetched(history, short_id)
    make_advice(consent, [payload.candidate for payload in payloads]).save(history, short_id)
    try:
        cover = _describe_cover(link.call(routes.COVER, prefix=link.job).lasts_ms)
        if options.budget is not None:
            cover += ", within its budget"
    except Problem as problem:  # the job goes on, so the user needs its id
        cover = f"its cover could not be arranged ({problem.detail}), so it may be frozen"
    display.note_state(None, is_running=True)
    display.print_status(f"later: `econode job logs {short_id}`, `econode job fetch {short_id}`")
    when = "now" if may_be_off else "until then, and once this job has begun"
    if send_rest is None or send_rest():
        display.print_status(f"this machine may be off {when}; {cover}")
    else:
        display.print_status("the job has ended already, and this machine may be off now")
    display.announce_detached(link.job)  # last, where scripts that merge both streams look for it


def _describe_cover(lasts_ms: int | None) -> str:
    if lasts_ms is None or lasts_ms > 6.5 * DAY_MS:
        return "credits for a week of the job are set aside, and the unused ones return"
    minutes = lasts_ms // 60_000
    span = format_count(minutes // 60, "hour") if minutes > 120 else format_count(minutes, "minute")
    return f"the cover lasts only {span} at the full rate, and then the job may wait for you"
