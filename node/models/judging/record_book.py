"""Stores this node's record of each seller's answers from each model, and the weights of panels."""

from typing import Annotated

import msgspec
import trio

from identity.schema import Key
from node.machine.beat import await_beat
from node.machine.json_files import read_json, write_json
from node.models.judging.record import ModelRecord
from node.place import NodeContext
from node.problem import Problem
from node.services.avoided import ForgivenessListener
from protocols.bounded import put_newest

FILE = "model-records.json"
FILE_BYTES_MAX = 1 << 21
RECORDS_MAX, GRADES_MAX = 1_024, 512
_CHECKS = 2
"""The edition of the checks. The first, of release 0.7.0, could blame an honest server."""
_SAVE_SECONDS = 10.0
_LOSS = "all sellers of models are judged like new ones"


class _File(msgspec.Struct, frozen=True):
    records: Annotated[list[tuple[str, Key, ModelRecord]], msgspec.Meta(max_length=RECORDS_MAX)]
    grades: Annotated[dict[str, str], msgspec.Meta(max_length=GRADES_MAX)] = {}
    checks: int = 1


class ModelRecords(ForgivenessListener):
    def __init__(self, node: NodeContext) -> None:
        self._path = node.home.path / FILE
        self._records: dict[tuple[str, bytes], ModelRecord] = {}
        self.grades: dict[str, str] = {}
        """A model's mark for each of a panel's questions, by a digest of its name and of those."""
        self.to_clear: list[bytes] = []
        """The sellers that earlier checks have reported to others, which is to be taken back."""
        self._is_saved = True
        self._saving = trio.Lock()
        self._warning = ""

    def find(self, model: str, seller: bytes) -> ModelRecord | None:
        return self._records.get((model, seller))

    def open(self, model: str, seller: bytes) -> ModelRecord:
        """The record, which the caller is about to change."""
        record = self.find(model, seller) or ModelRecord()
        put_newest(self._records, (model, seller), record, RECORDS_MAX)
        self._is_saved = False
        return record

    def note_forgiven(self, seller: bytes) -> None:
        """The seller is then judged like a new one."""
        self._records = {key: x for key, x in self._records.items() if key[1] != seller}
        self._is_saved = False

    def note_grade(self, digest: str, marks: str) -> None:
        put_newest(self.grades, digest, marks, GRADES_MAX)
        self._is_saved = False

    def list_keys(self) -> list[tuple[str, bytes]]:
        """The model and the seller of each record, those with a fault first."""
        return sorted(self._records, key=lambda key: (not self._records[key].fault, key))

    async def load(self) -> None:
        try:
            file = read_json(self._path, _File, FILE_BYTES_MAX, _LOSS) or _File([])
        except Problem as problem:
            self._warning = f"{problem.detail}. It will be written again, and {_LOSS}"
        else:
            self._records = {(model, seller): record for model, seller, record in file.records}
            self.grades = file.grades
            if file.checks < _CHECKS and file.records:
                self.to_clear = [x for (_, x), record in self._records.items() if record.reopen()]
                self._is_saved = False

    async def run(self) -> None:
        while True:
            await await_beat(_SAVE_SECONDS)
            await self.leave()

    async def leave(self) -> None:
        async with self._saving:
            if self._is_saved:
                return
            self._is_saved = True
            copies = [(*key, msgspec.structs.replace(x)) for key, x in self._records.items()]
            file = _File(copies, {**self.grades}, _CHECKS)
            try:
                await trio.to_thread.run_sync(write_json, self._path, file)
            except Problem as problem:
                self._is_saved = False
                self._warning = f"{problem.detail}; {problem.remedy}"
            else:
                self._warning = ""

    def list_warnings(self) -> list[str]:
        return [self._warning] if self._warning else []
