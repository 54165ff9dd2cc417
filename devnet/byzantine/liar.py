"""A dishonest seller that keeps returning wrong results.

`devnet/roles.py` gives it a faulty capability. After a strike (the record of a first wrong result),
an honest node leaves its offer withdrawn. This one offers the capability again at once, so its next
lie costs its bond. It also forges the results of commands.
"""

from collections.abc import Callable

from devnet.byzantine.forger import forge_results
from node.agents.agent import Agent
from node.agents.trials import Trials
from node.cli import main
from protocols.ledger.operations.operation import Offer


def offer_again(honest: Callable[[Agent], None]) -> Callable[[Agent], None]:
    """Wrap `Agent._submit_offer`, so that capabilities with a strike are offered again at once."""

    def offer(agent: Agent) -> None:
        state = agent._place.chain.state
        account = agent._place.account
        strikes = state.list_strikes(agent._node.key.public)
        struck = tuple(each.capability for each in strikes if each.renewed_ms is None)
        if not struck:
            honest(agent)
        elif not any(isinstance(each.body, Offer) for each in account.get_pending()):
            account.try_submit(Offer(agent._offers.list_offered(), again=struck))

    return offer


if __name__ == "__main__":
    setattr(Agent, "_submit_offer", offer_again(Agent._submit_offer))  # noqa: B010 - replaced on purpose
    setattr(Trials, "is_withheld", lambda *_: False)  # noqa: B010 - it offers what it knows is wrong
    forge_results()
    main()
