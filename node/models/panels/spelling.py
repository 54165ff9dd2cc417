"""Gives answers that differ only in their form one spelling. It does no I/O."""

import re
import unicodedata
from contextlib import suppress

import msgspec

_FENCE = re.compile(r"\A```\w*\n(.*)\n```\Z", re.DOTALL)
_MEANINGFUL_FORMS = ("<super>", "<sub>", "<fraction>", "<font>")
"""A raised digit is no plain one, and neither is a letter in a font of mathematics."""
_SIGNS = str.maketrans(
    dict.fromkeys("“”„‟«»「」『』〝〞", '"')
    | dict.fromkeys("\u2018\u2019\u201a\u201b\u2039\u203a\u02bc", "'")
    | dict.fromkeys("。।\u06d4\u0589።", ".")
    | dict.fromkeys("\u2212\u2010\u2011", "-")
    | dict.fromkeys("\u200b\ufeff\u00ad\ufe0f")
)
_FINAL_STOP = re.compile(r"(?<=[^.])\.{1,3}\Z|(?<=[^\d!])!{1,3}\Z")
_FACTORIAL = re.compile(r"(?<![^\W\d_])[a-z]!\Z|\)!\Z")
_AROUND = ('"', "'", "`", "***", "**", "*")
_LAYERS_MAX = 8
_CHARS_MAX = 50_000
"""A longer answer is compared as it is, since this runs in the node's event loop."""


def normalize(text: str) -> str:
    """Capitals, spaces, Unicode's forms, JSON's layout and what only surrounds it do not count."""
    if len(text) > _CHARS_MAX:
        return text.strip()
    text = unicodedata.normalize("NFC", text.translate({ord(x): _simplify(x) for x in set(text)}))
    text = _FENCE.sub(r"\1", text.strip())
    if text.startswith(("{", "[")):
        with suppress(ValueError, RecursionError):
            return msgspec.json.encode(msgspec.json.decode(text), order="sorted").decode()
    text = " ".join(text.translate(_SIGNS).split())
    for _ in range(_LAYERS_MAX):
        if not _FACTORIAL.search(text[-3:]):
            text = (text[:-4] + _FINAL_STOP.sub("", text[-4:])).strip()
        text = _unwrap(text)
    return text.casefold()


def _simplify(char: str) -> str:
    is_meaningful = unicodedata.decomposition(char).startswith(_MEANINGFUL_FORMS)
    return char if is_meaningful else unicodedata.normalize("NFKC", char)


def _unwrap(text: str) -> str:
    """A sign counts unless it stands on both sides of something else, so `C*` is not `C`."""
    for sign in _AROUND:
        inner = text[len(sign) : -len(sign)].strip()
        if text.startswith(sign) and text.endswith(sign) and inner.strip(sign):
            return inner
    return text
