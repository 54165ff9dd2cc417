"""The commands `econode proof get` and `verify`, for proofs that a committee signed a record.

A proof is a file that anybody can verify without a node.
"""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from econode.formats.subject import Subject
from node.commands.common import (
    HomeOption,
    JsonOption,
    hint_check,
    make_app,
    open_client,
    open_home,
    render_pairs,
    render_table,
    show,
)
from node.commands.reading import read_cell_name, read_peer, read_subject

if TYPE_CHECKING:
    from node.ledger.audit.proven import Proven
    from protocols.extras.graphs.receipt import Checked, GraphReceipt

Asked = Subject
DETAIL_CHARS_MAX = 160
_TrustOption = Annotated[
    list[str] | None,
    typer.Option(
        "--trust",
        metavar="NAME",
        help="Also accept a task's proof from this committee, not only from main; repeatable.",
    ),
]

app = make_app("""Get and verify proofs of certified data.

A proof shows that the network's members signed a record, such as a balance or a task's result.
Anybody can verify it offline.
""")


@app.command("get")
def get(
    about: Annotated[Asked, typer.Argument(help="The kind of thing to prove.", show_default=False)],
    name: Annotated[
        str,
        typer.Argument(
            metavar="[ID]",
            help="An id prefix, a PeerId, or the name of a variable, capability or cell. Omit it"
            " for members.",
        ),
    ] = "",
    out: Annotated[Path, typer.Option("--out", metavar="FILE", help="The file to write.")] = Path(
        "proof.json"
    ),
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Fetch a balance, task or other record, with the members' signatures that prove it.

    Needs the running node; the output is the API's response to `?proof=1`. Balances and reputations
    are proven by the latest signed snapshot of the ledger, other records by the latest log entries
    about them.

    \b
    Example:
      econode proof get task 1f2e3d4c --out task.json
      econode proof get account 12D3KooW... --out balance.json
    """
    from node.text.outputs import write_output

    name = _parse_subject_id(about, name)
    needs_id = about != "members"
    if bool(name) != needs_id:
        raise typer.BadParameter(
            "give an ID, except for members: every proof names its record by an ID, but `proof get"
            " members` takes none"
        )
    with open_client(home) as client:
        data = client.prove(about, name)
    write_output(out, data + b"\n")
    summary = {"file": str(out), "bytes": len(data)}
    show(summary, json, lambda: render_pairs(list(summary.items())))
    hint_check("proof verify", out, home, json)


def _parse_subject_id(about: Asked, text: str) -> str:
    if about == "cell":  # cell names are case-sensitive
        return "/".join(filter(None, read_cell_name(text)))
    try:
        if about in ("account", "reputation"):
            return read_peer(text)
        return read_subject(text)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="ID") from None


@app.command("verify")
def verify(
    file: Annotated[
        Path,
        typer.Argument(metavar="FILE", help="A file written by `proof get` or `graph receipt`."),
    ],
    genesis: Annotated[
        Path | None,
        typer.Option(
            "--genesis", metavar="FILE", help="The network's genesis. [the home's genesis]"
        ),
    ] = None,
    anchor: Annotated[
        Path | None,
        typer.Option("--anchor", metavar="FILE", help="Trust this saved anchor's members."),
    ] = None,
    result: Annotated[
        Path | None,
        typer.Option(
            "--result", metavar="FILE", help="Also check that this file is the proven result."
        ),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
    committees: _TrustOption = None,
) -> None:
    """Verify a saved proof of a record, or the receipt for a graph of dependent tasks, offline.

    Needs neither a node nor a ledger.

    Exits with 1 if any byte of it is not backed by a quorum's signatures. Once the network is older
    than its setting `unbonding_ms`, the genesis file is not enough: give an anchor, a recent
    trusted list of the members (`econode ledger verify --light FILE --save-anchor`).

    \b
    Example:
      econode proof verify task.json --genesis genesis.json
    """
    import time

    from node.extras.graphs.receipts import describe_receipt, read_receipt, verify_receipt
    from node.home.folder import read_genesis
    from node.ledger.audit.light_files import read_anchor
    from node.ledger.audit.proof_files import check_result, verify_document
    from node.ledger.audit.proven import TrustRoots
    from protocols.ledger.proofs.light import make_anchor

    trusted_genesis = open_home(home).load_genesis() if genesis is None else read_genesis(genesis)
    trusted = make_anchor(trusted_genesis) if anchor is None else read_anchor(anchor)
    trust = TrustRoots(trusted_genesis, trusted)
    now_ms = time.time_ns() // 1_000_000
    receipt = read_receipt(file)
    if receipt is not None:
        checked = verify_receipt(file, receipt, trust, now_ms, result)
        show(describe_receipt(receipt, checked), json, lambda: _render_receipt(receipt, checked))
        return
    proven = verify_document(file, trust, now_ms, committees or ())
    if result is not None:
        check_result(result, proven)
    show(proven, json, lambda: _render(proven, trusted.committee))


def _render_receipt(receipt: GraphReceipt, checked: Checked) -> list[str]:
    from identity.keys import compute_peer_id

    pairs: list[tuple[str, object]] = [("proof", "sound"), ("about", "a graph of tasks")]
    pairs += [("asked by", compute_peer_id(checked.requester)), ("paid", checked.paid)]
    pairs.append(("signed by", f"{checked.signers} of {checked.members} members"))
    pairs += [(f"{name} gave", digest.hex()) for name, digest in checked.results.items()]
    rows = [
        (name, task.task[:12], task.input[:12], task.output[:12], task.paid)
        for name, tasks in receipt.tasks.items()
        for task in tasks
    ]
    return [*render_pairs(pairs), *render_table(("step", "task", "input", "output", "paid"), rows)]


def _describe_poll(proven: Proven) -> list[tuple[str, object]]:
    (fact,) = proven.facts
    options = fact["terms"]["options"]
    winner = fact["winner"]
    return [
        ("question", fact["terms"]["question"]),
        ("opened by", fact["opener"]),
        ("voted", f"{fact['ballots'] + fact['delegated']} of {fact['voters']}"),
        *(
            ("weight", f"{weight} for {option}")
            for option, weight in zip(options, fact["tally"], strict=True)
        ),
        ("result", "undecided" if winner is None else f"decided: {options[winner]}"),
    ]


def _describe_cell(proven: Proven) -> list[tuple[str, object]]:
    if not proven.facts or proven.facts[0]["kind"] == "cell_ended":
        return [("cell", "there is none")]
    (fact,) = proven.facts
    value = bytes.fromhex(fact["value"]).decode(errors="backslashreplace")
    return [("value", value), ("revision", fact["revision"]), ("written by", fact["account"])]


def _describe_checks(facts: dict[str, Any]) -> str:
    """Describe how a task's result was checked. `facts` are the proof's log events, by kind."""
    if spot := facts.get("spot_checked"):
        fined = "" if spot["checks"] == "spot" else "; they find wrong results, but fine nobody"
        return f"{spot['checks']}{fined}"
    if votes := facts.get("answers_counted"):
        return f"votes: of {len(votes['seats'])}, {votes['sure_ppm'] // 10_000} % by weight agree"
    if judged := facts.get("judged"):
        return f"judged: a panel scored the result {judged['score']} of 100"
    moves = facts["task_ended"]["moves"]
    if payees := {move["target"] for move in moves if move["target"] != move["source"]}:
        return (
            f"full: {len(payees)} agreed with the result, after running it again or as its judges"
        )
    return "none that this proof shows: it proves what was delivered, not that it is right"


def _render(proven: Proven, main: bytes) -> list[str]:
    signed = f"{proven.signers} of {len(proven.members)} members of epoch {proven.epoch}"
    pairs: list[tuple[str, object]] = [("proof", "sound"), ("about", proven.about)]
    if proven.id:
        pairs.append(("id", proven.id))
    if proven.committee != main.hex():
        pairs.append(("committee", proven.committee))
    pairs += [("position", proven.position), ("certified", proven.certified_position)]
    pairs.append(("signed by", signed))
    if proven.item:
        pairs += [("item's input", proven.item.input), ("item's output", proven.item.output)]
    if proven.account is not None:
        account = proven.account
        pairs += [(name, getattr(account, name)) for name in account.__struct_fields__]
    if any(fact["kind"] == "task_ended" and fact["output"] for fact in proven.facts):
        pairs.append(("checks", _describe_checks({fact["kind"]: fact for fact in proven.facts})))
    for fact in proven.facts:
        if fact["kind"] == "answers_counted":
            pairs.append(("voters", "invited by the requester" if "invited" in fact else "drawn"))
            pairs += [("", seat["party"]) for seat in fact["seats"]]
    if proven.about == "cell":
        return render_pairs([*pairs, *_describe_cell(proven)])
    if proven.about == "poll":
        return render_pairs([*pairs, *_describe_poll(proven)])
    lines = render_pairs(pairs)
    for fact in proven.facts:
        fields = [f"{key}={value}" for key, value in fact.items() if key not in ("kind", "moves")]
        lines.append(f"    {fact['kind']} {' '.join(fields)}"[:DETAIL_CHARS_MAX])
    if proven.about == "members":
        lines += [f"    {member}" for member in proven.members]
    return lines
