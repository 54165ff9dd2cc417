"""Tests on the real economy, without consensus, whether cheating pays.

seed -> trial -> world: parties/ and cheats/ -> leaders -> the economy -> referee/ -> report
"""
