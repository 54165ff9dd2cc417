"""Parses the numbers, durations and sizes that users type, for all commands.

A spelling that depends on the locale, such as 1.000, is refused with both of its meanings. The
tables in docs/reference/input.md serve as this module's tests.
"""

import re
import unicodedata
from collections.abc import Mapping

WHOLE_MAX = (1 << 63) - 1
DAY_MS = 86_400_000
_TEXT_CHARS_MAX = 80
_GROUPED = re.compile(r"[1-9][0-9]{0,2}([ '.,])[0-9]{3}(?:\1[0-9]{3})*")
_UNDERSCORES = re.compile(r"[0-9]+(?:_[0-9]+)*")
_CENTS = re.compile(r"(.*[0-9])([.,])0{1,2}")
"""Matches a spreadsheet's 250.00: one or two zeros cannot be a group of thousands."""
_AMBIGUOUS = re.compile(r"([1-9][0-9]{0,2})[.,]([0-9]{3})")
_INVISIBLE = " \u200b\u200e\u200f\u202a\u202b\u202c\u2060\u2066\u2067\u2068\u2069\ufeff"
"""Invisible characters that are stripped from the ends of copied text.

In the middle of a text they are kept, so the text is refused. Characters that would reverse the
order of the digits are never stripped.
"""
_TO_ASCII = (
    {code: code - 0xFEE0 for code in range(0xFF01, 0xFF5F)}  # full-width forms of ASCII
    | dict.fromkeys(map(ord, "\u2010\u2011\u2012\u2013\u2212"), "-")
    | dict.fromkeys(map(ord, "\u2019\u02bc"), "'")
)

_MS_BY_UNIT = {
    ("ms", "millisecond", "milliseconds"): 1,
    ("s", "sec", "secs", "second", "seconds"): 1_000,
    ("m", "min", "mins", "minute", "minutes"): 60_000,
    ("h", "hr", "hrs", "hour", "hours"): 3_600_000,
    ("d", "day", "days"): DAY_MS,
    ("w", "week", "weeks"): 7 * DAY_MS,
}
_BYTES_BY_UNIT = {
    ("B", "byte", "bytes"): 1,
    ("kB", "KB", "kb"): 10**3,
    ("MB", "mb"): 10**6,
    ("GB", "gb"): 10**9,
    ("TB", "tb"): 10**12,
    ("KiB", "kib"): 1 << 10,
    ("MiB", "mib"): 1 << 20,
    ("GiB", "gib"): 1 << 30,
    ("TiB", "tib"): 1 << 40,
}
_PART = re.compile(r"([0-9][0-9 '.,_]*?) ?([A-Za-z]+) ?")


class Unclear(ValueError):
    """Raised for an invalid or ambiguous quantity; the message says what to write instead."""


def tidy(text: str) -> str:
    """Clean up copied text: strip blanks and invisible characters from its ends, and convert
    full-width or typographic digits, blanks and signs to ASCII.
    """
    blanks = "".join(" " if c.isspace() else c for c in text)
    return "".join(str(unicodedata.decimal(c, c)) for c in blanks.translate(_TO_ASCII)).strip(
        _INVISIBLE
    )


def read_whole(text: str, least: int = 0, most: int = WHOLE_MAX) -> int:
    """A whole number from `least` to `most`. Raises Unclear."""
    cleaned = tidy(text)
    sign = -1 if cleaned.startswith("-") else 1
    value = sign * _read_digits(cleaned.removeprefix("-" if sign < 0 else "+"), text)
    if not least <= value <= most:
        bound = f"at least {least}" if value < least else f"at most {most}"
        raise Unclear(f"{_quote(text)} is out of range: {bound}")
    return value


def _read_digits(cleaned: str, text: str) -> int:
    if not cleaned:
        raise Unclear("the value is empty: give a whole number such as 250")
    if len(cleaned) > _TEXT_CHARS_MAX:
        raise Unclear(f"{_quote(text)} is too long for a number")
    if ambiguous := _AMBIGUOUS.fullmatch(cleaned):
        whole, rest = ambiguous.groups()
        raise Unclear(
            f"{_quote(text)} could mean {whole}{rest} or {_format_decimal(whole, rest)}:"
            f" write {whole}{rest}"
            f" or {_format_decimal(whole, rest)}"
        )
    cents = _CENTS.fullmatch(cleaned)
    whole, point = (cents[1], cents[2]) if cents else (cleaned, "")
    grouped = _GROUPED.fullmatch(whole)
    if grouped and grouped[1] != point:
        return int(re.sub(r"[^0-9]", "", whole))
    if not _UNDERSCORES.fullmatch(whole):
        raise Unclear(f"{_quote(text)} is not a whole number{_suggest(cleaned)}")
    return int(whole)


