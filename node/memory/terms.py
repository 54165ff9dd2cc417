"""Splits notes and questions into the terms of the search index, in any writing system."""

import re
import unicodedata
from collections.abc import Iterator

VERSION = 2
"""The version of the terms. Increase it when `split` changes: stored notes are then indexed anew.
"""
WORDS_MAX = 4_096
"""The most distinct words of a question that are used: half from its start, half from its end."""
_NAME_CHARS_MAX = 200
_SHORT_HASH_CHARS = 7
_IDENTIFIER = re.compile(
    r"(?<![A-Za-z0-9])[A-Za-z0-9]++(?:(?:[._/@-]|::?)[A-Za-z0-9]++)*+(?:\+\+|#(?![A-Za-z0-9]))?"
)
"""Matches a word, or words that punctuation joins into a name, an address or a path."""
_CAMEL_BOUNDARY = re.compile("(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z]{2})")
_HASH = re.compile("(?=[a-f]*[0-9])[0-9a-f]{8,64}")
_PUNCTUATION_CODES = str.maketrans(dict.fromkeys("._/@-:", "0q") | {"+": "0p", "#": "0s"})
"""Encodes punctuation as letters and digits, because FTS5 would split a term there."""
_ENCODED_PUNCTUATION = re.compile("0[qps]")
_STOP_WORDS = frozenset(
    "a an the and or but if of to in on at by for with from as is are was were be been being am do "  # noqa: SIM905
    "does did done have has had having what which who whom whose when where why how this that "
    "these those it its i me my you your he him his she her we us our they them their s t would "
    "could should will can may might about into than then so not no any some there".split()
)
_UNSPACED = (
    (re.compile("[\u3040-\u30ff\u3400-\u9fff\uac00-\ud7af]+"), (1, 2)),
    (re.compile("[\u0e00-\u0eff\u1000-\u109f\u1780-\u17ff]+"), (3,)),
)
"""Scripts without spaces, and the lengths of the pieces that stand for their words: Japanese,
Chinese and Korean; Thai, Lao, Burmese and Khmer."""
_ASCII_WORD = re.compile("[a-z0-9]+")
_ACCENT = re.compile(
    "[\u0300-\u036f\u05b0-\u05bd\u05c1\u05c2\u064b-\u0652\ufe00-\ufe0f\U0001f3fb-\U0001f3ff]"
)
"""Accents, Hebrew and Arabic vowel points, and the styles and skin tones of emoji."""
_PLAIN = str.maketrans(dict(zip("łøđðħŧ\u0131æœþ", [*"loddhti", "ae", "oe", "th"], strict=True)))
"""Plain forms of the letters that Unicode normalisation does not decompose."""
_EMOJI = re.compile(
    "[\U0001f1e6-\U0001f1ff]{2}|[\u2300-\u23ff\u2600-\u27bf\u2b00-\u2bff\U0001f000-\U0001faff]"
)
_NO_LETTER = re.compile(r"[\W_]")


def split(text: str) -> list[str]:
    """The terms of a text: its plain words, followed by extra terms for identifiers such as paths,
    addresses and camel-case names.
    """
    names = (name for name in _IDENTIFIER.findall(text) if len(name) <= _NAME_CHARS_MAX)
    identifiers = (name for name in names if not (name.isalpha() and name[1:].islower()))
    return split_words(text) + [term for name in identifiers for term in _split_identifier(name)]


def _split_identifier(name: str) -> Iterator[str]:
    """The terms that `split_words` misses: `C++` or `10.0.2.1` as a whole, the file in a path, the
    words in `getUserById`, and the short form of a commit's hash."""
    for whole in dict.fromkeys([name, *re.split("[/@:]+", name)]):
        if not whole.isalnum():
            yield whole.lower().translate(_PUNCTUATION_CODES)
    for word in re.split("[^A-Za-z0-9]+", name):
        if _HASH.fullmatch(word.lower()):
            yield word[:_SHORT_HASH_CHARS].lower()
        elif len(camel_parts := _CAMEL_BOUNDARY.split(word)) > 1:
            yield from map(str.lower, camel_parts)


def split_words(text: str) -> list[str]:
    """Split a text into words, without case or accents. Text in a script without spaces is cut into
    overlapping pieces. Emoji are replaced by their code points, since FTS5 drops symbols.
    """
    if text.isascii():
        return _ASCII_WORD.findall(text.lower())
    text = _ACCENT.sub("", unicodedata.normalize("NFKD", text).casefold()).translate(_PLAIN)
    text = _EMOJI.sub(_encode_emoji, unicodedata.normalize("NFC", text))
    for pattern, sizes in _UNSPACED:
        text = _split_into_ngrams(text, pattern, sizes)
    return _NO_LETTER.sub(_blank_unless_vowel_sign, text).split()


def choose_words(question: str) -> list[str]:
    """The words of a question that are worth a search. An identifier with punctuation is listed
    three times, so that it outweighs its parts; any other word is listed once."""
    words = list(dict.fromkeys(split(question)))
    keywords = [word for word in words if word not in _STOP_WORDS] or words
    half = WORDS_MAX // 2
    if len(keywords) > WORDS_MAX:
        keywords = keywords[:half] + keywords[-half:]
    return keywords + [word for word in keywords if _ENCODED_PUNCTUATION.search(word)] * 2


def match_any(words: list[str]) -> str:
    """An FTS5 query that matches any of the words, each quoted so that it is not read as syntax."""
    return " OR ".join(f'"{word}"' for word in words)


def _encode_emoji(match: re.Match[str]) -> str:
    return f" {''.join(f'0u{ord(character)}' for character in match[0])} "


def _blank_unless_vowel_sign(match: re.Match[str]) -> str:
    """Replace a character that is no letter by a space, but keep a vowel sign: it is part of its
    word, although `re` does not count it as a letter.
    """
    return match[0] if unicodedata.category(match[0])[0] == "M" else " "


def _split_into_ngrams(text: str, pattern: re.Pattern[str], sizes: tuple[int, ...]) -> str:
    def cut(match: re.Match[str]) -> str:
        run = match[0]
        pieces = (
            run[i : i + size]
            for i in range(len(run))
            for size in sizes
            if i == 0 or i + size <= len(run)
        )
        return f" {' '.join(pieces)} "

    return pattern.sub(cut, text)
