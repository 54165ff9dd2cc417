"""Registers the services, the API handlers and the files for one owner's machines."""

from node.feature import Feature
from node.features.joining.machines import file
from node.features.joining.machines.admission import Admission
from node.features.joining.machines.book import MachineBook
from node.features.joining.machines.exchange import MachineExchange
from node.features.joining.machines.handlers import MachineHandlers
from node.features.joining.machines.joining import Joining

FEATURE = Feature(
    handlers=MachineHandlers,
    per_node=(MachineBook, Admission, Joining, MachineExchange),
    files={file.FILE: file.FILE_BYTES_MAX, file.TICKET_FILE: file.TICKET_BYTES_MAX},
    on_cut={
        file.FILE: "holds records that no committee orders",
        file.TICKET_FILE: "holds a choice of the owner",
    },
)
