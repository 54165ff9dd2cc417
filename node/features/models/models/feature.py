"""Declares the feature `models` to the node."""

from node.feature import Feature
from node.features.models.models import keys
from node.features.models.models.handlers import ModelHandlers
from node.features.models.models.judging import record_book
from node.features.models.models.judging.reviewer import Reviewer
from node.features.models.models.panels.weights import Weights
from node.features.models.models.permanent import PermanentOffers
from node.features.models.models.response_items import ItemCache
from node.features.models.models.service import ModelService
from node.features.models.models.shelf import Shelf

FEATURE = Feature(
    handlers=ModelHandlers,
    per_node=(
        Shelf,
        record_book.ModelRecords,
        Reviewer,
        Weights,
        ModelService,
        PermanentOffers,
        lambda _: ItemCache(),
    ),
    files={keys.FILE: keys.FILE_BYTES_MAX, record_book.FILE: record_book.FILE_BYTES_MAX},
    on_cut={
        keys.FILE: "holds only keys of model servers",
        record_book.FILE: "a judged answer stays judged",
    },
    works_light=True,
)
