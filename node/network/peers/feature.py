"""Registers the services that publish this node's addresses, store those of its peers, and keep it
connected to the network. Also those that keep what its owner has agreed to with other accounts.
"""

from node.feature import Feature
from node.home import contacts
from node.network.peers import files
from node.network.peers.files import PeerFiles
from node.network.peers.finder import PeerFinder
from node.network.peers.newcomers import Newcomers
from node.network.peers.presence import PeerPresence
from node.network.peers.publisher import AddressPublisher
from node.network.peers.relays import RelayChoice
from node.services import agreed_prices, readers

FEATURE = Feature(
    per_node=(
        *(PeerFiles, RelayChoice, AddressPublisher, PeerFinder, PeerPresence, Newcomers),
        *(readers.Readers, agreed_prices.AgreedPrices),
    ),
    files={
        files.FILE: files.FILE_BYTES_MAX,
        contacts.FILE: contacts.FILE_BYTES_MAX,
        readers.FILE: readers.FILE_BYTES_MAX,
        agreed_prices.FILE: agreed_prices.FILE_BYTES_MAX,
    },
    on_cut={
        files.FILE: "holds only addresses",
        contacts.FILE: "holds only addresses",
        readers.FILE: "a partner stays a partner",
        agreed_prices.FILE: "an agreed price stays agreed",
    },
    works_light=True,
)
