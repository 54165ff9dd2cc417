"""Ask: tasks whose verification mode and price the node chooses by a table of rules."""
