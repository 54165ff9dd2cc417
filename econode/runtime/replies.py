"""The parts of a call's reply beside a plain value: a pickle, an exception's content, and the files
that the call has left."""

import io
import os
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from pathlib import Path, PurePath
from typing import Any

from econode import values
from econode.runtime.function_call import SHARED_FOLDER, TEXT_CHARS_MAX
from econode.runtime.loading import keep
from econode.values.classes import name_class as name_class

LEFT_BYTES_MAX, LEFT_FILES_MAX = 8 << 20, 1_024
"""The files that one call in a sandbox wrote and did not return, and that travel all the same."""


def dump_result(
    value: Any, attach: Callable[[PurePath], int] | None, classes: Collection[str]
) -> bytes:
    """Pickle a value. The buyer's `classes` go by name, and written files by number."""
    import cloudpickle

    class Pickler(cloudpickle.Pickler):  # type: ignore[misc]
        def persistent_id(self, part: Any) -> str | int | None:
            if isinstance(part, type) and name_class(part) in classes:
                return name_class(part)
            if isinstance(part, PurePath) and attach is not None:
                with suppress(values.Unsendable):
                    return attach(part)
            return None

        def reducer_override(self, part: Any) -> Any:
            if isinstance(part, values.Unchecked):
                return keep, (part.value,)
            return super().reducer_override(part)

    Pickler(stream := io.BytesIO(), protocol=5).dump(value)
    return stream.getvalue()


def describe_error(error: BaseException, classes: Collection[str]) -> tuple[str, bytes]:
    """The name of an exception's class, and its arguments and attributes if they can travel."""
    base: Any = next(each for each in type(error).__mro__ if each.__module__ == "builtins")
    _, arguments, *attributes = base.__reduce__(error)
    if isinstance(error, OSError):
        arguments = tuple(os.fspath(x) if isinstance(x, PurePath) else x for x in arguments)
    for parts in ((arguments, dict(*attributes)), (arguments, {})):
        with suppress(values.Unsendable):
            if len(content := values.encode(parts, None, classes)) <= TEXT_CHARS_MAX:
                return name_class(type(error)), content
    return name_class(type(error)), b""


def list_left(folder: Path, returned: Collection[Path]) -> Iterator[Path]:
    """The files in a call's folder that it has not returned, relative to that folder."""
    for parent, folders, names in os.walk(folder):
        folders[:] = sorted(name for name in folders if name != SHARED_FOLDER)
        for path in (Path(parent, name) for name in sorted(names)):
            if (
                not path.is_symlink()
                and path.is_file()
                and path.relative_to(folder) not in returned
            ):
                yield path.relative_to(folder)


def read_left(folder: Path, returned: Collection[Path]) -> dict[str, bytes | None]:
    """Their content by name. The first that is beyond the bounds has None, and is the last."""
    found, room = dict[str, bytes | None](), LEFT_BYTES_MAX
    for path in list_left(folder, returned):
        room -= (folder / path).stat().st_size
        if room < 0 or len(found) == LEFT_FILES_MAX:
            return found | {str(path): None}
        found[str(path)] = (folder / path).read_bytes()
    return found