def _format_decimal(whole: str, rest: str) -> str:
    """Format the decimal number `whole`.`rest` without trailing zeros."""
    rest = rest.rstrip("0")
    return f"{whole}.{rest}" if rest else whole


def _suggest(cleaned: str) -> str:
    """The end of an error message: the digits for a whole number such as 1e6, or an example."""
    scientific = re.fullmatch(r"([0-9]{1,18})(?:[.,]([0-9]{1,18}))?[eE]\+?([0-9]{1,2})", cleaned)
    if scientific:
        whole, fraction, exponent = scientific.groups(default="")
        zeros = int(exponent) - len(fraction)
        if zeros >= 0:
            return f": write {int(whole + fraction) * 10**zeros}"
    return " such as 250"


def read_duration(text: str, least_ms: int = 1, most_ms: int = 30 * DAY_MS) -> int:
    """Milliseconds of `500ms`, `90 s`, `1h30m`, `1.5h` or `1d`. Raises Unclear."""
    value = _read_parts(text, _MS_BY_UNIT, "a duration such as 500ms, 60s, 5m, 1h30m or 1d")
    if not least_ms <= value <= most_ms:
        bound = f"at least {render_duration(least_ms)}"
        if value > most_ms:
            bound = f"at most {render_duration(most_ms)}"
        raise Unclear(f"{_quote(text)} is out of range: {bound}")
    return value


def read_size(text: str) -> int:
    """Parse a size in bytes: `10MB` (powers of 1000), `10 MiB` (of 1024) or a plain number.

    Raises Unclear.
    """
    cleaned = tidy(text)
    if re.fullmatch(r"[+-]?[0-9 '.,_]*", cleaned):
        return read_whole(text)
    short = re.fullmatch(r"([0-9 '.,_]+?) ?([kKmMgGtT])", cleaned)
    if short:
        number = short[1]
        unit = short[2].upper()
        raise Unclear(
            f"{_quote(text)} could mean {number}{unit}B or {number}{unit}iB: write one of them"
        )
    return _read_parts(text, _BYTES_BY_UNIT, "a size such as 500kB, 10MB or 10MiB")


def _read_parts(text: str, units: Mapping[tuple[str, ...], int], example: str) -> int:
    """Add up numbers with units, as in 1h30m. Larger units must come first, and each only once."""
    cleaned = tidy(text)
    total = 0
    offset = 0
    factors = {name: factor for names, factor in units.items() for name in names}
    previous_factor = max(factors.values()) + 1
    while offset < len(cleaned) <= _TEXT_CHARS_MAX:
        part = _PART.match(cleaned, offset)
        factor = 0 if part is None else factors.get(part[2], 0)
        if part is None or not 0 < factor < previous_factor:
            break
        total += _multiply(part[1].strip(), part[2], factor, text)
        previous_factor = factor
        offset = part.end()
    if not cleaned:
        raise Unclear(f"the value is empty: give {example}")
    if offset < len(cleaned):
        raise Unclear(f"{_quote(text)} is not {example}")
    return total


def _multiply(number: str, unit: str, factor: int, text: str) -> int:
    """Multiply `number`, which may have decimal places, by its unit's `factor`. Raises Unclear."""
    if ambiguous := _AMBIGUOUS.fullmatch(number):
        whole, rest = ambiguous.groups()
        raise Unclear(
            f"{_quote(text)} could mean {whole}{rest} {unit} or"
            f" {_format_decimal(whole, rest)} {unit}: write"
            " one of them"
        )
    decimals = re.fullmatch(r"([0-9]+)[.,]([0-9]+)", number)
    if decimals is None:
        return _read_digits(number, text) * factor
    whole, fraction = decimals.groups()
    value, remainder = divmod(int(whole + fraction) * factor, 10 ** len(fraction))
    if remainder:
        raise Unclear(
            f"{_quote(text)} is too precise: it has more decimal places than this setting can hold"
        )
    return int(value)


def render_duration(value_ms: int) -> str:
    """Format a duration in the fewest parts, such as 1h30m, as `read_duration` reads it."""
    text = ""
    for names, factor in sorted(_MS_BY_UNIT.items(), key=lambda item: -item[1]):
        count, value_ms = divmod(value_ms, factor)
        text += f"{count}{names[0]}" if count else ""
    return text or "0s"


def _quote(text: str) -> str:
    return repr(text if len(text) <= _TEXT_CHARS_MAX else f"{text[:_TEXT_CHARS_MAX]}…")


def format_cost(credits: float) -> str:
    """Credits with two decimals. Halves are rounded up, as on the dashboard."""
    hundredths = (round(credits * 1_000_000) + 5_000) // 10_000
    return f"{hundredths / 100:.2f}"


def format_count(count: int, noun: str) -> str:
    plural = "" if count == 1 else "s"
    return f"{count} {noun}{plural}"
