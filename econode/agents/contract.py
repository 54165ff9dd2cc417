"""Reads from a function's annotations how its input and its result become bytes.

A function of text and bytes needs only the standard library; pydantic is imported for the others.
"""

import inspect
import sys
import types
import typing
from collections import abc
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Annotated, Any, Literal, get_args, get_origin

from econode.formats.json_values import MARK, encode_json, encode_value, is_value
from econode.formats.schema_line import Specified, join_specification

if TYPE_CHECKING:
    from econode.formats.typed_json import TypedJson

SCHEMAS_CHARS_MAX = 15_000
"""A specification holds 16,384 characters, and its text needs some."""
_NO_SCHEMAS = Specified("")
_NONE = type(None)
_TEXT_SPELLINGS = (str, "str", "'str'")
_BINARY = (bytes, bytearray, memoryview)
_STREAMS = (
    *(abc.Generator, abc.Iterator, abc.Iterable),
    *(abc.AsyncGenerator, abc.AsyncIterator, abc.AsyncIterable),
)
_VARIADIC = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)


@dataclass(frozen=True, slots=True)
class FunctionContract:
    """The types of a function. `input` and `result` are None where nothing is checked."""

    takes_text: bool = False
    input: "TypedJson | None" = None
    is_named: bool = False
    """Whether the input is an object with a field for each parameter."""
    result: "TypedJson | None" = None
    """For a generator, the type of one item."""
    is_stream: bool = False
    is_result_open: bool = True
    """Whether no type is declared for the result. None is then a forgotten `return`."""
    may_return_none: bool = False
    schemas: Specified = _NO_SCHEMAS

    def bind(self, function: Callable[..., Any], data: bytes) -> Callable[[], Any]:
        """The call of `function` for an input. Raises ValueError if it is not of the type."""
        if self.input is None:
            return partial(function, data.decode() if self.takes_text else data)
        value = self.input.read(data)
        return partial(function, **value) if self.is_named else partial(function, value)

    def encode(self, output: object) -> bytes:
        """The bytes of a result. Raises TypeError or ValueError if it is not of the type."""
        if self.result is not None:
            return self._encode_text_or_value(self.result.simplify(output))
        if isinstance(output, (str, *_BINARY)):
            return self._encode_text_or_value(output)
        if not (self.may_return_none if output is None else self.is_result_open):
            raise TypeError(f"expected bytes or str, got {type(output).__name__}")
        return encode_value(output)

    def encode_piece(self, piece: object, number: int) -> bytes:
        """The bytes of a generator's piece. Values form a list, with a line for each."""
        if self.result is not None:
            return b"%b%b\n" % (b"," if number else b"[", encode_json(self.result.simplify(piece)))
        if not isinstance(piece, (str, *_BINARY)):
            kind = type(piece).__name__
            raise TypeError(f"expected bytes or str, got {kind}; declare Iterator[{kind}]")
        return piece.encode() if isinstance(piece, str) else bytes(piece)

    def encode_end(self, *, is_empty: bool) -> bytes:
        """The bytes that follow a generator's pieces."""
        return b"" if self.result is None else (b"[]" if is_empty else b"]") + MARK

    def _encode_text_or_value(self, output: object) -> bytes:
        if isinstance(output, _BINARY):
            return bytes(output)
        if not isinstance(output, str):
            return encode_value(output)
        data = output.encode()
        is_typed = self.input is not None or self.result is not None
        return encode_value(output) if is_typed and is_value(data) else data


def read_contract(function: Callable[..., Any]) -> FunctionContract:
    """Raises TypeError if the function has a type that cannot travel."""
    try:
        signature = _read_signature(function)
    except (ValueError, TypeError):  # a function written in C may have no signature
        return FunctionContract()
    parameters = list(signature.parameters.values())
    if not parameters:
        raise TypeError("it has no parameter for the input")
    resolve = partial(_resolve, _find_globals(function))
    is_narrowed = _has_narrow_wrapper(function)
    named = [each for each in parameters if each.kind not in _VARIADIC]
    is_named = not is_narrowed and any(
        each.default is each.empty or type(each.default).__name__ == "FieldInfo"
        for each in named
        if each is not parameters[0] or each.kind is each.KEYWORD_ONLY
    )
    taken = _join(named, resolve) if is_named else resolve(parameters[0].annotation)
    is_binary = any(map(_is_binary, _list_choices(taken)))
    # Release 0.7.0 gave bytes to any other spelling, so that needs a schema and thus a new id.
    takes_text = not is_named and parameters[0].annotation in _TEXT_SPELLINGS
    is_typed = not takes_text and not (is_binary and _is_plain(taken))
    try:
        returned = Any if is_narrowed and not is_typed else resolve(signature.return_annotation)
    except TypeError:
        if is_typed:
            raise
        returned = Any  # a function of text may import its annotations for type checkers alone
    is_stream = (get_origin(returned) or returned) in _STREAMS
    if is_stream or get_origin(returned) in (abc.Awaitable, abc.Coroutine):
        returned = (get_args(returned) or (Any,))[0 if is_stream else -1]
    input_type, input_schema = _describe("input", taken) if is_typed else (None, None)
    result_type, schema = (None, None) if _is_plain(returned) else _describe("result", returned)
    if takes_text and schema is not None:  # so that a value is rejected, and not read as text
        input_type = _describe("input", str)[0]
    if schema is not None and is_stream:
        schema = _describe("result", list[returned])[1]  # type: ignore[valid-type]
    schemas = Specified("", input_schema, schema)
    if (size := len(join_specification(schemas))) > SCHEMAS_CHARS_MAX:
        detail = f"its JSON Schemas have {size} characters, and {SCHEMAS_CHARS_MAX} fit"
        raise TypeError(f"{detail}; declare a looser type, such as `dict`")
    choices = list(_list_choices(returned))
    return FunctionContract(
        takes_text=takes_text,
        input=input_type,
        is_named=is_named,
        result=result_type,
        is_stream=is_stream,
        is_result_open=Any in choices or object in choices,
        may_return_none=_NONE in choices,
        schemas=schemas,
    )


