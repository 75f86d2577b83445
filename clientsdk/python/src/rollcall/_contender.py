"""A lease that waits for a lock, and then holds it."""

import asyncio
import functools
import math
import os
import random
import re
from collections.abc import Mapping
from typing import Any

from ._cluster import Cluster, Request, check_seconds
from ._engine import first, jitter, now
from ._errors import LeaseLostError, LockedError, LockLostError, RollcallError, UnhealthyError, log
from ._host import host_name
from ._keeper import LEAVE_WAIT, Health, Keeper, keepers
from ._lockname import lock_key
from ._reasons import Crash, Reason
from ._stops import failure_of, is_interruption
from ._waiters import waiters_of

MIN_JOIN_WAIT = 2.0  # a shorter wait for the lock still leaves this long to reach the cluster
ASK_EVERY = 1.0  # for a waiter that may not keep a long poll open
SUSPECT_AFTER = 10.0  # a caller that may be waiting for itself is warned after this long

_holders: dict[str, set["Contender"]] = {}  # those that are still renewed, by the key of the lock


@functools.lru_cache(maxsize=1)
def _id_source(pid: int) -> tuple[str, random.Random]:
    """Seed once per process. Each system call gives up the GIL, and a busy engine keeps it for 5 ms."""
    return re.sub(r"\..*|[^A-Za-z0-9_-]", "", host_name()), random.Random()


