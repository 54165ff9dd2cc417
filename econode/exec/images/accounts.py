"""Works out an image's user as Docker does, from its `USER` and its own /etc/passwd."""

from econode.exec.formats.messages import ACCOUNTS_BYTES_MAX, ImageUser
from econode.exec.images.cache import OpenImage
from econode.exec.images.unpacking import BadImage

_STAND_IN_ID = 1_000
"""Root gets this id. Scripts that find the id 0 try what only the real root may do."""
_ID_MAX = (1 << 31) - 1


def find_account(image: OpenImage) -> ImageUser:
    """Raises BadImage or OSError."""
    users, groups = (_read_table(image, name) for name in (b"etc/passwd", b"etc/group"))
    user, _, group = (image.settings.user or "0").partition(":")
    row = _find_row(users, "0" if user == "root" else user or "0", "user")
    name, uid = row[0], int(row[2])
    gid = int(_find_row(groups, group, "group")[2] if group else row[3] or 0)
    home = image.variables.get("HOME") or row[5] or ("/" if uid else "/root")
    name = name or ("econode" if uid else "root")
    group_name = next((x[0] for x in groups if x[2] == str(gid)), "root" if gid == 0 else name)
    if uid == 0:
        uid, gid = _STAND_IN_ID, gid or _STAND_IN_ID
    # The first line with an id gives its name.
    users.insert(0, [name, "x", str(uid), str(gid), row[4], home, row[6] or "/bin/sh"])
    if not any(x[0] == group_name and x[2] == str(gid) for x in groups):
        groups.insert(0, [group_name, "x", str(gid), ""])
    if (rest := users[1:]) and users[0] == next((x for x in rest if x[2] == str(uid)), None):
        users = rest
    return ImageUser(name, uid, gid, home, _render(users), _render(groups))


def _read_table(image: OpenImage, path: bytes) -> list[list[str]]:
    text = image.read_file(path, ACCOUNTS_BYTES_MAX // 2).decode(errors="replace")
    width, ids = (7, slice(2, 4)) if path.endswith(b"passwd") else (4, slice(2, 3))
    rows = (line.split(":") for line in text.splitlines() if "\0" not in line)
    return [x for x in rows if len(x) == width and all(map(_is_id, x[ids]))]


def _is_id(text: str) -> bool:
    return text.isascii() and text.isdigit() and len(text) <= 10 and int(text) <= _ID_MAX


def _find_row(rows: list[list[str]], wanted: str, kind: str) -> list[str]:
    """A number needs no row of its own."""
    if found := next((row for row in rows if wanted in (row[0], row[2])), None):
        return found
    if _is_id(wanted) or wanted == "root":
        return ["", "x", "0" if wanted == "root" else wanted, "0", "", "", ""]
    raise BadImage(f"it has no {kind} {wanted[:80]!r}, which its USER names", "build it again")


def _render(rows: list[list[str]]) -> bytes:
    return "".join(":".join(row) + "\n" for row in rows).encode()
