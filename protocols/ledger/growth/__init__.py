"""Growth: decides when further ("grown") committees are formed under load, and which of them
sellers and buyers use.

Within the owner's `consent`, `forming` proposes a committee when the queues (`load`) stay long,
`working` moves a seller's bond there, and `buying` sends tasks and credits. None of this is a
consensus rule: each decision is an operation that the owner could have submitted by hand.
docs/adr/0062 gives the reasons.
"""
