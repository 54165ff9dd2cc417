"""Registers the services that publish this node's addresses, store those of its peers, and keep it
connected to the network.
"""

from node.feature import Feature
from node.features.joining.peers import files
from node.features.joining.peers.files import PeerFiles
from node.features.joining.peers.finder import Finder
from node.features.joining.peers.newcomers import Newcomers
from node.features.joining.peers.presence import Presence
from node.features.joining.peers.publisher import Publisher
from node.features.joining.peers.relays import RelayChoice
from node.home import contacts

FEATURE = Feature(
    per_node=(PeerFiles, RelayChoice, Publisher, Finder, Presence, Newcomers),
    files={files.FILE: files.FILE_BYTES_MAX, contacts.FILE: contacts.FILE_BYTES_MAX},
    on_cut={files.FILE: "holds only addresses", contacts.FILE: "holds only addresses"},
    works_light=True,
)
