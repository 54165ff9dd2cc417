"""Markers, which stand for the placeholders while a command is analysed.

A marker is a plain word in every language, and has the number of one occurrence of a placeholder.
"""

import re

MARKER = re.compile(r"xEcn([0-9]+)ncEx")


def make_marker(number: int) -> str:
    return f"xEcn{number}ncEx"


def list_markers(text: str) -> list[int]:
    return [int(number) for number in MARKER.findall(text)]
