"""A function that returns its input: the capability that `econode bench calls` sells."""


def echo(data: bytes) -> bytes:
    return data
