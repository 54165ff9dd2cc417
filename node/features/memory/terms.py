"""Cuts notes and questions into the terms of the search index, in any script."""

import re
import unicodedata

VERSION = 1
"""Raise it when `split` changes: stored notes are then indexed anew."""
WORDS_MAX = 32
"""Words of a question that are searched for."""
_PIECES_A_WORD = 4
_COMMON = frozenset(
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
"""Letters that Unicode does not take apart."""
_EMOJI = re.compile(
    "[\U0001f1e6-\U0001f1ff]{2}|[\u2300-\u23ff\u2600-\u27bf\u2b00-\u2bff\U0001f000-\U0001faff]"
)
_NO_LETTER = re.compile(r"[\W_]")


def split(text: str) -> list[str]:
    """The words of a text, without case or accents. Scripts without spaces become overlapping
    pieces, and emoji their numbers, since FTS5 drops symbols."""
    if text.isascii():
        return _ASCII_WORD.findall(text.lower())
    text = _ACCENT.sub("", unicodedata.normalize("NFKD", text).casefold()).translate(_PLAIN)
    text = _EMOJI.sub(_name_emoji, unicodedata.normalize("NFC", text))
    for pattern, sizes in _UNSPACED:
        text = _cut_runs(text, pattern, sizes)
    return _NO_LETTER.sub(_keep_mark, text).split()


def choose_words(question: str) -> list[str]:
    """The words of a question that are worth a search, each once."""
    words = list(dict.fromkeys(split(question)))
    telling = [word for word in words if word not in _COMMON] or words
    is_cut = any(pattern.search(question) for pattern, _ in _UNSPACED)
    return telling[: WORDS_MAX * (_PIECES_A_WORD if is_cut else 1)]


def match_any(words: list[str]) -> str:
    """An FTS5 expression for any of the words of `split`, in which none of them is syntax."""
    return " OR ".join(f'"{word}"' for word in words)


def _name_emoji(found: re.Match[str]) -> str:
    return f" {''.join(f'0u{ord(each)}' for each in found[0])} "


def _keep_mark(found: re.Match[str]) -> str:
    """Vowel signs are parts of words, though not for `re`."""
    return found[0] if unicodedata.category(found[0])[0] == "M" else " "


def _cut_runs(text: str, pattern: re.Pattern[str], sizes: tuple[int, ...]) -> str:
    def cut(found: re.Match[str]) -> str:
        run = found[0]
        pieces = (
            run[i : i + n] for i in range(len(run)) for n in sizes if i == 0 or i + n <= len(run)
        )
        return f" {' '.join(pieces)} "

    return pattern.sub(cut, text)
