"""Commands of the text scenarios about cells.

write NAME OWNER/CELL VALUE [expected=N lasts_ms=N]    VALUE `-`: delete it
writer OWNER NAME [no]                                 may write the owner's cells, or no longer
prepay NAME TO AMOUNT
cells
"""

from typing import Any

from protocols.ledger.operations.cells import NameWriter, Prepay, WriteCell


class CellCommands:
    """A part of the scenarios' runner, which has `world`, `words` and `submit`."""

    world: Any
    words: Any
    submit: Any

    def do_write(
        self, name: str, cell: str, value: str, expected: str = "", lasts_ms: str = "0"
    ) -> list[str]:
        owner, _, path = cell.partition("/")
        body = WriteCell(
            owner=self.world.keys[owner],
            name=path,
            value=None if value == "-" else value.encode(),
            expected=int(expected) if expected else None,
            lasts_ms=int(lasts_ms),
        )
        return self.submit(name, body)

    def do_writer(self, owner: str, name: str, change: str = "") -> list[str]:
        return self.submit(owner, NameWriter(self.world.keys[name], change != "no"))

    def do_prepay(self, name: str, to: str, amount: str) -> list[str]:
        return self.submit(name, Prepay(self.world.keys[to], bytes(16), int(amount)))

    def do_cells(self) -> list[str]:
        return [
            f"{self.words[cell.owner]}/{cell.name} = {cell.value.decode()} by "
            f"{self.words[cell.holder]}, revision {cell.revision}, ends {cell.ends_ms}"
            for cell in self.world.state.books.cells
        ] or ["none"]
