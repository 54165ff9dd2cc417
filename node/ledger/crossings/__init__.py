"""Transfers of credits between committees, and tasks paid with credits from another committee.

A transfer (a "crossing") begins as an export in the sending committee. `carrier.py` submits it as
an import in the receiving committee, with a proof from `prove.py`. The `border_*` modules check and
reopen the bridge (the "border") between two committees. `funding.py` and `homing.py` use transfers
to pay for tasks and to collect earnings.
"""
