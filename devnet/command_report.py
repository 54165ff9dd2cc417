"""The report on a devnet's first command, as JSON fields and as text."""

import textwrap

import msgspec

from econode.text.quantities import format_count

TYPED = "econode exec -- python3 train.py"
_LABEL_COLUMNS = 14
_COLUMNS = 80


class CommandReport(msgspec.Struct, kw_only=True):
    """The field `command` of a devnet's summary. Nodes are named as `node-3`.

    Each stage fills in its fields, so those after a `failure` keep their defaults.
    """

    skipped: str = ""
    """The reason why the command was skipped. A skipped command does not fail the devnet."""
    failure: str = ""
    buyer: str = ""
    seller: str = ""
    bids: tuple[str, ...] = ()
    """As `econode job show` lists them: the winner's comes first, and ends with why it won."""
    output: str = ""
    files: tuple[str, ...] = ()
    folder: str = ""
    """Where the `files` stay after the devnet has ended."""
    cost: float = 0.0
    paid: int = 0
    """The whole credits that the committee has moved to the seller."""
    position: int | None = None
    """The batch that completed the payment."""
    ledgers: int = 0
    """The number of ledger files that hold the payment."""
    observer: str = ""
    """The node that bought nothing, and whose view of the seller the scores are."""
    score_before_ppm: int = 0
    score_ppm: int | None = None
    seconds: float = 0.0
    check: str = ""
    """With a liar the command is checked, and this is the verdict."""
    liar: str = ""
    """The seller that the check has caught."""
    later_buyer: str = ""
    later_seller: str = ""
    """A node that has only heard of the lie, and the winner of its next auction."""
    later_reason: str = ""


def render_report(report: CommandReport) -> list[str]:
    """The report in 80 columns. Only a long path may exceed them."""
    return render_rows(_list_rows(report))


def render_rows(rows: list[tuple[str, str]]) -> list[str]:
    """Wrap each text beside its label. A row without a text is left out."""
    lines = []
    for label, text in rows:
        lines += textwrap.wrap(
            text,
            _COLUMNS,
            initial_indent=label.ljust(_LABEL_COLUMNS),
            subsequent_indent=" " * _LABEL_COLUMNS,
            break_long_words=False,
            break_on_hyphens=False,
        )
    return lines


def _list_rows(report: CommandReport) -> list[tuple[str, str]]:
    if report.skipped:
        return [("command", f"skipped: {report.skipped}")]
    typed = TYPED.replace(" -- ", " --check -- ") if report.check else TYPED
    rows = [("command", f"{report.buyer} runs `{typed}`")]
    if report.bids:
        # Each bid begins with its price and its wait.
        bids = [", ".join(bid.split(", ")[:2]).partition("bid of ")[2] for bid in report.bids]
        rows += [("" if index else "bids", bid) for index, bid in enumerate(bids)]
        winner = bids[0].partition(":")[0]
        rows.append(("winner", f"{winner}, since {report.bids[0].rpartition('; ')[2]}"))
    rows.append(("check", report.check))
    rows.append(("output", report.output))
    if report.folder:
        rows.append(("came back", f"{' and '.join(report.files)}, equal to a local run's"))
        rows.append(("", f"see {report.folder}"))
    if report.ledgers:
        paid = format_count(report.paid, "credit")
        rows.append(("payment", f"{paid} from {report.buyer} to {report.seller}"))
        where = f"ordered by PBFT in batch {report.position}, and in all {report.ledgers} ledgers"
        rows.append(("", where))
    if report.score_ppm is not None:
        scores = f"{report.score_before_ppm / 1e6:.3f}, and now at {report.score_ppm / 1e6:.3f}"
        rows.append(("reputation", f"{report.observer} bought nothing, but has heard by gossip"))
        rows.append(("", f"of this work: it scored {report.seller} at {scores}"))
    if report.later_seller:
        heard = f"{report.later_buyer} has heard of the lie by gossip. Its own command goes to"
        rows.append(("next auction", f"{heard} {report.later_seller}, since {report.later_reason}"))
    rows.append(("FAILED", report.failure))
    return rows
