"""Removes secrets from text: URL credentials, headers and tokens. Every log line passes through."""

import re
from urllib.parse import unquote, urlsplit

REMOVED = "[removed]"
_URL = re.compile(r"\b([a-z][a-z0-9+.-]*://)([^\s<>\"'`\\]+)", re.IGNORECASE)
_QUERY_VALUE = re.compile(r"=[^&;#]+")
# Matches `Authorization: Bearer abc` or `"api_key": "abc"`. Groups: the name, and the separator.
_NAMED_SECRET = re.compile(
    r"\b((?:proxy-)?authorization|(?:set-)?cookie|[\w-]{0,40}(?:api[-_]?key|token|secret|pass(?:word|wd|phrase)))"
    r"(\\?[\"']?\s*[:=]\s*\\?[\"']?)(?:(?:bearer|basic|digest)\s+)?[^\s\"'\\,;&]+",
    re.IGNORECASE,
)
_BEARER = re.compile(r"\b(bearer|basic)\s+[\w.~+/=-]{16,}", re.IGNORECASE)


def hide_secrets(text: str) -> str:
    """Remove the credentials and the query and fragment values of URLs in `text`, and the values of
    headers and settings with names such as `token` or `password`.
    """
    if "://" in text:
        text = _URL.sub(_hide_in_url, text)
    if "=" in text or ":" in text:
        text = _NAMED_SECRET.sub(rf"\1\2{REMOVED}", text)
    return _BEARER.sub(rf"\1 {REMOVED}", text)


def _hide_in_url(match: re.Match[str]) -> str:
    rest = match[2]
    path_start = next((index for index, char in enumerate(rest) if char in "/?#"), len(rest))
    user, at, host = rest[:path_start].rpartition("@")
    authority = (REMOVED if user else "") + at + host
    query_start = next((index for index, char in enumerate(rest) if char in "?#"), len(rest))
    return (
        match[1]
        + authority
        + rest[path_start:query_start]
        + _QUERY_VALUE.sub(f"={REMOVED}", rest[query_start:])
    )


def show_url(url: str) -> str:
    """A URL for display, without its secrets and without path segments that may be tokens."""
    shown = hide_secrets(url)
    for part in urlsplit(url).path.split("/"):
        if len(part) >= TOKEN_CHARS_MIN:
            shown = shown.replace(part, REMOVED)
    return shown


def list_secrets(url: str) -> set[str]:
    """The parts of a URL that must stay secret, each both percent-encoded and decoded."""
    try:
        parts = urlsplit(url)
        secrets = {parts.username or "", parts.password or "", parts.query, parts.fragment}
    except ValueError:  # not a valid URL: any part of it may be a mistyped secret
        return {url}
    for pair in (*parts.query.split("&"), *parts.fragment.split("&")):
        secrets.add(pair.partition("=")[2])
    secrets |= {part for part in parts.path.split("/") if len(part) >= TOKEN_CHARS_MIN}
    return secrets | {unquote(part) for part in secrets}


TOKEN_CHARS_MIN = 16
"""A path segment of at least this length is treated as a secret token."""
