"""The commands `econode ledger resume` and `rejoin`, for recovery after a restore or a split.

A split means that a committee has two validly signed histories; the node's owner must choose one.
"""

from collections import Counter
from typing import TYPE_CHECKING

from node.commands.asking import YesOption, confirm
from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    hint,
    open_client,
    open_home,
    render_pairs,
    render_table,
    show,
)
from node.ledger.commands.backup import app
from node.machine.local_time import tell_day

if TYPE_CHECKING:
    from node.ledger.recovery.schemas import Recovery
    from node.maintenance.rejoin import Loss

_SHOWN_MAX = 50


@app.command("resume")
def resume(
    yes: YesOption = False,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Go on with this member's ledger, without what other nodes hold.

    A restored founder waits for its partners' newer batches, and a member stops when it finds a
    split of the ledger. This command ends both. It first says what may be lost.

    \b
    Example:
      econode ledger resume
    """
    from node.ledger.recovery import routes

    with open_client(home, committee) as client:
        recovery = client.call(routes.SHOW)
        if "member" not in client.status().roles:
            recovery = client.call(routes.RESUME)  # fails, with the node's explanation
        elif recovery.waiting or any(split.stops for split in recovery.splits):
            confirm(_describe_risk(recovery), "Go on without it?", is_confirmed=yes)
            recovery = client.call(routes.RESUME)
        else:
            hint("this node waits for nobody, so nothing was changed", json)
    show(recovery, json, lambda: render_pairs([("goes on after position", recovery.position)]))


def _describe_risk(recovery: Recovery) -> str:
    from node.ledger.recovery.schemas import describe_awaited

    holders = [describe_awaited(peer) for peer in recovery.awaited]
    holders += [
        f"{split.peer_id} (another history from position {split.position} on)"
        for split in recovery.splits
        if split.stops
    ]
    return (
        f"this node's ledger ends at position {recovery.position}, of {tell_day(recovery.time_ms)}."
        " Every payment, task and new account that only these nodes hold is lost: "
        + (", ".join(holders) or "any partner that joined after the backup")
        + ". Such a node stops when it returns, until its owner runs `econode ledger rejoin`. It"
        " can also prove that this key signed two histories, which burns this node's bond."
    )


@app.command("rejoin")
def rejoin(yes: YesOption = False, home: HomeOption = None, json: JsonOption = False) -> None:
    """After a split of the ledger, take the other node's history.

    Lists the payments and other operations of this node's ledger since the split, and undoes them.
    The list and a copy of the ledger stay in the home. The node must be stopped; at its next start
    it fetches the other history.

    \b
    Example:
      econode ledger rejoin
    """
    import msgspec

    from node.maintenance import rejoin as rejoining

    node_home = open_home(home)
    node_home.check_initialised()
    with node_home.lock():
        split = rejoining.find_split(node_home)
        loss = rejoining.read_loss(node_home, split)
        if not json:
            show(loss, False, lambda: _render_loss(loss))
        risk = (
            f"{split.describe()}. Taking that history undoes the {len(loss.operations)} operations"
            f" of this one from position {split.position} on"
        )
        if not split.is_first:
            risk += ", and earlier ones that can no longer be compared"
        confirm(risk, "Give them up?", is_confirmed=yes)
        folder = rejoining.rejoin(node_home, split, loss)
    show(msgspec.to_builtins(loss) | {"folder": str(folder)}, json, list)  # no text output
    hint(f"the whole list and the former ledger are in {folder}", json)
    hint(
        "next: econode up. A payment that its node sent again is in the other history, too, so"
        " check `econode ledger log` before one is repeated",
        json,
    )


def _render_loss(loss: Loss) -> list[str]:
    rows = [
        (payment.position, tell_day(payment.time_ms), payment.payer, payment.payee, payment.amount)
        for payment in loss.payments[:_SHOWN_MAX]
    ]
    lines = render_table(("position", "time", "payer", "payee", "amount"), rows) if rows else []
    kinds = Counter(operation.kind for operation in loss.operations).most_common()
    pairs = [
        ("lost payments", f"{len(loss.payments)}, of which {len(rows)} are shown"),
        ("lost operations", ", ".join(f"{count} {kind}" for kind, count in kinds) or "none"),
        ("your credits", f"{-loss.credits:+} by undoing them"),
    ]
    return [*lines, *render_pairs(pairs)]
