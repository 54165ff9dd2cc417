"""Declares the feature `names` to the node."""

from node.feature import Feature
from node.home import known_names
from node.home.names import FILE, FILE_BYTES_MAX
from node.membership.names.handlers import NameHandlers
from node.membership.names.service import Naming

_FILES = (FILE, known_names.FILE)

FEATURE = Feature(
    handlers=NameHandlers,
    per_node=(Naming,),
    files=dict.fromkeys(_FILES, FILE_BYTES_MAX),
    on_cut=dict.fromkeys(_FILES, "holds choices of the owner"),
    works_light=True,
)
