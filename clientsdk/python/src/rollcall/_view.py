"""A list of instances that follows the cluster, and outlasts its outages."""

import asyncio
import math
import os
from collections.abc import Iterable, Mapping
from typing import Literal, NoReturn

from ._calls import listed
from ._cluster import MAX_STALENESS_MS, Cluster, Request
from ._engine import Notifier, Submission, engine, first, jitter, now, refuse_greenlets, run
from ._errors import RollcallError
from ._feeds import POLL_WAIT
from ._pickling import refuse
from ._records import Instance, event_of, ready_address
from ._servers import require_background

EMPTY_GRACE = 30.0  # a list outlives an empty snapshot, while its instances register with a restored cluster
CATCH_UP_WAIT = 0.5  # how long the first read after a fork waits for the changes since the fork


class Follower:
    """Keep the list that `alive` returns up to date in the background. An outage leaves the last list in place.

    The call neither waits nor needs `await`. The view runs until it or the client is closed, or nothing refers to it.
    """

    def __init__(
        self,
        cluster: Cluster,
        service: str | None = None,
        *,
        state: Literal["alive", "draining", "held"] | None = None,
        tags: Iterable[str] = (),
        meta: Mapping[str, str] | None = None,
        prefix: str | None = None,
    ) -> None:
        cluster.check_open()
        refuse_greenlets()
        require_background("a view")
        if state not in (None, "alive", "draining", "held"):
            raise ValueError(f"state {state!r}: want alive, draining or held")
        self._cluster, self._state, self._meta = cluster, state, dict(meta or {})
        self._query = {"service": service, "tag": listed(tags), "prefix": prefix}
        self.instances: list[Instance] | None = None  # replaced, never modified, so any thread may read it
        self.addresses: list[str] = []  # likewise
        self.error: RollcallError | None = None
        self.closed = False
        self._known: dict[str, Instance] = {}  # at the revision `_after`, without the filters of state and meta
        self._address_of: dict[str, str | None] = {}  # the ready_address of each known id
        self._after: int | None = None
        self._current_at = self._keep_until = -math.inf
        self._changed = Notifier()
        self._running_in = self._readable_in = os.getpid()
        Submission(self._run()).start()

    def __reduce__(self) -> NoReturn:
        refuse("a view", "pass the client and call view() there, or pass the view's instances or addresses")

    def ended(self) -> bool:
        return self.closed or self._cluster.closed

    def stale(self) -> bool:
        return bool(self.error) or self.ended() or now() - self._current_at > MAX_STALENESS_MS / 1000

    def resumed(self) -> "Follower":
        """Return the follower, which a forked process starts again at its first read."""
        if self._readable_in != os.getpid():
            run(self.wait(CATCH_UP_WAIT))
        return self

    async def wait(self, timeout: float | None = None) -> bool:
        """Wait until the list is loaded and not stale. Return False after the timeout, or if the view is closed."""
        if self._running_in != os.getpid():
            require_background("a view")
            self._running_in, self._current_at = os.getpid(), -math.inf
            engine().spawn(self._run())
        deadline = math.inf if timeout is None else now() + timeout
        await self._changed.until(lambda: self.ended() or not self.stale(), deadline)
        self._readable_in = os.getpid()
        return not self.stale()

    async def close(self) -> None:
        """Stop the updates. The last list stays readable."""
        self.closed = True
        self._cluster.changed.notify()

    async def _run(self) -> None:
        await first(self._cluster.changed.until(self.ended), self._follow())
        self._changed.notify()

    async def _follow(self) -> None:
        wait = 0.0  # a poll that does not wait ends the staleness at once
        while not self.ended():
            try:
                began = now()
                await self._poll(wait)
                wait = 0 if now() - began > 2 * POLL_WAIT else POLL_WAIT  # a slow download is old when it ends
            except RollcallError as error:  # an operator can repair a refusal too
                wait = 0
                if error.code == "compacted" and self._after is not None:
                    self._after = None
                    continue
                self.error = error
                self._cluster.warn("a view is not updated, and keeps its list", error)
                await asyncio.sleep(max(getattr(error, "retry_after", 3), jitter.uniform(0.5, 1)))

    async def _poll(self, wait: float, consistency: str | None = None) -> None:
        query = self._query | {"after": self._after, "wait_ms": round(wait * 1000), "consistency": consistency}
        reply = await self._cluster.attempt(Request("GET", "watch", "next", query, wait=wait, until_silent=True))
        events = [event_of(raw) for raw in reply.data["events"]]
        if self._after is None:
            snapshot = {instance.id: instance for part in events for instance in part.instances}
            if not snapshot and not consistency:  # the node may lag, or have lost its disk
                await self._poll(0, "linearizable")
                return
            self._known = snapshot
            self._address_of = {instance.id: ready_address(instance) for instance in snapshot.values()}
            if self._keep_until == -math.inf and self._lost_all():
                self._current_at, self._keep_until = -math.inf, now() + EMPTY_GRACE
        for event in events:
            if event.instance:
                self._known[event.id] = event.instance
                self._address_of[event.id] = ready_address(event.instance)
            elif event.raw.get("certificate") or event.raw.get("leaves_filter"):
                self._known.pop(event.id, None)
                self._address_of.pop(event.id, None)
        if now() >= self._keep_until or not self._lost_all():
            if events or self._current_at == -math.inf:
                self._publish()
            self._current_at, self._keep_until = now() - reply.age - reply.staleness_ms / 1000, -math.inf
        self._after, self.error = reply.data["next"], None  # last, so that a fork at any moment loses no event
        self._changed.notify()

    def _publish(self) -> None:
        ids = sorted(self._known)
        if self._state or self._meta:
            ids = [known for known in ids if self._matches(self._known[known])]

        self.addresses = list(filter(None, map(self._address_of.get, ids)))
        self.instances = list(map(self._known.__getitem__, ids))

    def _lost_all(self) -> bool:
        """Report whether the list would lose all of its addresses, or all of its instances."""
        if self.addresses:
            return not any(map(ready_address, filter(self._matches, self._known.values())))
        return bool(self.instances) and not self._known

    def _matches(self, instance: Instance) -> bool:
        return self._state in (None, instance.state) and self._meta.items() <= instance.meta.items()
