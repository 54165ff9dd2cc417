"""A git repository with one empty commit, for tools that refuse to start without any."""

import hashlib
import zlib


def make_files() -> dict[bytes, bytes]:
    """The content of each file, by its path in the project."""
    files = {b".git/HEAD": b"ref: refs/heads/main\n"}

    def add_object(kind: bytes, body: bytes) -> bytes:
        content = b"%b %d\0%b" % (kind, len(body), body)
        name = hashlib.sha1(content, usedforsecurity=False).hexdigest().encode()
        files[b".git/objects/%b/%b" % (name[:2], name[2:])] = zlib.compress(content)
        return name

    tree = add_object(b"tree", b"")
    person = b"Econode <econode@localhost> 0 +0000"
    commit = b"tree %b\nauthor %b\ncommitter %b\n\nEmpty\n" % (tree, person, person)
    files[b".git/refs/heads/main"] = add_object(b"commit", commit) + b"\n"
    return files
