"""Lets the market's routes list the prices of direct work, which a later feature knows."""

from abc import ABC, abstractmethod

from node.schemas.direct_prices import DirectPrice


class PriceLister(ABC):
    @abstractmethod
    def list_prices(self) -> list[DirectPrice]: ...
