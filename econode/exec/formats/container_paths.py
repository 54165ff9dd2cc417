"""The paths of a command's container, which its buyer and its seller both check."""

SYSTEM_FOLDERS = ("/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32")
HIDDEN_FOLDERS = ("/usr/src", "/usr/local/src", "/usr/local/etc", "/usr/local/var")
"""The parts of SYSTEM_FOLDERS that hold the owner's own files. A container sees them empty."""
BASE_PARTS = (*SYSTEM_FOLDERS, "/etc", "/var")
"""The parts of a buyer's system that are mounted like an image. Its others are installations."""
HOME = "/run/container/home"
STAYED = "/run/container/stayed"
"""Has a placeholder for each of `ListedSystem.stayed`, named by its position there."""
REPLACED_ETC_FILES = ("passwd", "group", "hosts", "hostname", "nsswitch.conf", "ld.so.preload")
"""A seller covers these files of an image with its own."""
_RESERVED = (*SYSTEM_FOLDERS, "/etc", "/proc", "/sys", "/dev", "/run/container")
_LONGEST_PATH = 2_048
_LONGEST_NAME = 255


def is_within(path: str, *folders: str) -> bool:
    """Whether the normalised `path` is one of `folders`, or below one."""
    return any(f"{path}/".startswith(f"{folder}/") for folder in folders)


def is_system_path(path: str) -> bool:
    """Whether every container sees the host's file at this normalised path."""
    return is_within(path, *SYSTEM_FOLDERS) and not is_within(path, *HIDDEN_FOLDERS)


def find_part_obstacle(path: str) -> str:
    """Like `find_mount_obstacle`, for a part of a buyer's system."""
    if path in (*BASE_PARTS, "/usr/local", "/"):
        return ""
    is_in_home = path.startswith(f"{HOME}/")
    return find_mount_obstacle(path.replace(HOME, "/home", 1) if is_in_home else path)


def find_mount_obstacle(path: str) -> str:
    """Why nothing can be mounted at `path`, with a remedy; empty if something can."""
    remedy = "move the folder to a path such as /home/you/project"
    shown = repr(path[:200])
    names = path.split("/")[1:]
    if not path.startswith("/") or {"", ".", ".."}.intersection(names):
        return f"expected an absolute path below /, without . or .., got {shown}; {remedy}"
    if any(char < " " or "\ud800" <= char <= "\udfff" for char in path):
        return f"expected a path in UTF-8 without control characters, got {shown}; {remedy}"
    if len(path.encode()) > _LONGEST_PATH or any(
        len(name.encode()) > _LONGEST_NAME for name in names
    ):
        expected = f"at most {_LONGEST_PATH} bytes in a path and {_LONGEST_NAME} in a name"
        return f"expected {expected}, got {shown}; {remedy}"
    if is_within(path, *HIDDEN_FOLDERS):
        return ""
    for folder in _RESERVED:
        if is_within(path, folder) or is_within(folder, path):
            return f"expected a path apart from the system's {folder}, got {shown}; {remedy}"
    return ""
