"""Reports task prices, trading halts and unusual behaviour, and manages auctioned variables.

`service.py` reads prices and halts from the committee's state and log, and `anomalies.py` scans the
log in the background. A variable is a shared setting that the winner of an auction may set for a
period. `variables.py` submits the operations on variables, and `reporter.py` reveals this member's
secret ratings of the winners.
"""
