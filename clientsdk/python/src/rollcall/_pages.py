"""Sizes pages of mail, so that a heartbeat does not wait long behind one on a slow link."""

from ._cluster import Reply

FIRST_BYTES = 16 << 10
MIN_BYTES = 2 << 10
MAX_BYTES = 4 << 20  # a node sends no more
MAX_MESSAGES = 100
MAX_GROWTH = 4  # a link that lets a short burst through at full speed looks faster than it is


class PageSize:
    def __init__(self) -> None:
        self.bytes = FIRST_BYTES
        self._message_bytes = 1024  # the average of the last page

    @property
    def messages(self) -> int:
        """The same bound as a count, for a proxy that drops Rollcall-Page-Bytes."""
        return min(self.bytes // self._message_bytes + 1, MAX_MESSAGES)

    def adapt(self, reply: Reply, elapsed: float, target: float) -> None:
        """Aim at pages that occupy the link for `target` seconds.

        `elapsed` includes the round trip and the wait for mail, so it is only a reason to grow.
        The time of the transfer leaves out the first bytes, so it is only a reason to shrink.
        """
        if not (count := len(reply.data["messages"])):
            self.reset()
            return
        self._message_bytes = reply.size // count

        size = max(self.bytes, reply.size * target / max(elapsed, target / MAX_GROWTH))
        if reply.transfer:
            size = min(size, reply.size * target / reply.transfer)
        self.bytes = min(max(int(size), MIN_BYTES), MAX_BYTES)

    def double(self) -> None:
        self.bytes = min(2 * self.bytes, MAX_BYTES)

    def reset(self) -> None:
        """Start small again, because the link may have changed during a pause or an outage."""
        self.bytes = min(self.bytes, FIRST_BYTES)
