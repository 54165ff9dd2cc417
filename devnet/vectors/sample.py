"""Makes sample values of any protocol struct from its type annotations, for the test vectors.

So a new message type needs no code here. Values respect the bounds in the types: the size "least"
or "most" takes the extremes, and "usual" takes random values. Rules between fields (such as a
deadline after its opening) are left to the vectors that other modules spell out.
"""

import random
from collections.abc import Iterator
from typing import Any, Literal

import msgspec
from msgspec import inspect as types

from identity.schema import list_always

Size = Literal["least", "usual", "most"]
Path = tuple[str | int, ...]
BYTES_USUAL_MAX = 40
ITEMS_USUAL_MAX = 2
TEXT_USUAL_MAX = 12
U63_MAX = (1 << 63) - 1
_PATTERNED = {"^[0-9a-f]*$": "0a"}
_LETTERS = "abcdefghijklmnopqrstuvwxyz"


class Sampler:
    """Draws sample values; the same seed always gives the same values.

    Fields that may be left out are drawn only `with_optional`.
    """

    def __init__(self, seed: str, with_optional: bool = False) -> None:
        self._with_optional = with_optional
        self._random = random.Random(seed)

    def make(self, kind: type[msgspec.Struct], size: Size) -> dict[str, Any] | list[Any]:
        """Make a sample of a struct as plain values: a map with the struct's tag, or an array."""
        info = types.type_info(kind)
        assert isinstance(info, types.StructType)
        return self._make_struct(info, size)

    def _make_struct(self, info: types.StructType, size: Size) -> dict[str, Any] | list[Any]:
        fields = info.fields if self._with_optional else list_always(info)
        values = {each.encode_name: self._make(each.type, size) for each in fields}
        if info.array_like:
            return [*([] if info.tag is None else [info.tag]), *values.values()]
        if info.tag is None:
            return values
        return {str(info.tag_field): info.tag, **values}

    def _make(self, kind: types.Type, size: Size) -> Any:
        match kind:
            case types.IntType():
                return self._make_int(kind, size)
            case types.BytesType():
                return self._random.randbytes(self._choose_size(kind, size, BYTES_USUAL_MAX))
            case types.StrType():
                return self._make_text(kind, size)
            case types.BoolType():
                return size == "most"
            case types.NoneType():
                return None
            case types.LiteralType():
                return self._random.choice(sorted(kind.values, key=str))
            case types.VarTupleType():
                count = self._choose_size(kind, size, ITEMS_USUAL_MAX)
                return [self._make(kind.item_type, size) for _ in range(count)]
            case types.TupleType():
                return [self._make(item, size) for item in kind.item_types]
            case types.StructType():
                return self._make_struct(kind, size)
            case types.UnionType():
                return self._make(self._choose_part(kind, size), size)
        raise TypeError(f"no sample for {kind}")

    def _choose_part(self, kind: types.UnionType, size: Size) -> types.Type:
        parts = [part for part in kind.types if not isinstance(part, types.NoneType)]
        if len(parts) < len(kind.types) and size == "least":
            return types.NoneType()
        return self._random.choice(parts)

    def _make_int(self, kind: types.IntType, size: Size) -> int:
        low = kind.ge or 0
        high = U63_MAX if kind.le is None else kind.le
        if size == "usual":
            return self._random.randint(low, min(high, low + 100_000))
        return int(low if size == "least" else high)

    def _make_text(self, kind: types.StrType, size: Size) -> str:
        count = self._choose_size(kind, size, TEXT_USUAL_MAX)
        letters = _PATTERNED.get(kind.pattern or "", _LETTERS)
        return "".join(self._random.choice(letters) for _ in range(count))

    def _choose_size(
        self, kind: types.BytesType | types.StrType | types.VarTupleType, size: Size, usual_max: int
    ) -> int:
        low = kind.min_length or 0
        high = kind.max_length
        top = max(low, usual_max if high is None else min(high, usual_max))
        if size == "usual":
            return self._random.randint(min(top, max(low, 1)), top)
        return low if size == "least" else top


def list_fields(info: types.Type, value: Any, path: Path = ()) -> Iterator[tuple[Path, Any]]:
    """Yield (path, field) for each field of the sample `value`, depth first."""
    match info:
        case types.StructType():
            for index, field in enumerate(list_always(info), info.tag is not None):
                at: str | int = index if info.array_like else field.encode_name
                yield (*path, at), field
                yield from list_fields(field.type, value[at], (*path, at))
        case types.VarTupleType() if value:
            yield from list_fields(info.item_type, value[0], (*path, 0))
        case types.UnionType() if isinstance(value, dict):
            for part in info.types:
                if isinstance(part, types.StructType) and value.get(part.tag_field) == part.tag:
                    yield from list_fields(part, value, path)
        case types.UnionType() if isinstance(value, list) and value:
            for part in info.types:
                if isinstance(part, types.StructType) and part.tag is not None:
                    yield from list_fields(part, value, path) if part.tag == value[0] else ()
