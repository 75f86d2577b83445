"""Tells a slow response from a silent node."""

import math

from ._engine import now

HEAD = 1024  # bytes that prove nothing yet, such as headers and TLS session tickets
MIN_RATE = 128  # bytes per second; a slower response falls behind the clock, and ends like a silent one
MAX_COUNTED = 64 << 20  # twice the largest body, so that endless trailers end too
PAUSE_FACTOR = 4  # TCP repairs a loss in a few round trips, and the first bytes of a response take about one
MAX_PAUSE = 30.0


class Progress:
    """How much of the response to one try has arrived, and when."""

    def __init__(self) -> None:
        self.asked = now()
        self.heard = -math.inf  # silence counts from here
        self._began = math.inf
        self._responded = -math.inf
        self.size = 0

    def add(self, size: int) -> None:
        self.size += size
        if HEAD < self.size <= MAX_COUNTED:
            self._began = min(self._began, now())
            self.heard = min(now(), max(self.heard, self._began) + size / MIN_RATE)

    def note_head(self) -> None:
        self._responded = now()

    @property
    def age(self) -> float:
        """How old a complete response is at least. Bytes before its head may have come while the node still waited."""
        return min(self.duration, now() - self._responded)

    @property
    def overdue(self) -> float:
        """When more bytes should have arrived. The longer a response has taken, the longer it may pause."""
        return self.heard + min(PAUSE_FACTOR * self.duration, MAX_PAUSE)

    @property
    def duration(self) -> float:
        """The time from the first bytes to the latest."""
        return max(self.heard - self._began, 0)
