"""Changes to a committee's parameters by the members' vote, and allowances (recurring payments).

`service.py` reads parameters, proposals and allowances from the committee's state, and submits this
node's consents and allowances as operations. A proposal takes effect once a quorum consents.
"""
