"""Limits the long polls with which the waiters of one client learn of their turn.

Every waiter joins the cluster's queue at once, and that alone decides the order. A lock passes on in the order of
epochs, so a waiter need not ask while this client has enough waiters ahead of it to fill the lock.
One more asks all the same, so that its poll is at the node before a quick holder releases the lock.
"""

import asyncio
import bisect
import contextlib
import os
import weakref
from collections.abc import Iterator
from dataclasses import dataclass, field

from ._cluster import Cluster

MAX_POLLS = 256  # of one client; each occupies a connection


@dataclass(order=True)
class _Waiter:
    epoch: int
    limit: int = field(compare=False)
    is_next: asyncio.Event = field(compare=False, default_factory=asyncio.Event)


class Waiters:
    def __init__(self) -> None:
        self.pid = os.getpid()
        self._queues: dict[str, list[_Waiter]] = {}  # by the key of the lock, sorted
        self._polls = 0

    @contextlib.contextmanager
    def queued(self, key: str, epoch: int, limit: int) -> Iterator[asyncio.Event]:
        """Yield an event that is set once the waiter is to poll for its turn."""
        queue, waiter = self._queues.setdefault(key, []), _Waiter(epoch, limit)
        bisect.insort(queue, waiter)
        try:
            _wake_first(queue)
            yield waiter.is_next
        finally:
            del queue[bisect.bisect_left(queue, waiter)]
            _wake_first(queue)
            if not queue:
                del self._queues[key]

    @contextlib.contextmanager
    def polling(self) -> Iterator[bool]:
        """Yield whether the request in the block may wait at the node."""
        allowed = self._polls < MAX_POLLS
        self._polls += allowed
        try:
            yield allowed
        finally:
            self._polls -= allowed


def _wake_first(queue: list[_Waiter]) -> None:
    for ahead, waiter in enumerate(queue):
        if ahead > waiter.limit:
            return
        waiter.is_next.set()


_waiters: weakref.WeakKeyDictionary[Cluster, Waiters] = weakref.WeakKeyDictionary()


def waiters_of(cluster: Cluster) -> Waiters:
    if cluster not in _waiters or _waiters[cluster].pid != os.getpid():  # a forked child starts with none
        _waiters[cluster] = Waiters()
    return _waiters[cluster]
