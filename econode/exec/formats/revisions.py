"""The revision of the messages about commands, by which a buyer and a seller tell an older peer.

`Order`, `Done` and `Progress` carry it. Release 0.7.0 has revision 6, and takes a peer that states
a lower one for older. Such a peer gets no new command. Its stored orders still run, and its
results are still fetched.
"""

REVISION = 7
"""The revision of this release."""
REVISION_OF_OWN_FOLDERS = 7
"""From here on, a seller knows `Order.scratch_folders`, `ListedSystem.writable` and
`ListedSystem.stayed`, and freezes a detached run that lacks a file."""
REVISION_MIN = 6
"""The least revision of a peer with which a new command is traded."""
TOO_OLD = "runs a release of Econode before 0.7.0"
