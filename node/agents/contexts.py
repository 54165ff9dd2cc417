"""Builds the `RunContext` with which this node runs a task as its seller or checker.

The context gives the run the task's buyer and terms, and functions that fetch the task's input
files and store the files that the run returns.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from crdt.facts.tasks import FileRef
from econode.agents.calling import RunFailed
from econode.formats.file_list import NamedFile
from identity.errors import EconodeError, InvalidSeal
from identity.file_sealing import make_result_head
from identity.sealing import HEAD_BYTES
from node.agents.work.context import NO_FILE, NO_TASK, RunContext
from node.agents.work.patience import may_report_failure
from node.place import Place
from node.services.files import FileReplicator, Files
from protocols.ledger.duties import Duty
from protocols.ledger.task_model import Task


def make_context(place: Place, duty: Duty) -> RunContext:
    """The context for the run that `duty`, a pending action of this node, asks for.

    The context is empty if the task has ended meanwhile.
    """
    task = place.chain.state.books.tasks.get(duty.task)
    if task is None:
        return NO_TASK
    files = _TaskFiles(place, task, duty.key)
    return RunContext(
        task.requester, task.terms, files.fetch, files.store, is_owed=not may_report_failure(duty)
    )


class _TaskFiles:
    """Fetches and stores the files of one run.

    If the task is encrypted ("sealed"), `box` holds its key, encrypted for this node.
    """

    def __init__(self, place: Place, task: Task, box: bytes) -> None:
        self._place = place
        self._task = task
        self._box = box
        self._decrypted_keys: tuple[bytes, bytes, dict[bytes, bytes]] | None = None

    async def fetch(self, named: NamedFile) -> Path:
        task = self._task
        file = FileRef(named.root, named.size)
        files = self._place.services[Files]
        if file not in (task.terms.files or ()):
            raise RunFailed(NO_FILE, f"the task's terms do not name the file {named.name}")
        parties = [task.requester, *filter(None, [task.executor])]
        with _as_run_failure(f"cannot get the file {named.name}"):
            path = await files.fetch(file, [self._place], parties, task.requester)
            if not task.terms.sealed:
                return path
            _, _, file_keys = await self._open()
            if (key := file_keys.get(file.root)) is None:
                raise InvalidSeal("the sealed input holds no key for it")
            return await files.open_sealed(file, key, task.id)

    async def store(self, path: Path) -> NamedFile:
        task = self._task
        services = self._place.services
        make_head = None
        with _as_run_failure(f"cannot store the file {path.name}"):
            if task.terms.sealed:
                task_key, input_head, _ = await self._open()
                make_head = partial(make_result_head, task_key, input_head)
            file = await services[Files].keep(path, task.requester, make_head)
        services[Files].used_by_task.setdefault(task.id, set()).add(file)
        if task.executor == self._place.node.key.public:
            services[FileReplicator].returned.setdefault(task.id, set()).add(file)
        return NamedFile(file.root, file.size, path.name)

    async def _open(self) -> tuple[bytes, bytes, dict[bytes, bytes]]:
        """The task's key, the header of its encrypted input, and the keys of its files."""
        if self._decrypted_keys is None:
            node = self._place.node
            blob = await node.blobs.store.get(self._task.input)
            key, keys = node.seals.open_file_keys(self._box, blob)
            self._decrypted_keys = key, blob[:HEAD_BYTES], keys
        return self._decrypted_keys


@contextmanager
def _as_run_failure(message: str) -> Iterator[None]:
    try:
        yield
    except EconodeError as error:
        raise RunFailed(NO_FILE, f"{message}: {error}") from None
    except OSError as error:
        raise RunFailed(NO_FILE, f"{message}: {error.strerror}") from None
