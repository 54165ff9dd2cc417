"""`econode sim actors`: hosts of actors in a simulated world in which everything fails."""
