"""Detects a primary that orders more slowly than it could.

After Aardvark (Clement et al., NSDI 2009), which demands sustained throughput of its primaries. A
primary that delays every proposal to just under the timeout of its view (term of office) would
otherwise never be replaced. So each member keeps, for the present view, a debt in milliseconds. A
batch that ends a wait adds the time by which the wait was too long; a timely batch subtracts the
time it took, and the debt also shrinks slowly by itself. Nothing is measured while nothing waits.

The required speed is a slowly rising fraction (the "share") of the best speed in the last n views,
where n is the number of members. So nothing is demanded that no primary has achieved:
- While requests wait, the gap between batches may be `GAP_MS_ALLOWED`, or the best view's gap
  divided by the share. Until n views are measured, any primary that exceeds `GAP_MS_ALLOWED` is
  replaced, to see whether others do better. After that, a gap that all of them need is allowed.
- Under backlog (a batch leaves out a request that has waited longer than `GAP_MS_ALLOWED`), the
  rate of operations must reach the best view's times the share. So many small batches do not help.

A view's gap is the time-weighted mean of its waits, sum(w^2) / sum(w). So a primary that is quick
between long waits cannot lower it, and with it the gap allowed to others. A primary that stays
within the share is not replaced; `Core.is_starving` detects a single request that waits too long.
All arithmetic uses integers.
"""

from collections import deque

GAP_MS_ALLOWED = 400
"""Gaps between batches up to this length are always allowed. They may come from scheduling, a slow
disk sync, or a request that has to be relayed."""
DEBT_MS_MAX = 6_000
"""A primary with more debt is too slow. At 2 s a batch, a primary exceeds this after 4 batches."""
REPAID_SHARE = 64
"""The debt shrinks by 1 ms in every REPAID_SHARE ms."""
SHARE_FIRST_PPM = 125_000
SHARE_STEP_PPM = 1_000
"""The increase of the required share with each batch."""
SHARE_MAX_PPM = 333_000
MEASURED_MS_MIN = 1_000
"""The least waiting time in a view for its measurements to count."""
PPM = 1_000_000


class PrimaryPace:
    """One member's measurements of the present primary, and of the last few."""

    def __init__(self, views: int) -> None:
        """`views` is the number of past views to remember: the number of members."""
        self._gaps_ms: deque[int] = deque(maxlen=views)
        self._rates: deque[int] = deque(maxlen=views)
        """The throughput under backlog, in operations per 1000 s, of each past view that had a
        backlog."""
        self._reset_measurements(0)

    def begin_view(self, now_ms: int) -> None:
        """Store the former primary's measurements, and start measuring the new primary."""
        if self._waited_ms >= MEASURED_MS_MIN:
            self._gaps_ms.append(self._squared_waits // self._waited_ms)
        if self._backlog_ms >= MEASURED_MS_MIN:
            self._rates.append(self._backlog_operations * PPM // self._backlog_ms)
        self._reset_measurements(now_ms)

    def _reset_measurements(self, now_ms: int) -> None:
        self._last_batch_ms = now_ms
        self._debt_ms = 0
        self._share_ppm = SHARE_FIRST_PPM
        self._waited_ms = self._squared_waits = 0
        self._backlog_ms = self._backlog_operations = 0

    def is_too_slow(self) -> bool:
        return self._debt_ms > DEBT_MS_MAX

    def skip(self, now_ms: int) -> None:
        """Note a batch that does not count in measuring the primary, such as a fetched one."""
        self._last_batch_ms = now_ms

    def on_batch(
        self, operations: int, since_ms: int | None, left_since_ms: int | None, now_ms: int
    ) -> None:
        """Measure an executed batch. `since_ms` is when the oldest request began to wait before the
        batch, and `left_since_ms` after it; None if none waited. An empty batch ends no wait.
        """
        if not operations:
            return
        last_ms = self._last_batch_ms
        self._last_batch_ms = now_ms
        self._debt_ms = max(0, self._debt_ms - (now_ms - last_ms) // REPAID_SHARE)
        if since_ms is None:
            return
        wait_ms = now_ms - max(last_ms, since_ms)
        self._waited_ms += wait_ms
        self._squared_waits += wait_ms * wait_ms
        self._share_ppm = min(SHARE_MAX_PPM, self._share_ppm + SHARE_STEP_PPM)
        allowed_ms = self._compute_gap_allowed_ms()
        if left_since_ms is not None and now_ms - left_since_ms > GAP_MS_ALLOWED:
            self._backlog_ms += wait_ms
            self._backlog_operations += operations
            allowed_ms = min(allowed_ms, self._compute_time_allowed_ms(operations, allowed_ms))
        if wait_ms > allowed_ms:
            self._debt_ms += wait_ms - allowed_ms
        else:
            self._debt_ms = max(0, self._debt_ms - wait_ms)

    def _compute_gap_allowed_ms(self) -> int:
        if len(self._gaps_ms) < (self._gaps_ms.maxlen or 0):
            return GAP_MS_ALLOWED
        return max(GAP_MS_ALLOWED, min(self._gaps_ms) * PPM // self._share_ppm)

    def _compute_time_allowed_ms(self, operations: int, default_ms: int) -> int:
        """The time that a batch with this many operations may take."""
        best_rate = max(self._rates, default=0)
        if not best_rate:
            return default_ms
        return operations * PPM * PPM // (best_rate * self._share_ppm)
