"""The result of capturing a buyer's environment."""

from typing import NamedTuple


class CarriedPackage(NamedTuple):
    """An installed package that no index has. Its `files` are relative to its `site` folder."""

    site: str
    files: list[str]
    scripts: dict[str, str]


class Captured(NamedTuple):
    """`description` is empty if there is nothing to bring. It lacks the packages in `carried`."""

    description: bytes
    carried: dict[str, CarriedPackage]
