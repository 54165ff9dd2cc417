"""Declares the feature `models` to the node."""

from node.feature import Feature
from node.features.models.models import keys
from node.features.models.models.handlers import ModelHandlers
from node.features.models.models.permanent import PermanentOffers
from node.features.models.models.response_items import ItemCache
from node.features.models.models.service import ModelService
from node.features.models.models.shelf import Shelf

FEATURE = Feature(
    handlers=ModelHandlers,
    per_node=(Shelf, ModelService, PermanentOffers, lambda _: ItemCache()),
    files={keys.FILE: keys.FILE_BYTES_MAX},
    on_cut={keys.FILE: "holds only keys of model servers"},
    works_light=True,
)