def _describe(side: str, kind: Any) -> "tuple[TypedJson, dict[str, Any]]":
    from econode.formats.typed_json import TypedJson

    try:
        typed = TypedJson(kind, is_strict=side == "input")
        return typed, typed.describe("validation" if side == "input" else "serialization")
    except TypeError as error:
        raise TypeError(f"the type of its {side} cannot travel: {error}") from None


def _read_signature(function: Callable[..., Any]) -> inspect.Signature:
    if sys.version_info >= (3, 14):
        from annotationlib import Format

        return inspect.signature(function, annotation_format=Format.FORWARDREF)
    return inspect.signature(function)


def _has_narrow_wrapper(function: Any) -> bool:
    """Whether a decorator takes a single argument, and so supplies any others itself. It may also
    convert the result."""
    while hasattr(function, "__wrapped__"):
        code = getattr(function, "__code__", None)
        is_variadic = code and code.co_flags & (inspect.CO_VARARGS | inspect.CO_VARKEYWORDS)
        if code and not is_variadic and code.co_argcount - inspect.ismethod(function) == 1:
            return True
        function = function.__wrapped__
    return False


def unwrap(function: Callable[..., Any]) -> Any:
    """The plain function behind decorators, `partial` and callable objects."""
    found: Any = inspect.unwrap(function)
    if isinstance(found, partial):
        return unwrap(found.func)
    return found if inspect.isroutine(found) else inspect.unwrap(type(found).__call__)


def _find_globals(function: Callable[..., Any]) -> dict[str, Any]:
    return getattr(unwrap(function), "__globals__", {})


def _resolve(names: dict[str, Any], annotation: Any) -> Any:
    """Evaluate an annotation that may be, or hold, a text."""
    if annotation is inspect.Parameter.empty:
        return Any
    holder = types.SimpleNamespace(__annotations__={"it": annotation})
    try:
        return typing.get_type_hints(holder, names, include_extras=True)["it"]
    except Exception as error:  # an annotation is the user's code
        raise TypeError(f"{error}; define its types in the module, before the function") from None


def _join(parameters: list[inspect.Parameter], resolve: Callable[[Any], Any]) -> Any:
    """A type with a field for each parameter."""
    from pydantic.fields import FieldInfo
    from typing_extensions import TypedDict

    fields: dict[str, Any] = {}
    for each in parameters:
        if each.kind is each.POSITIONAL_ONLY:
            raise TypeError(f"several parameters are passed by name, but {each.name} has none")
        kind = resolve(each.annotation)
        if isinstance(each.default, FieldInfo):
            kind = Annotated[kind, each.default]
        elif each.default is not each.empty:
            kind = typing.NotRequired[kind]
        fields[each.name] = kind
    return TypedDict("Parameters", fields)  # type: ignore[operator]


def _list_choices(kind: Any) -> Iterator[Any]:
    """The members of a union, without their `Annotated`; for a `Literal`, its values' types."""
    origin, arguments = get_origin(kind), get_args(kind)
    if origin in (typing.Union, types.UnionType):
        for argument in arguments:
            yield from _list_choices(argument)
    elif origin is Literal:
        yield from map(type, arguments)
    elif origin is Annotated:
        yield from _list_choices(arguments[0])
    elif inner := getattr(kind, "__supertype__", None) or getattr(kind, "__value__", None):
        yield from _list_choices(inner)  # a `NewType`, or an alias
    else:
        yield Any if isinstance(kind, typing.TypeVar) else kind or _NONE


def _is_binary(kind: Any) -> bool:
    is_buffer = getattr(kind, "__name__", "") in ("Buffer", "ByteString")
    return kind in (Any, object) or is_buffer or _is_subclass(kind, _BINARY)


def _is_plain(kind: Any) -> bool:
    """Whether the type names nothing but text, bytes and None, or says nothing."""
    choices = [each for each in _list_choices(kind) if each is not _NONE]
    is_text = (each is typing.LiteralString or _is_subclass(each, str) for each in choices)
    return all(text or _is_binary(each) for each, text in zip(choices, is_text, strict=True))


def _is_subclass(kind: Any, bases: type | tuple[type, ...]) -> bool:
    return isinstance(kind, type) and issubclass(kind, bases)
