"""Unpacks the archives that the tests keep."""

import tarfile


def extract(tar, folder):
    """Newer Pythons warn without a filter, and Debian 12's has none."""
    tar.extraction_filter = getattr(tarfile, "data_filter", None)
    tar.extractall(folder)
