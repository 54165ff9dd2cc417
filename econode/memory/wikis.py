"""Reads a folder of Markdown as Obsidian and Logseq do: its pages, tags, headings and links.

Obsidian and Logseq are note-taking apps. The result is used to import such a folder into a shared
memory (`memory_files.py`).
"""

import json
import posixpath
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import unquote

from econode.plain_text import decode

SUFFIXES = (".md", ".markdown")
_WIKI_LINK = re.compile(r"\[\[([^\[\]|#\n]+?)\\?(?:[|#][^\[\]\n]*)?\]\]")
"""Captures `page` in `[[page]]`, `[[page|label]]` and `[[page#heading]]`."""
_PAGE_LINK = re.compile(r"\]\(<?([^()<>#:\n]{1,400}\.md)(?:#[^()\n]*)?>?\)")
"""Captures `page.md` in `[label](page.md#heading)`."""
_INLINE_CODE = re.compile(r"`[^`\n]*`")
_CODE_FENCE = re.compile(r"\s*(`{3,}(?!.*`)|~{3,})")
_HEADING = re.compile(r" {0,3}(#{1,6})\s")
_FRONT_MATTER = re.compile(r"---[ \t]*\n(.*?)\n---[ \t]*(?:\n|\Z)", re.DOTALL)
_FIELD = re.compile(r"^([A-Za-z]+):(.*(?:\n *- .*)*)", re.MULTILINE)
"""A field of front matter: `name: value`, with any `- item` lines below it."""
_PROPERTY = re.compile(r"^(?:- )?([A-Za-z]+)::(.*)", re.MULTILINE)
"""A Logseq property: `name:: value`."""
_LOGSEQ_HIDDEN = re.compile(r"^[ \t{]*:hidden\s*\[([^\]]*)\]", re.MULTILINE)
"""The setting `:hidden ["/archive"]` in Logseq's config.edn."""
_HIDDEN_FOLDERS = ("logseq/bak/", "logseq/version-files/", "node_modules/")


def list_pages(folder: Path) -> tuple[list[Path], list[str]]:
    """Return the Markdown files that Obsidian and Logseq show, and the paths that they hide."""
    pages = []
    skipped = dict[str, None]()
    ignored = _list_ignored(folder)
    for file in sorted(folder.rglob("*")):
        if file.suffix.lower() in SUFFIXES and file.is_file():
            if hidden_prefix := _find_hidden_prefix(file.relative_to(folder).as_posix(), ignored):
                skipped[hidden_prefix] = None
            else:
                pages.append(file)
    return pages, list(skipped)


def _find_hidden_prefix(name: str, ignored: list[str]) -> str | None:
    """The prefix of a file's path that makes it hidden, or None."""
    if match := re.match(r"(?:[^/]*/)*?\.[^/]*/?", name):  # up to the first dotfile: `a/.git/`
        return match[0]
    for part in _HIDDEN_FOLDERS:
        if (offset := f"/{name}".find(f"/{part}")) >= 0:
            return name[:offset] + part
    return next((path for path in ignored if name == path or name.startswith(f"{path}/")), None)


def _list_ignored(folder: Path) -> list[str]:
    """List the paths that the folder's Obsidian or Logseq settings ignore. Settings that cannot be
    read are skipped."""
    paths: list[object] = []
    with suppress(OSError, ValueError, LookupError, TypeError):
        paths += json.loads((folder / ".obsidian/app.json").read_bytes())["userIgnoreFilters"]
    with suppress(OSError, ValueError):
        if match := _LOGSEQ_HIDDEN.search(decode((folder / "logseq/config.edn").read_bytes())):
            paths += re.findall(r'"([^"]*)"', match[1])
    return [path.strip("/") for path in paths if isinstance(path, str)]


def read_properties(text: str) -> dict[str, list[str]]:
    """A page's front matter, or Logseq's properties in its first block, each as a list of
    values."""
    front = _FRONT_MATTER.match(text)
    fields = _FIELD.findall(front[1]) if front else _PROPERTY.findall(text.partition("\n\n")[0])
    properties = {}
    for name, value in fields:
        values = [value] if name == "title" else re.split(r",|\n *- ", value)
        properties[name.lower()] = [
            stripped for raw in values if (stripped := raw.strip(" \t\"'[]#"))
        ]
    return properties


