"""With `low_traffic`, the renewals of a lease and its polls for mail take turns on one connection.

A poll waits until the next renewal is almost due. The renewal then uses the poll's connection, and the next poll
follows. A second connection would be idle between renewals for so long that a node or a proxy might close it.
Each renewal would then need a TLS handshake, which costs several times as much as the request.
"""

import math

from ._engine import Notifier, now

MAX_POLL_WAIT = 300.0  # a node refuses a longer wait
MIN_TTL = 15.0  # with a shorter TTL, renewals are more frequent than ordinary polls
MAX_LEAD = 2.0


class Turns:
    """The schedule of one lease. A renewal never waits for a poll: when it is due, it opens another connection."""

    def __init__(self) -> None:
        self.reader_waits = False  # for the end of the current renewal
        self._due = -math.inf  # of the next renewal, if the lease is waiting for that time
        self._lead = 0.0  # how long before that time a poll ends, so that its response can arrive
        self._changed = Notifier()

    async def await_renewal(self, due: float, ttl: float) -> None:
        """Return when the renewal is due, or when a reader offers its connection shortly before that."""
        self._due = due if ttl >= MIN_TTL else -math.inf
        self._lead = min(ttl / 30, MAX_LEAD)

        self.reader_waits = False
        self._changed.notify()

        try:
            await self._changed.until(lambda: self.reader_waits, due)
        finally:
            self._due = -math.inf

    def poll_wait(self) -> float:
        """Return how long a poll may wait from now. It is 0 if a renewal is near, running or overdue."""
        left = self._due - self._lead - now()
        return min(max(left, 0), MAX_POLL_WAIT)

    async def offer_connection(self) -> None:
        """Start a renewal that is near, and wait briefly for its end. A reader calls this between two polls."""
        if not 0 < self._due - now() < 2 * self._lead:
            return

        self.reader_waits = True
        self._changed.notify()
        await self._changed.until(lambda: not self.reader_waits, now() + self._lead)