class Contender(Keeper):
    """Wait for a lock, in the order of arrival, and return it. Work only while its `held` is true.

    After `wait` seconds the call raises LockedError, or UnavailableError if it has not reached the cluster.
    Up to `limit` callers hold the lock at once.
    The lock is lost `stop_margin` before its lease can expire, and after `max_hold`. While `health` raises,
    returns False or hangs, it is not renewed. A release waits until it has been held for `min_hold`.
    An exception in the `with` block opens an incident, unless `report_errors` is false.
    `per_request` marks a lock for one request or order. It has no metrics, `report_errors` is false by default,
    and the death of its holders gives one warning per host, which ends by itself.
    """

    background_share = 0
    names_host = False  # its id does

    def __init__(
        self,
        cluster: Cluster,
        name: str,
        *,
        ttl: float | None = None,
        wait: float | None = None,
        limit: int = 1,
        stop_margin: float | None = None,
        address: str = "",
        meta: Mapping[str, str] | None = None,
        health: Health | None = None,
        max_hold: float | None = None,
        min_hold: float = 0,
        per_request: bool = False,
        report_errors: bool | None = None,
    ) -> None:
        self._lock_key, self._mark = lock_key(name), "req@" if per_request else ""
        self._report_errors = not per_request if report_errors is None else report_errors
        if self._lock_key != name:
            meta = {**(meta or {}), "lock_name": name}
        check_seconds(stop_margin, max_hold, min_hold)
        self.name, self._limit, self._margin = name, limit, stop_margin
        self._min_hold, self._max_hold = min_hold, math.inf if max_hold is None else max_hold
        if not (limit >= 1 and self._max_hold > 0 and 0 <= min_hold <= self._max_hold):
            raise ValueError("limit and max_hold must be positive, and min_hold from 0 to max_hold")
        super().__init__(cluster, self._new_id(), address=address, ttl=ttl, meta=meta, health=health, wait=wait)
        self.body |= {"lock": self._lock_key, "lock_limit": limit, "lock_try": wait == 0 or None}
        self._lock = (self._lock_key, cluster.namespace, {endpoint.name for endpoint in cluster.endpoints})
        self._has_turn = False
        self._acquired = math.inf
        self._failure: str | None = None  # the reason for the cluster, if the holder has caused the loss
        if ttl:
            self._check_margin()

    def _new_id(self) -> str:
        host, generator = _id_source(os.getpid())
        host = host[len(self._mark) - 26 :].lstrip("-")
        return f"{self._lock_key}:{self._mark}{host or 'host'}-{generator.randbytes(5).hex()}"

    @property
    def margin(self) -> float:
        return self._margin or self.ttl / 4

    @property
    def subject(self) -> str:
        return f"lock {self.name}"

    @property
    def join_wait(self) -> float:
        if self.wait:
            return max(self.wait, MIN_JOIN_WAIT)
        # If another machine has run the job during an outage of half of min_hold, it still holds the lock.
        return min(max(self._min_hold / 2, 1), 60) if self._min_hold else self.cluster.timeout

    def _check_margin(self) -> None:
        if not 0 < self.margin <= self.ttl / 2:
            raise ValueError(f"stop_margin must be positive and at most {self.ttl / 2:g}, which is half of the TTL")

    def loss(self, code: str, why: str) -> LeaseLostError:
        if not self.admitted:  # a loop that stands again after LockLostError must not undo a waiter's eviction
            return super().loss(code, why)
        return LockLostError(f"lock {self.name} is lost: {why}", code)

    def over(self) -> bool:
        # Whichever thread first sees that the time is up records the loss, which makes it final.
        if self.admitted and not super().over():
            if now() >= self._acquired + self._max_hold:
                self._lose_as_failed("max_hold", f"it was held for {self._max_hold:g} s, its max_hold")
            elif now() >= self.expires - self.margin:
                if self.unwell:
                    self._lose_as_failed("unhealthy", self.trouble or "the health check hangs")
                else:
                    self.error = self.loss("not_renewed", str(self.trouble or "no renewal was acknowledged in time"))
        return super().over()

    def _lose_as_failed(self, code: str, why: RollcallError | str) -> None:
        """Record a loss that is the holder's fault."""
        self._failure = str(self.loss(code, why.reason if isinstance(why, UnhealthyError) else str(why)))
        self.error = self.loss(code, str(why))

    def held(self) -> bool:
        return not self.over()

    def extend(self, sent: float) -> None:
        self.over()  # a late renewal must not hide a loss that nobody has seen yet
        super().extend(sent)

    def rejoin(self) -> bool:
        if not self.admitted:
            self.id, self._has_turn = self._new_id(), False
        return not self.admitted

    def _taken_by_caller(self) -> list["Contender"]:
        """Return the holders of this lock that the caller's thread or task has acquired, and that are still renewed."""
        own = (k for k in _holders.get(self._lock_key, ()) if k.caller.worker is self.caller.worker and k.admitted)
        return [k for k in own if k._lock == self._lock and not k.inherited() and k.task and not k.task.done()]

    def prepare(self) -> None:
        if self.wait and sum(id(k.caller.block) in self.caller.stack for k in self._taken_by_caller()) >= self._limit:
            raise RuntimeError(f"this thread or task has not released lock {self.name}, so it would wait for itself")

    async def start(self) -> None:
        await super().start()
        self._acquired = now()
        if self.task:
            _holders.setdefault(self._lock_key, set()).add(self)
            self.task.add_done_callback(self._forget)

    def _forget(self, _: object) -> None:
        _holders[self._lock_key].remove(self)
        if not _holders[self._lock_key]:
            del _holders[self._lock_key]

    async def admit(self, began: float) -> None:
        def ready() -> bool:  # a waiter whose renewals fail would have to give the lock up at once
            return self._has_turn and self.expires - now() > self.margin + self.ttl / 12

        await self.await_grant(lambda: self.epoch or self.over(), began)
        deadline = began + (self.join_wait if self._has_turn else self.wait)
        await self.changed.until(lambda: ready() or self.over(), min(deadline, began + SUSPECT_AFTER))
        if now() >= began + SUSPECT_AFTER and len(self._taken_by_caller()) >= self._limit:
            self.cluster.warn("a thread or task that has acquired a lock may be waiting for itself", self.name)
        await self.changed.until(lambda: ready() or self.over(), deadline)
        if not (isinstance(self.error, RollcallError) and self.error.problem.get("reason") == "locked"):
            self.check()
            if ready():
                return
            if self._has_turn or self.expires < now():
                raise self.unavailable()
        raise LockedError(f"lock {self.name} is not free", "locked")

    async def hold(self, grant: dict[str, Any]) -> None:
        self._check_margin()
        self._has_turn = grant["lock_state"] == "held"
        if not self._has_turn and os.environ.get("ROLLCALL_LOCK") == self.name:
            log.warning("this process runs under rollcall lock %s, so it may be waiting for itself", self.name)
        if self._has_turn:
            self.changed.notify()
            await super().hold(grant)
        else:
            await first(super().hold(grant), self._await_turn())

    async def _await_turn(self) -> None:
        query = {"epoch": self.epoch, "max_stale_ms": 1000}  # a node that is cut off must not hide a handover
        request, waiters = Request("GET", f"{self.path}/lock", "lock_state", query), waiters_of(self.cluster)
        with waiters.queued(self._lock_key, self.epoch, self._limit) as is_next:
            await is_next.wait()
            while not self._has_turn:
                with waiters.polling() as may_wait:
                    request.wait = min(self.ttl / 2, 5) if may_wait else 0
                    reply = await self.cluster.poll(request, admitted=True)
                self._has_turn = reply is not None and reply.data["lock_state"] == "held"
                if not (self._has_turn or may_wait):
                    await asyncio.sleep(ASK_EVERY * jitter.uniform(0.5, 1))

        self.changed.notify()
        await asyncio.Future()  # the renewals continue

    async def await_health(self) -> None:
        if self.admitted:
            await super().await_health()
        if self.over() and self._must_expire():
            raise asyncio.CancelledError

    def _must_expire(self) -> bool:
        """Report whether the work of a lost lock may hang. Otherwise it is renewed until its release."""
        unwell = self.unwell and now() >= self.expires - self.margin
        doomed = getattr(self.error, "code", "") in ("unhealthy", "closed")
        return unwell or doomed or now() >= self._acquired + self._max_hold

    async def guard(self) -> None:
        """Wake sleepers at the moment of a loss, and stop the renewals if the lease must expire."""
        while not self.over():
            await self.changed.until(self.over, min(self.expires - self.margin, self._acquired + self._max_hold))
        self.changed.notify()
        await super().guard()
        await self.changed.until(lambda: self.leaving or self._must_expire(), self._acquired + self._max_hold)
        if self.task and not self.leaving:
            self.task.cancel()

    async def leave(self, failed: Reason | None = None) -> None:
        await self._hand_on(self.own_failure(failed), interrupted=False)

    def own_failure(self, failure: Reason | None) -> Reason | None:
        if isinstance(failure, Crash) and not self._report_errors:
            return None
        return super().own_failure(failure)

    def rest_of_hold(self) -> float:
        return 0 if self.over() else max(self._acquired + self._min_hold - now(), 0)

    async def _hand_on(self, failure: Reason | None, interrupted: bool) -> None:
        rest = self.rest_of_hold()
        if failure is None:
            failure = self._failure
        await self.end(failure, 0 if interrupted and rest else rest + LEAVE_WAIT, rest)

    async def exit(self, raised: BaseException | None) -> None:
        lost = self.error if self.over() and not self.leaving and not self.inherited() else None
        failure = failure_of(raised) if self._report_errors else None
        await self._hand_on(failure, interrupted=is_interruption(raised))
        if lost and raised is None:
            raise lost

    async def close(self, failure: Reason | None) -> None:
        if self.leaving and self.task:
            self.task.cancel()  # ends a minimum hold

        if self.leaving or not self.admitted:
            await super().close(None)
        elif self.cluster.closed and self.task:  # the work may still run, so the lease is left to expire
            self.error = self.error or self.loss("closed", "the client is closed")
            self.task.cancel()
            keepers.discard(self)
        elif not self.over():
            log.warning("lock %s was never released, and blocks others for its TTL of %g s", self.name, self.ttl)
