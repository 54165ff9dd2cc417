"""Operations on shared documents: whatever is decoded must fold, and stay editable."""

from identity import schema
from protocols.memory.documents import (
    AuthoredOperation,
    CounterAddition,
    MapEntry,
    Put,
    SharedDocument,
    decode_operation,
)
from protocols.memory.documents_text import Splice, Stretch, TextAnchor

FIRST = AuthoredOperation(bytes(32), b"ann", Splice("t", (), (), "hello"))


def fold(data: bytes) -> None:
    document = SharedDocument(
        [FIRST, AuthoredOperation(b"\1" * 32, b"eve", decode_operation(data))]
    )
    text = document.get_text("t")
    text.make_splice(len(text.value) // 2, len(text.value) // 2, "x")


def make_operations() -> list[bytes]:
    operations = [
        CounterAddition("n", -3),
        Put(
            "m",
            "map",
            (MapEntry("k", '{"a":[1,2.5,null]}', (FIRST.id,)), MapEntry("gone", None, ())),
        ),
        Put("s", "set", (MapEntry('["x"]', "true", ()),)),
        Splice("t", (Stretch(FIRST.id, 1, 3),), (TextAnchor(FIRST.id, 4, True),), "é"),
    ]
    return [schema.encode(each) for each in operations]
