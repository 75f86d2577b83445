"""Releases that wait for the cluster's return.

A lease does not age during an outage. If its release were dropped, it would expire afterwards, and count as a death.
"""

import asyncio
import itertools
import os
from collections.abc import Callable
from dataclasses import dataclass, field

from ._cluster import TRY_TIMEOUT, Cluster, Reply, Request
from ._engine import Coro, engine, jitter, now
from ._errors import RollcallError
from ._lanes import Kind

MAX_AGE = 24 * 3600.0
MAX_GRANTED = 10_000
MAX_UNCONFIRMED = 1000  # counted apart, because each call that times out during an outage adds one
MAX_PAUSE = 0.5
BATCH = 32  # releases in flight once the cluster responds
FAIL_AFTER = 0.05  # long enough to ask each node that refuses at once
_OF_ONE_CLIENT = ("unauthenticated", "untrusted", "rate_limited", "quota_exceeded")  # errors that are no outage

Send = Callable[[Request], Coro[Reply]]


@dataclass(eq=False)
class _Release:
    cluster: Cluster  # of the client that has made it
    work: Callable[[Send], Coro[None]]
    ttl: float
    timeout: float
    granted: bool
    began: float
    done: asyncio.Future[None] = field(default_factory=asyncio.Future)
    error: RollcallError | None = None
    refused: bool = False  # it waits with its own client's releases, or it would hold up those of the others


class _Backlog:
    """The waiting releases of all clients that use the same nodes. While they fail, only one at a time is tried."""

    def __init__(self, key: object) -> None:
        self._key = key
        self._waiting: list[_Release] = []
        self._counts = {True: 0, False: 0}  # by `granted`
        self._pause = MAX_PAUSE
        _backlogs[self._key] = self
        engine().spawn(self._send_all())

    def add(self, release: _Release) -> None:
        if self._counts[release.granted] >= (MAX_GRANTED if release.granted else MAX_UNCONFIRMED):
            error = RollcallError(f"too many releases wait for the cluster ({release.error})", "overloaded")
            release.done.set_exception(error)
            return

        self._counts[release.granted] += 1
        self._pause = min(self._pause, release.ttl / 5)
        self._waiting.append(release)

    async def _send_all(self) -> None:
        width = 1
        while self._waiting:
            batch, self._waiting = self._waiting[:width], self._waiting[width:]
            failed = list(itertools.compress(batch, await asyncio.gather(*map(self._retry, batch))))
            self._waiting += failed  # at the end, so that a release that always fails blocks no other

            if len(failed) == len(batch):
                width = 1
                self._drop_old()
                await asyncio.sleep(self._pause * jitter.uniform(0.5, 1))
            elif width == 1:
                width = BATCH
                self._waiting.sort(key=lambda release: (not release.granted, release.ttl))
        del _backlogs[self._key]

    async def _retry(self, release: _Release) -> bool:
        """Report whether the release stays in this backlog."""
        try:
            if await _try(release, lambda delay: min(delay, self._pause)):
                self._finish(release, None)
            elif (backlog := _backlog_of(release)) is self:
                return not release.done.done()
            else:
                self._counts[release.granted] -= 1
                backlog.add(release)
        except Exception as error:
            self._finish(release, error)
        return False

    def _drop_old(self) -> None:
        at = now()
        for release in self._waiting:
            if at - release.began > (release.timeout if release.cluster.closed else MAX_AGE):
                self._finish(release, release.error)
        self._waiting = [release for release in self._waiting if not release.done.done()]

    def _finish(self, release: _Release, error: Exception | None) -> None:
        self._counts[release.granted] -= 1
        if error:
            release.done.set_exception(error)
        else:
            release.done.set_result(None)


_backlogs: dict[object, _Backlog] = {}


def _backlog_of(release: _Release) -> _Backlog:
    nodes = frozenset((endpoint.tls, endpoint.name, endpoint.path) for endpoint in release.cluster.endpoints)
    key = os.getpid(), release.cluster if release.refused else nodes  # a forked child sends none of its parent's
    return _backlogs.get(key) or _Backlog(key)


async def _try(release: _Release, shorten: Callable[[float], float]) -> bool:
    """Return False after an error that may pass."""

    async def send(request: Request) -> Reply:
        request.shorten, request.kind = shorten, Kind.RELEASE
        return await release.cluster.send(request, release.timeout, FAIL_AFTER)

    try:
        await release.work(send)
    except RollcallError as error:
        if not release.cluster.may_pass(error):
            raise
        release.error = error.with_traceback(None)
        release.refused |= error.code in _OF_ONE_CLIENT
        return False
    return True


async def deliver(cluster: Cluster, work: Callable[[Send], Coro[None]], ttl: float, granted: bool) -> None:
    """Repeat the requests of a release until they succeed, or raise the last error.

    `granted` is false if the result of the registration is unknown, so that there may be no lease.
    """
    release = _Release(cluster, work, ttl, max(ttl, TRY_TIMEOUT, cluster.timeout), granted, now())
    if not await _try(release, float):
        _backlog_of(release).add(release)
        await release.done
