"""A standing sale that cannot be noted on disk is left out, and the node runs on."""

from unittest.mock import AsyncMock, MagicMock

import pytest

from node.extras.auctions import standing_sales


async def test_a_failed_write_costs_one_sale(tmp_path, monkeypatch):
    node, opened = MagicMock(), AsyncMock()
    node.home.path, node.config.sell = tmp_path, [MagicMock(every="1m", lots=("hour",))]
    node.main.seat.catch_up.is_behind.return_value = False
    node.main.estimate_agreed_ms.side_effect = [60_000, 61_000, 120_000]
    write = MagicMock(side_effect=[OSError(28, "No space left on device"), None])
    monkeypatch.setattr(standing_sales, "write_atomic", write)
    monkeypatch.setattr(standing_sales, "await_beat", AsyncMock(side_effect=[1, 2, 3, EOFError]))
    monkeypatch.setattr(standing_sales.StandingSales, "_open", opened)
    with pytest.raises(EOFError):
        await standing_sales.StandingSales(node).run()
    assert (write.call_count, opened.call_count) == (2, 1)
