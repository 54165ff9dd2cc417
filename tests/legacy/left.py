"""The former calls that are not served, by commit: each reason with the losses that it explains."""

LEFT = {
    "a0f79c0": {
        # No program could use this.
        "A node makes its one opener itself; a second would open each committee twice.": [
            "node.opener.Opener.__init__ requires docket",
            "node.opener.Opener.__init__ requires followers",
            "node.opener.Opener.__init__ requires hire",
        ],
        # A program could have used these.
        "Whether a route needs a token now follows from its right, which the gate enforces. A "
        "callback could only be ignored, or make the description untrue.": [
            "node.api_contract.Contract.__init__(is_open)",
        ],
        "6d703e8 has other parameters at these indexes, and its order is promised. By keyword, "
        "they all work.": [
            "devnet.bench.cli.consensus(json) moved",
            "devnet.summary.Observed(faults) moved",
            "devnet.summary.Observed(folder) moved",
            "devnet.summary.Observed(messages) moved",
            "devnet.summary.Observed(restarted) moved",
            "devnet.summary.Observed(rss_bytes) moved",
            "node.commands.member.join(committee) moved",
            "node.commands.member.join(home) moved",
            "node.commands.member.join(json) moved",
            "node.commands.task_plan.plan(committee) moved",
            "node.commands.task_plan.plan(home) moved",
            "node.commands.task_plan.plan(json) moved",
        ],
    },
}
