"""Briefs: the updates that members send to a light node, which holds no log, about its account.

On a member, `briefer` builds each brief (`content`) after a batch. On the light node, `follower`
believes a brief once f+1 members have sent the same bytes, so that one of them is honest, and
`excerpt` turns it into a partial ledger state. docs/spec/protocol-light.md describes the messages,
and docs/adr/0061-light-nodes.md the reasons.
"""
