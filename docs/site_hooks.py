"""MkDocs hooks that let one set of Markdown files serve both the repository and the site.

Pages link to files outside docs/, which MkDocs does not know. These hooks add such files to the
site as repository/PATH and redirect the links. They also expand patterns in the navigation and
write the index of the design decisions.
"""

import posixpath
import re
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Any

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parent.parent
OUTSIDE = "repository/"
DECISIONS = "adr/index.md"
CODE_OR_LINK = re.compile(
    r"^ *```.*?^ *```|`[^`\n]*`|\[(?P<text>[^\]]+)\]\((?P<path>[^)\s#:]+)(?P<anchor>#[^)\s]*)?\)",
    re.M | re.S,
)
"""Matches code too, so that links inside code are skipped; `path` is set for relative links."""


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the index of decisions, the root's pages, and every file that a page links to."""
    pages = files.documentation_pages()
    files.append(File.generated(config, DECISIONS, content=_render_decisions()))
    wanted = [path.name for path in sorted(ROOT.glob("*.md"))]
    wanted += [target for page in pages for target in _list_targets(page)]
    while wanted:
        path = wanted.pop(0)
        uri = _to_site(path)
        if uri.startswith(OUTSIDE) and uri not in files.src_uris and (ROOT / path).is_file():
            added = File.generated(config, uri, abs_src_path=str(ROOT / path))
            files.append(added)
            if added.is_documentation_page():
                wanted += _list_targets(added)
    uris = sorted(page.src_uri for page in files.documentation_pages())
    config.nav = _expand(config.nav, uris, set(_list_entries(config.nav)))
    return files


def on_page_markdown(markdown: str, page: Page, **_: Any) -> str:
    """Point each relative link at its target's path in the site; folders become plain text."""

    def redirect(link: re.Match[str]) -> str:
        if link["path"] is None:
            return link[0]
        target = _resolve(page.file, link["path"])
        uri = _to_site(target)
        if uri != DECISIONS and (ROOT / target).is_dir():
            return link["text"]
        relative = posixpath.relpath(uri, posixpath.dirname(page.file.src_uri) or ".")
        return f"[{link['text']}]({relative}{link['anchor'] or ''})"

    return CODE_OR_LINK.sub(redirect, markdown)


def _to_site(path: str) -> str:
    """Translate a path in the repository into a path in the site."""
    if path == "docs/adr":
        return DECISIONS
    return path.removeprefix("docs/") if path.startswith("docs/") else OUTSIDE + path


def _resolve(page: File, link: str) -> str:
    """Return the repository path that a relative link on this page points to."""
    uri = page.src_uri
    source = uri.removeprefix(OUTSIDE) if uri.startswith(OUTSIDE) else f"docs/{uri}"
    return posixpath.normpath(posixpath.join(posixpath.dirname(source), link))


def _list_targets(page: File) -> list[str]:
    links = CODE_OR_LINK.finditer(page.content_string)
    return [_resolve(page, link["path"]) for link in links if link["path"]]


def _list_entries(nav: Any) -> Iterator[str]:
    if isinstance(nav, str):
        yield nav
        return
    for item in nav.values() if isinstance(nav, dict) else nav:
        yield from _list_entries(item)


def _expand(nav: Any, uris: list[str], named: set[str]) -> Any:
    """Replace each pattern in the navigation by the matching pages that it does not name."""
    if isinstance(nav, str):
        return nav
    if isinstance(nav, dict):
        return {title: _expand(item, uris, named) for title, item in nav.items()}
    expanded = []
    for item in nav:
        if isinstance(item, str) and "*" in item:
            matching = (uri for uri in uris if PurePosixPath("/", uri).match(f"/{item}"))
            expanded += [uri for uri in matching if uri not in named]
        else:
            expanded.append(_expand(item, uris, named))
    return expanded


def _render_decisions() -> str:
    lines = ["# Design decisions", "", "Each record says what was decided, and why.", ""]
    for path in sorted(ROOT.glob("docs/adr/*.md")):
        title = path.read_text(encoding="utf-8").partition("\n")[0].removeprefix("# ")
        lines.append(f"- [{title}]({path.name})")
    return "\n".join(lines) + "\n"
