"""The former calls that are not served, by commit: each reason with the losses that it explains."""

LEFT = {
    "a0f79c0": {
        "6d703e8 has another flag at this index, so no call shows which one it means.": [
            "devnet.bench.cli.consensus(json) moved",
        ],
    },
}
