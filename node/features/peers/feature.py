"""Registers the services that publish this node's addresses, store those of its peers, and keep it
connected to the network.
"""

from node.feature import Feature
from node.features.peers import files
from node.features.peers.files import PeerFiles
from node.features.peers.finder import Finder
from node.features.peers.publisher import Publisher
from node.home import contacts

FEATURE = Feature(
    per_node=(PeerFiles, Publisher, Finder),
    files={files.FILE: files.FILE_BYTES_MAX, contacts.FILE: contacts.FILE_BYTES_MAX},
    on_cut={files.FILE: "holds only addresses", contacts.FILE: "holds only addresses"},
    works_light=True,
)
