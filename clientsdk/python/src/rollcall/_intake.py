"""Limits the first registrations that one client has in its lanes.

A request in a lane costs several tasks and timers. Under overload, most calls end before their turn, and setting
those up would leave no time for the rest. So they wait here, in the order of their arrival, with one future each.
"""

import asyncio
import os
import weakref
from collections import OrderedDict

from ._cluster import Cluster
from ._engine import engine

MAX_QUEUED = 64


class Intake:
    def __init__(self) -> None:
        self.pid = os.getpid()
        self._waiting: OrderedDict[object, asyncio.Future[None]] = OrderedDict()
        self._passed: set[object] = set()

    def enter(self, keeper: object) -> asyncio.Future[None]:
        """Return a future for the keeper's turn. It must `leave` when its request is sent, or when it gives up."""
        turn = self._waiting[keeper] = engine().loop.create_future()
        self._dispatch()
        return turn

    def leave(self, keeper: object) -> None:
        self._waiting.pop(keeper, None)
        self._passed.discard(keeper)
        self._dispatch()

    def _dispatch(self) -> None:
        while self._waiting and len(self._passed) < MAX_QUEUED:
            keeper, turn = self._waiting.popitem(last=False)
            if not turn.cancelled():
                self._passed.add(keeper)
                turn.set_result(None)


_intakes: weakref.WeakKeyDictionary[Cluster, Intake] = weakref.WeakKeyDictionary()


def intake_of(cluster: Cluster) -> Intake:
    if cluster not in _intakes or _intakes[cluster].pid != os.getpid():  # a forked child starts with none
        _intakes[cluster] = Intake()
    return _intakes[cluster]
