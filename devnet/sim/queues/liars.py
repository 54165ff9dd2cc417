"""Wrong results and false reports in the market for commands, under the real rules.

    python -m devnet.sim.queues.liars 20

The scenarios and their limits were fixed before any result was seen. Both use the worlds of
`market`, at 50 and at 85 % load: once with equal credits, and once with a founder who holds 95 %.

A liar. One seller invents every third result from the first day. Three of the twelve buyers check
each of their commands; the founder is one of them. A check catches a lie if three sellers can run
the command, and adds no load. The figure is the work that the liar starts after the first week,
over the same with reputation off. It must be at most WORK_RATIO_MAX, for all buyers together and
for those who never check. The figure for all three weeks is printed too, and has no limit.

A false report. All sellers are honest, but one buyer (the founder, if there is one) publishes the
worst possible tally of one. Each auction of another buyer is decided with that tally, and with the
true one. An auction was close if the seller would also have lost it at CLOSE_PRICE_RATIO times its
price. The report may cost the seller no other auction.
"""

WORK_RATIO_MAX = 0.25
CLOSE_PRICE_RATIO = 1.25
