"""The version of this program."""

UNKNOWN = "(not installed)"


def get_version() -> str:
    """The installed version, or UNKNOWN if Econode runs from its source folder, uninstalled."""
    from importlib import metadata  # slow to import

    try:
        return metadata.version("econode")
    except metadata.PackageNotFoundError:
        return UNKNOWN
