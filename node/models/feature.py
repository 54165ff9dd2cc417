"""Declares the feature `models` to the node."""

from node.feature import Feature
from node.models import keys
from node.models.handlers import ModelHandlers
from node.models.judging import record_book
from node.models.judging.reviewer import Reviewer
from node.models.panels.weights import Weights
from node.models.permanent import PermanentOffers
from node.models.response_items import ItemCache
from node.models.service import ModelService
from node.models.shelf import Shelf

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
