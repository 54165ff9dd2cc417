"""The version of this program."""

from econode.version import get_version as get_version
