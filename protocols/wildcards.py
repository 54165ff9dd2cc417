"""Matches names against patterns in which `*` stands for any text."""


def is_match(pattern: str, name: str) -> bool:
    """Whether `name` matches `pattern`, in which only `*` is special. Patterns come from untrusted
    peers, so this never backtracks.
    """
    if "*" not in pattern:
        return pattern == name
    first, *middle, last = pattern.split("*")
    start = len(first)
    end = len(name) - len(last)
    if start > end or not (name.startswith(first) and name.endswith(last)):
        return False
    for part in middle:
        if (index := name.find(part, start, end)) < 0:
            return False
        start = index + len(part)
    return True
