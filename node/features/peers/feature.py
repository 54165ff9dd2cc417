"""Registers the services that publish this node's addresses, store those of its peers, and keep it
connected to the network.
"""

from node.feature import Feature
from node.features.peers import files
from node.features.peers.files import PeerFiles
from node.features.peers.finder import Finder
from node.features.peers.newcomers import Newcomers
from node.features.peers.presence import Presence
from node.features.peers.publisher import Publisher
from node.features.peers.relays import RelayChoice
from node.home import contacts

FEATURE = Feature(
    per_node=(PeerFiles, RelayChoice, Publisher, Finder, Presence, Newcomers),
    files={files.FILE: files.FILE_BYTES_MAX, contacts.FILE: contacts.FILE_BYTES_MAX},
    on_cut={files.FILE: "holds only addresses", contacts.FILE: "holds only addresses"},
    works_light=True,
)
