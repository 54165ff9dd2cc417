"""Markets of packs, with all checks and with spot checks, and the cheats that those invite."""
