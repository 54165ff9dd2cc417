"""Registers the services, the API handlers and the files for one owner's machines."""

from node.feature import Feature
from node.membership.machines import file
from node.membership.machines.admission import MachineAdmission
from node.membership.machines.book import MachineBook
from node.membership.machines.exchange import MachineExchange
from node.membership.machines.handlers import MachineHandlers
from node.membership.machines.joining import Joining

FEATURE = Feature(
    handlers=MachineHandlers,
    per_node=(MachineBook, MachineAdmission, Joining, MachineExchange),
    files={file.FILE: file.FILE_BYTES_MAX, file.TICKET_FILE: file.TICKET_BYTES_MAX},
    on_cut={
        file.FILE: "holds records that no committee orders",
        file.TICKET_FILE: "holds a choice of the owner",
    },
)
