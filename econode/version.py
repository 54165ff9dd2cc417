"""The version of the installed client."""

from contextlib import suppress

UNKNOWN = "(not installed)"


def get_version() -> str:
    """The installed version, or UNKNOWN if Econode runs from its source folder, uninstalled."""
    from importlib import metadata  # slow to import

    for distribution in ("econode", "econode-client"):
        with suppress(metadata.PackageNotFoundError):
            return metadata.version(distribution)
    return UNKNOWN