def read_date(properties: Mapping[str, list[str]]) -> datetime | None:
    """A page's `date`, or else `created`, if that is in ISO 8601 and from 1970 on. A time without
    a zone is in UTC, as the days in the search index are."""
    for text in (*properties.get("date", ()), *properties.get("created", ())):
        with suppress(ValueError, OverflowError):
            written = datetime.fromisoformat(text)
            moment = written.replace(tzinfo=written.tzinfo or UTC).astimezone(UTC)
            if moment.timestamp() >= 0:
                return moment
    return None


def list_paragraphs(text: str) -> Iterator[tuple[str, list[str]]]:
    """Each paragraph, with the headings above it. Blank lines end a paragraph, but not inside
    fenced code, nor directly after a heading."""
    lines = list[str]()
    headings = dict[int, str]()
    fence = ""
    has_body = False
    for line in text.split("\n"):
        fence_match = _CODE_FENCE.match(line)
        if fence:
            is_end = (
                fence_match and fence_match[1].startswith(fence) and line.strip() == fence_match[1]
            )
            if is_end:
                fence = ""
        elif fence_match:
            fence = fence_match[1]
            has_body = True
        elif heading := _HEADING.match(line):
            level = len(heading[1])
            headings = {depth: title for depth, title in headings.items() if depth < level}
            headings[level] = line[heading.end() :].strip()
        elif line.strip():
            has_body = True
        elif has_body or not lines:
            yield "\n".join(lines), list(headings.values())
            lines = []
            has_body = False
            continue
        lines.append(line)
    yield "\n".join(lines).rstrip("\n"), list(headings.values())


class LinkResolver:
    """Resolves links between pages. `pages` maps each page's path, without its suffix, to the
    page's properties, such as its title and aliases."""

    def __init__(self, pages: Mapping[str, Mapping[str, list[str]]]) -> None:
        self._paths = {page.casefold(): page for page in pages}
        self._names: dict[str, str] = {}
        for page in sorted(pages, key=lambda path: path.count("/")):  # the shortest path wins
            parts = page.split("/")
            names = ["/".join(parts[start:]) for start in range(len(parts))]
            # Logseq stores the page a/b as a___b.
            names.append(unquote(parts[-1]).replace("___", "/"))
            for name in names:
                self._names.setdefault(name.casefold(), page)
        for page, properties in pages.items():
            for key in ("title", "alias", "aliases"):
                for name in properties.get(key, ()):
                    self._names.setdefault(name.casefold(), page)

    def list_targets(self, page: str, paragraph: str) -> list[str]:
        """List the pages that a paragraph of `page` links to. A link to a missing page is listed by
        its name. Links inside code are ignored."""
        prose = "\n".join(_INLINE_CODE.sub("", line) for line in _list_prose(paragraph))
        wiki = (self._resolve(page, name) for name in _WIKI_LINK.findall(prose))
        paths = (
            self._resolve(page, unquote(link), is_path=True) for link in _PAGE_LINK.findall(prose)
        )
        return list(dict.fromkeys([*wiki, *paths]))

    def _resolve(self, page: str, name: str, *, is_path: bool = False) -> str:
        name = name.strip().removesuffix(".md")
        relative = posixpath.normpath(posixpath.join(posixpath.dirname(page), name))
        for path in (relative, name) if is_path else (name, relative):
            if target := self._paths.get(path.lstrip("/").casefold()):
                return target
        return self._names.get(name.casefold(), name)


def _list_prose(paragraph: str) -> Iterator[str]:
    fence = ""
    for line in paragraph.split("\n"):
        fence_match = _CODE_FENCE.match(line)
        if not fence and not fence_match:
            yield line
        elif fence_match and not fence:
            fence = fence_match[1]
        elif fence_match and fence_match[1].startswith(fence):
            fence = ""
