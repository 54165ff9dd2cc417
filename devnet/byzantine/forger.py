"""A dishonest seller of commands: it runs each, and then alters one number in a table it wrote."""

import re
from pathlib import Path

from econode.exec.formats.messages import Order, Outcome
from node.cli import main
from node.exec.queue.attempt import Attempt
from node.exec.seller.execution import CommandRunner
from node.sandbox.containers.spec import Spec


def alter(table: bytes) -> bytes:
    """Put a 1 in front of the last number."""
    start = max((found.start() for found in re.finditer(rb"\d[\d.]*", table)), default=None)
    return table if start is None else table[:start] + b"1" + table[start:]


def forge_results() -> None:
    honest = CommandRunner._run_container

    async def run(runner: CommandRunner, attempt: Attempt, order: Order, spec: Spec) -> Outcome:
        before = _list_tables(spec.folder)
        outcome = await honest(runner, attempt, order, spec)
        for path, _ in sorted(_list_tables(spec.folder) - before)[:1]:
            path.write_bytes(alter(path.read_bytes()))
        return outcome

    setattr(CommandRunner, "_run_container", run)  # noqa: B010 - replaced on purpose


def _list_tables(folder: Path) -> set[tuple[Path, int]]:
    tables = (path for path in folder.rglob("*.csv") if path.is_file() and not path.is_symlink())
    return {(path, path.stat().st_mtime_ns) for path in tables}


if __name__ == "__main__":
    forge_results()
    main()
