"""The bytes of a result, from which a buyer reads the value."""

from typing import Any, TypeVar

from econode.formats.json_values import decode_value

T = TypeVar("T")


class ValueBytes(bytes):
    """A result's bytes, and the value that they hold."""

    @property
    def value(self) -> Any:
        """The seller's return value: text, bytes, or JSON's types. A dataclass or a
        pydantic model is a dict here; `value_as` rebuilds it."""
        return decode_value(self)

    def value_as(self, kind: type[T]) -> T:
        """Read the result as a type of yours, such as a dataclass, a pydantic model or `set[int]`.

        It also reads the JSON that a command or an HTTP service returns.

        Args:
            kind: The type. Nothing that the seller sends chooses a class or runs as code.

        Raises:
            ValueError: The result does not fit the type. The message names the field.
        """
        from econode.formats.typed_json import TypedJson  # pydantic is slow to import

        return TypedJson.of(kind, is_strict=False).read(bytes(self))  # type: ignore[no-any-return]
