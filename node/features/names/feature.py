"""Declares the feature `names` to the node."""

from node.feature import Feature
from node.features.names.handlers import NameHandlers
from node.features.names.service import Naming
from node.home.names import FILE, FILE_BYTES_MAX

FEATURE = Feature(
    handlers=NameHandlers,
    per_node=(Naming,),
    files={FILE: FILE_BYTES_MAX},
    on_cut={FILE: "holds choices of the owner"},
    works_light=True,
)
