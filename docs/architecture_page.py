"""Renders the table of folders in ARCHITECTURE.md. The rest of that page is written by hand."""

from pathlib import Path

from node.features import GROUPS

ROOT = Path(__file__).resolve().parent.parent
MARK = "<!-- `make generate` writes the rest of this page, from docs/architecture_page.py. -->"
FOLDERS = {
    "econode": {
        "base": "formats schemas text machine project",
        "the client; tasks": "client jobs selling",
        "`exec`": "exec folders environments images system",
        "the Executor": "pool runtime values",
        "MCP, A2A": "gateways",
    },
    "crdt": {"the schema of facts": "facts"},
    "protocols": {
        "ordering and credits": "pbft economy briefs growth successor",
        "markets": "auction agents ranking votes forecast anomalies",
        "direct work": "calls runs files machines memory",
        "extras": "actors ask graphs",
    },
    "node": {
        "base": "machine text logger home",
        "network": "links nearby replication",
        "ledger": "ledger consensus audit light",
        "running work": "agents work native containers folders systems environments scripts",
        "API": "api routes schemas grants services dashboard",
        "command line": "commands client",
        "operation": "monitoring maintenance",
        "see below": "features",
    },
}
"""By package, then by group: its folders. The groups of features are folders themselves."""


def _list_folders(package: str) -> list[str]:
    """The folders that hold source, as opposed to those with only stale byte code."""
    files = (file for suffix in ("py", "html") for file in (ROOT / package).glob(f"*/*.{suffix}"))
    return sorted({file.parent.name for file in files})


def _check_grouped(package: str, grouped: list[str]) -> None:
    found = _list_folders(package)
    if sorted(grouped) != found:
        names = ", ".join(f"{package}/{name}" for name in sorted(set(grouped) ^ set(found)))
        raise SystemExit(
            f"expected each folder of {package}/ in one group, but {names or 'one'} is not;"
            " edit FOLDERS in docs/architecture_page.py, or GROUPS in node/features.py"
        )


def render() -> str:
    """Return the whole page. Ends the program if a folder belongs to no group."""
    rows = []
    for package, groups in FOLDERS.items():
        _check_grouped(package, " ".join(groups.values()).split())
        rows += [(package, group, names.split()) for group, names in groups.items()]
    _check_grouped("node/features", list(GROUPS))
    rows += [("node/features", f"`{x}/`", _list_folders(f"node/features/{x}")) for x in GROUPS]
    lines = [f"| `{package}/` | {group} | {', '.join(names)} |" for package, group, names in rows]
    written, _, _ = (ROOT / "ARCHITECTURE.md").read_text().partition(MARK)
    return "\n".join([written + MARK, "", "| in | group | folders |", "|---|---|---|", *lines, ""])
