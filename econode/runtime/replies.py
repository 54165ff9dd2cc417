"""Encodes a call's reply: its value, the pickle of a value that has no safe encoding, or its
exception.

The reply ends with notes, such as the call's prints, which checkers do not compare.

A call is one run of a buyer's function, and a checker is a second machine that runs it again. The
safe encoding is that of `econode.values`, which, unlike a pickle, runs no code when decoded.
"""

import io
import os
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from pathlib import Path, PurePath
from typing import Any

from econode import values
from econode.formats.file_list import FILES_MAX
from econode.runtime.function_call import PICKLED, RETURNED, TEXT_CHARS_MAX, Attachments
from econode.runtime.loading import keep
from econode.values.classes import name_class as name_class
from econode.values.tree import Tree, decode_tree, encode_tree_parts

INLINE_BYTES_MAX = 63 << 20
"""A longer reply might not fit into a result, together with its list of files."""
STORED = "stored"
_STORED_PATH = Path("econode-result.value")


def encode_head(
    value: Any, attach: Attachments, classes: Collection[str], dump: Callable[[], bytes | None]
) -> Tree:
    """Encode a returned value as the head of a reply, which is the part before the notes.

    If the value has no safe encoding, the head holds the reason and the pickle that `dump` returns.
    """
    try:
        return values.describe((RETURNED, value), attach, classes)
    except values.Unsendable as error:
        reason = str(error)
    attach.clear()
    return values.describe((PICKLED, values.Unchecked(reason), values.Unchecked(dump())))


def encode_reply(
    head: Tree, notes: dict[str, Any], attach: Attachments, is_checked: bool
) -> list[bytes]:
    """The parts of a result's body: `head` and the notes, in the format of `function_call.py`."""
    notes["attached"] = list(zip(map(str, attach.files), attach.absolute, strict=True))
    unchecked_notes = values.Unchecked({key: note for key, note in notes.items() if note})
    tree = [*head, values.describe(unchecked_notes)]
    return encode_tree_parts(tree if is_checked else ["unchecked", tree])


def store_if_large(body: list[bytes], attach: Attachments) -> list[bytes]:
    """Move the head of a large reply into a last attached file, and return `(STORED, notes)`.

    The notes stay out of the file, because other sellers compare files byte by byte.
    """
    if sum(map(len, body)) <= INLINE_BYTES_MAX or len(attach.files) == FILES_MAX:
        return body
    tree = decode_tree(b"".join(body))
    reply = tree[1] if tree[0] == "unchecked" else tree
    notes = reply.pop()
    with (attach.folder / _STORED_PATH).open("xb") as file:
        file.writelines(encode_tree_parts(tree))
    attach.files.append(_STORED_PATH)
    return encode_tree_parts(["tuple", STORED, notes])


def dump_result(
    value: Any,
    attach: Attachments | None,
    classes: Collection[str],
    inherited: Mapping[int, str] = {},
) -> bytes:
    """Pickle a returned value for the buyer.

    The classes named in `classes` are pickled as references, since the buyer has them. Files that
    the call wrote are pickled as their index in `attach`. `inherited` maps the `id` of each
    function or class of the buyer's script to its name; these are pickled as references too.
    """
    import cloudpickle

    class Pickler(cloudpickle.Pickler):  # type: ignore[misc]
        def persistent_id(self, part: Any) -> str | int | tuple[str] | None:
            if isinstance(part, type) and name_class(part) in classes:
                return name_class(part)
            if id(part) in inherited:
                return (inherited[id(part)],)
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


def encode_error(error: BaseException, classes: Collection[str]) -> tuple[str, bytes]:
    """Return the name of an exception's class, and its encoded arguments and attributes. Parts that
    are too large or have no safe encoding are left out."""
    base: Any = next(
        ancestor for ancestor in type(error).__mro__ if ancestor.__module__ == "builtins"
    )
    _, arguments, *optional_state = base.__reduce__(error)
    if isinstance(error, OSError):
        arguments = tuple(os.fspath(arg) if isinstance(arg, PurePath) else arg for arg in arguments)
    attributes = dict(optional_state[0]) if optional_state else {}
    for parts in ((arguments, attributes), (arguments, {})):
        with suppress(values.Unsendable):
            if len(content := values.encode(parts, None, classes)) <= TEXT_CHARS_MAX:
                return name_class(type(error)), content
    return name_class(type(error)), b""
