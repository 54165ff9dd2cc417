"""Services shared by the local API and other parts of the node: submitting requests to a committee,
proving what its log contains, and querying balances and reputation."""
