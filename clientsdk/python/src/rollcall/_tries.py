"""The tries of one request, and their places in the lanes."""

import asyncio
import math
from collections.abc import Callable
from typing import Any, Generic

from ._endpoint import Endpoint
from ._engine import Coro, T, engine
from ._lanes import Kind, Slot

MAX_TRIES = 3  # of one request that run at one node


class Tries(Generic[T]):
    def __init__(self) -> None:
        self.running: set[asyncio.Future[T]] = set()
        self.latest: asyncio.Future[T] | None = None
        self._slot: Slot | None = None  # of the latest
        self._slots: dict[Endpoint, dict[asyncio.Future[T], Slot]] = {}
        self._lasting: dict[Endpoint, asyncio.Future[T]] = {}

    @property
    def queued(self) -> bool:
        """Whether the latest try has not left its queue, and so has sent nothing."""
        return bool(self._slot and self._slot.queued)

    @property
    def admitted(self) -> float:
        """When the latest try left its queue."""
        return self._slot.admitted if self._slot else -math.inf

    @property
    def parked(self) -> bool:
        """Whether the latest try is so far back in its queue that it has no hedge timer.

        Thousands of timers would leave the engine no time for requests. The tries ahead notice a silent node.
        """
        return bool(self._slot and self._slot.queued and self._slot.far_back)

    async def wait(self, timeout: float) -> set[asyncio.Future[T]]:
        """Wait until a try ends or is no longer parked, and return those that have ended."""
        turn: list[asyncio.Future[Any]] = [self._slot.turn] if self._slot and self.parked else []
        await asyncio.wait([*self.running, *turn], timeout=timeout, return_when=asyncio.FIRST_COMPLETED)

        done = {task for task in self.running if task.done()}
        self.running -= done
        return done

    def credit(self) -> float:
        return self._slot.credit() if self._slot else 0

    def awaits_client(self) -> bool:
        return bool(self._slot and self.latest in self.running and self._slot.awaits_client())

    def start(self, endpoint: Endpoint, kind: Kind, work: Callable[[Slot, bool], Coro[T]]) -> asyncio.Future[T]:
        """Start a try. `work` also learns whether it is the one try at this node that may last until the timeout."""
        if self.latest and self.queued:
            self._cancel(self.latest)

        here = {task: slot for task, slot in self._slots.get(endpoint, {}).items() if task in self.running}
        if len(here) >= MAX_TRIES:
            self._cancel(list(here)[-1])  # on a slow link, the older ones have the best chance

        # A hedge must not queue behind the try whose connection may be dead.
        self._slot = endpoint.lanes.enter(kind, at_once=any(slot.active for slot in here.values()))
        lasts = self._lasting.get(endpoint) not in self.running
        task = self.latest = engine().spawn(work(self._slot, lasts))
        task.add_done_callback(self._slot.leave)

        self.running.add(task)
        self._slots[endpoint] = here | {task: self._slot}
        if lasts:
            self._lasting[endpoint] = task
        return task

    def _cancel(self, task: asyncio.Future[T]) -> None:
        task.cancel()
        self.running.discard(task)
