"""Keeps one lease: registers it, renews it, and gives it up."""

import asyncio
import atexit
import contextlib
import inspect
import math
import os
import re
import sys
import threading
import uuid
import weakref
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, NoReturn

from ._backlog import Send, deliver
from ._caller import Caller
from ._calls import listed
from ._cleanup import occasion
from ._cluster import LAST_RESPONSE_WAIT, TRY_TIMEOUT, Cluster, Reply, Request, check_seconds, escape, given, millis
from ._endpoint import parse_ip
from ._engine import Notifier, Owners, engine, finish_forks, first, jitter, joined, now, run
from ._errors import LeaseLostError, RollcallError, UnavailableError, UnhealthyError, end_cause, log
from ._exits import (
    HOOKS,
    before_child_exit,
    ends_multiprocessing_child,
    exit_failure,
    ignoring_children,
    in_multiprocessing_child,
    watch_system_exit,
)
from ._host import HOST_KEY, host_name, with_host
from ._intake import intake_of
from ._lanes import MAX_ACTIVE, Kind
from ._pickling import refuse
from ._reasons import Crash, Reason, describe, failure_query, fit_reason
from ._servers import at_celery_exit, celery_stopping, find_server, require_background, uwsgi_lacks
from ._settler import Settler
from ._stops import failure_of, is_stop
from ._turns import Turns

if TYPE_CHECKING:
    from ._base import BaseLease
    from ._feeds import Inbox

Health = Callable[[], object]

DEFAULT_TTL = 10.0
LEAVE_WAIT = 2.0  # how long a caller waits for a release, which then continues in the background
ABANDON_WAIT = 0.5  # the same for a caller that has stopped waiting for its lease
STOP_POLL = 0.1  # how often a lease looks whether its application server is stopping
STOP_TIMEOUT = 300.0  # how long a server may take to stop before its health check counts again

MAX_BACKGROUND_WAIT = 0.528  # the longest that a node delays a renewal, so that it shares a commit

keepers: set["Keeper"] = set()  # all that are not released, also those inherited through a fork
_granted: "weakref.WeakValueDictionary[tuple[str | None, str], Keeper]" = weakref.WeakValueDictionary()  # the latest


def split_address(address: str) -> dict[str, Any]:
    """Split HOST:PORT, and drop a host that stands for all interfaces. Any other address is free text."""
    match = re.fullmatch(r"(?:\[([^\]]+)\]|([^:/]*)):([0-9]{1,5})", address)
    if not match:
        return {"address": address or None}
    host = match[1] or match[2]
    ip = parse_ip(host)
    return {"address": None if ip and ip.is_unspecified else host or None, "port": int(match[3])}


def _announced(own_address: str) -> str:
    """Other machines cannot dial a loopback address, so leave the host to the node in that case."""
    ip = parse_ip(own_address.removeprefix("::ffff:"))
    return "0.0.0.0" if ip and ip.is_loopback else own_address


class Keeper:
    """Register a lease, and renew it in the background until it is left.

    The call waits for the cluster and for `health`, for `wait` seconds if that is given. A lease that has
    expired is registered again. While `health` raises, returns False or hangs, it is not renewed.
    A live id is taken over, unless `exclusive` is set. With a lock or lease as `parent`, it ends with that,
    and is never registered again. With `drain_wait`, SIGTERM drains the lease, and reaches the program's present
    handler only after that time, or at a second signal.
    """

    # Only the engine calls the coroutines and changes the fields. Any thread may read them.

    blocks = True  # the caller waits for the first registration
    names_host = True  # in its meta, unless it has an owner or a parent
    background_share = 1 / 30  # of the TTL: a node may delay a renewal by this much, so it is sent that much earlier

    def __init__(
        self,
        cluster: Cluster,
        id: str | None = None,
        *,
        service: str | None = None,
        address: str = "",
        ttl: float | None = None,
        meta: Mapping[str, str] | None = None,
        tags: Iterable[str] = (),
        owner: str | None = None,
        parent: "BaseLease | None" = None,
        health: Health | None = None,
        exclusive: bool = False,
        wait: float | None = None,
        drain_wait: float = 0,
    ) -> None:
        check_seconds(ttl, wait, drain_wait)
        if not 0 <= drain_wait < math.inf:
            raise ValueError("drain_wait must be finite, and not negative")
        if (ttl is not None and not 0 < ttl < math.inf) or (wait is not None and not wait >= 0):
            raise ValueError("ttl must be positive, and wait must not be negative")
        if health is not None and not callable(health):
            raise TypeError("health must be a function")
        self._parent: Keeper | None = parent._core if parent else None
        if self._parent:
            self._parent.check()
            id, ttl = id or f"{self._parent.id}.{os.urandom(5).hex()}", ttl or self._parent.ttl
        self.cluster, self.health, self.wait = cluster, health, math.inf if wait is None else wait
        self.id: str = str(uuid.uuid4()) if id is None else id
        self.ttl: float = ttl or DEFAULT_TTL
        self.epoch, self.drain_wait = 0, drain_wait
        self.body: dict[str, Any] = {"service": service, "ttl_ms": millis(ttl), "owner": owner}
        self._host = host_name() if self.names_host and not owner and not parent else ""
        self.body |= {"meta": with_host(meta or {}, self._host), "tags": listed(tags), **split_address(address)}
        self._parent_epoch = parent.epoch if parent else 0
        self.caller = Caller()
        self.caller_loop: asyncio.AbstractEventLoop | None = None  # runs a health check that is a coroutine
        self.changed: Notifier = self._parent.changed if self._parent else Notifier()
        self.expires = -math.inf  # the cluster cannot expire the lease before this time
        self.error: Exception | None = None  # why the lease is lost for good
        self.trouble: RollcallError | None = None  # why it is not renewed at present
        self.admitted = False  # the caller has got the lease
        self.abandoned = False  # the caller will never get it
        self.unwell = False  # the health check is running or has failed
        self.task: asyncio.Future[None] | None = None
        self.leaving: asyncio.Future[None] | None = None
        self.settler = Settler(self)
        self.inboxes: weakref.WeakValueDictionary[int, Inbox] = weakref.WeakValueDictionary()  # by `id`
        self.turns = Turns() if cluster.low_traffic else None
        self._exclusive, self._pid, self._seq = exclusive, os.getpid(), 0
        self._key = ""  # of a registration whose result is unknown
        self._key_sent = math.inf  # when its first try left the client's queue
        self._key_written = False  # a try has got a connection, so the cluster may have it
        self._got_turn = -math.inf  # when it left the intake
        self._backlogged = False  # the client's other calls took most of the caller's wait
        self._draining, self._drained_epoch = False, 0
        self._unchecked_until = -math.inf  # a server that is stopping has closed its port
        self._new_meta: dict[str, str] | None = None  # moves into `body` once the cluster has accepted it
        self._updating = asyncio.Lock()
        self._retrying = False  # the last renewal has not extended the lease
        self._occasion = occasion()  # on which the caller has asked for the lease

    def __reduce__(self) -> NoReturn:
        refuse("a lease or lock", "pass the client and call register() or lock() there, or pass the id and the epoch")

    @property
    def path(self) -> str:
        return f"leases/{escape(self.id)}"

    @property
    def margin(self) -> float:
        return 0

    @property
    def subject(self) -> str:
        return f"lease {self.id}"

    @property
    def join_wait(self) -> float:
        """How long the caller waits for the first registration."""
        return self.wait or self.cluster.timeout

    @property
    def owners(self) -> Owners:
        """This lease, its parents and its client. Ending any of them first starts the queued calls on this lease."""
        return (self, *(self._parent.owners if self._parent else ()), self.cluster)

    def inherited(self) -> bool:
        return self._pid != os.getpid()

    def over(self) -> bool:
        return bool(self.error or self.leaving or (self._parent and self._parent.over())) or self.inherited()

    def held(self) -> bool:
        return now() < self.expires - self.margin and not self.over() and (not self._parent or self._parent.held())

    def check(self) -> None:
        if self.over():
            why = "belongs to the parent process" if self.inherited() else "was released"
            error = self.error or RollcallError(f"{self.id} {why}", "closed")
            raise error.with_traceback(None)  # or it would keep the frames of every caller

    def loss(self, code: str, why: str) -> LeaseLostError:
        return LeaseLostError(f"lease {self.id} is lost: {why}", code)

    async def start(self) -> None:
        if self.abandoned:  # `abandon` is urgent, so it can pass this call
            raise asyncio.CancelledError
        self.cluster.check_open()
        if not self.caller_loop and inspect.iscoroutinefunction(self.health):
            raise TypeError("a health check that is a coroutine needs rollcall.aio")
        self.prepare()
        if HOOKS:
            watch_system_exit()
            if in_multiprocessing_child():
                before_child_exit(leave_all)

        lag = engine().take_lag()
        if self.blocks and lag >= self.join_wait:  # the cheapest way to fail, which lets the engine catch up
            self._backlogged = self.abandoned = True
            raise self.unavailable()

        keepers.add(self)
        self.task = engine().spawn(self._keep())
        if self.blocks:
            try:
                await self.admit(now() - lag)
            except Exception:
                await self.abandon()  # at once, or its registration could still leave the queue
                raise
        self.admitted = True
        engine().spawn(self.guard())
        if self.body["service"] and (stopping := find_server()):
            engine().spawn(self._follow_server(stopping))

    def prepare(self) -> None:
        """Raise if the lease cannot work where it was asked for."""
        if len(settings := uwsgi_lacks()) == 1 and self.blocks:  # it works in a request, or in a master with threads
            self.cluster.warn("under uWSGI, a lease that outlasts a request needs a setting", settings[0])
        else:
            require_background("a lease")
        if HOOKS:
            at_celery_exit(_leave_with_celery)

    async def guard(self) -> None:
        """Log a loss when it happens, and end a child with its parent."""
        await self.changed.until(self.over)
        if self.error:
            log.warning("%s", self.error)
        elif self._parent:
            await self.end(None, 0)

    async def _follow_server(self, stopping: Callable[[], bool]) -> None:
        while await self.sleep(STOP_POLL):
            if stopping():
                await self.wind_down()
                return

    async def wind_down(self) -> None:
        """Drain, and keep the lease while the program finishes its work."""
        if self.held():
            self._unchecked_until = now() + STOP_TIMEOUT
        with contextlib.suppress(RollcallError):  # `hold` repeats it
            await self.drain()

    async def admit(self, began: float) -> None:
        """Return when the caller, which has waited since `began`, may have the lease."""
        await self.await_grant(lambda: self.held() or self.over(), began)
        self.check()
        if not self.held():
            raise self.unavailable()

    async def await_grant(self, done: Callable[[], object], began: float) -> None:
        """Wait for the first registration, and a little longer if the client's backlog has made it late."""
        halfway = began + self.join_wait / 2
        started_late = now() > halfway
        await self.changed.until(done, began + self.join_wait)
        if done():
            return

        sent_late = bool(self._key) and self._key_sent > halfway and self.cluster.served_since(began)
        self._backlogged = started_late or sent_late
        if self._backlogged:
            await self.changed.until(done, self._got_turn + LAST_RESPONSE_WAIT)
        if self._backlogged and self._key_sent < math.inf:  # after the intake, a request queues behind sends and reads
            await self.changed.until(done, self._key_sent + LAST_RESPONSE_WAIT)

    def unavailable(self) -> RollcallError:
        if self._backlogged:
            why = ", mostly spent behind the client's other requests; start fewer at once, or raise wait"
        else:
            why = " at " + ", ".join(endpoint.name for endpoint in self.cluster.endpoints)
        message = f"{self.subject} was not registered in {self.join_wait:g} s{why}"
        return self.trouble or UnavailableError(message, "unreachable")

    async def sleep(self, seconds: float = math.inf) -> bool:
        """Sleep, but wake when the lease or lock is released or lost for good. Return False in that case."""
        await self.changed.until(self.over, now() + seconds)
        return not self.over()

    async def _keep(self) -> None:
        try:
            while True:
                try:
                    await self.hold(await self._register())
                except RollcallError as error:
                    if not (cause := end_cause(error)):
                        raise
                    if cause != "expired" or not self.rejoin():
                        unknown = error.code == "lease_not_found"
                        why = "no longer knows it, as after a restore" if unknown else f"has ended it ({cause})"
                        if cause == "replaced":
                            why += "; give each process its own id, or none"
                        raise self.loss(cause, f"the cluster {why}") from None
                    self.expires = -math.inf
                    self.cluster.warn("a lease has expired, and is registered again", self.id)
        except Exception as error:
            self.error = self.error or error
        finally:
            self.changed.notify()

    def rejoin(self) -> bool:
        """Prepare for another registration after an expiry, or return False if there must be none."""
        return not self._parent

    async def _register(self) -> dict[str, Any]:
        path, key, self._key_sent, self._key_written = self.path, uuid.uuid4().hex, math.inf, False
        headers = {"Idempotency-Key": key} | ({"If-None-Match": "*"} if self._exclusive else {})
        continues = self.epoch or self._inherited_epoch()  # keeps an operator's drain, and shows that nobody was killed
        if parent := self._parent:
            await self.changed.until(lambda: parent.epoch)
            self.body["parent"] = {"id": parent.id, "epoch": self._parent_epoch or parent.epoch}
        while True:
            await self.await_health()
            try:
                body = given(self.body | {"continues": continues})
                if body.get("port") and "address" not in body:
                    body["address"] = _announced(await self.cluster.own_address())
                self._key = key
                request = Request("PUT", path, "epoch", {}, body, headers, hedge=min(self.ttl / 3, 1))
                request.yields, request.before_try = not self.margin, self._before_registration
                request.before_write = self._before_write
                if self.admitted and self.epoch:  # others already miss this lease
                    request.kind = Kind.RENEWAL
                grant = (await self._send_registration(request)).data
            except RollcallError as error:
                # A proxy may respond with 404 while the cluster behind it is down.
                refused = not isinstance(error, UnavailableError) and (self.blocks or error.code != "bad_response")
                if refused and (not self.epoch or end_cause(error) or error.code == "id_taken"):
                    self._key = ""
                    if self.admitted and self.epoch and error.code == "id_taken":
                        raise self.loss("replaced", "another process has taken its id") from None
                    raise
                await self._pause_after("a lease is not registered yet; retrying", error)
            else:
                self._key, self._seq, self.epoch, self.ttl = "", grant["seq"], grant["epoch"], grant["ttl_ms"] / 1000
                self.extend(self._key_sent)
                _granted[self.cluster.namespace, self.id] = self
                return grant

    def _inherited_epoch(self) -> int | None:
        """Return the epoch under which the parent process held this id at the fork."""
        earlier = _granted.get((self.cluster.namespace, self.id))
        return earlier.epoch if earlier and earlier.inherited() else None

    async def _send_registration(self, request: Request) -> Reply:
        if self.epoch or self._key_sent < math.inf:
            return await self.cluster.attempt(request)

        intake = intake_of(self.cluster)
        try:
            await intake.enter(self)
            self._got_turn = now()
            return await self.cluster.attempt(request)
        finally:
            intake.leave(self)

    def _before_registration(self) -> None:
        intake_of(self.cluster).leave(self)
        if self.leaving:
            raise asyncio.CancelledError
        self._key_sent = min(self._key_sent, now())  # a retry gets the first try's grant, which is not extended

    def _before_write(self) -> None:
        if self.leaving:  # the release counts on a key that was not written to stay unused
            raise asyncio.CancelledError
        self._key_written = True

    async def hold(self, grant: dict[str, Any]) -> None:
        """Renew one epoch until the cluster says that it has ended."""
        while True:
            if self._draining and self._drained_epoch != self.epoch:
                with contextlib.suppress(RollcallError, TimeoutError):  # repeated after the next renewal
                    await first(self.drain(), timeout=self.ttl / 3)
            if self._new_meta is not None and not self._updating.locked():
                engine().spawn(self._resend_meta(self._new_meta))
            due = self.expires - self.ttl * jitter.uniform(0.64 + self.background_share, 0.7)
            if self.turns:
                await self.turns.await_renewal(due, self.ttl)
            else:
                await asyncio.sleep(due - now())
            await self.await_health()
            try:
                await self._renew()
            except RollcallError as error:
                if end_cause(error):
                    raise
                self._seq = error.problem.get("current_seq", self._seq)
                await self._pause_after("a lease is not renewed; retrying", error)

    def _may_wait(self, waiting: int) -> bool:
        """Report whether this renewal may wait beside so many others. One that does not wait also ends their wait."""
        if self.turns and self.turns.reader_waits:  # mail would wait too
            return False
        return waiting < MAX_ACTIVE and not self._retrying and self.expires - now() > self.ttl * 2 / 3

    async def _renew(self) -> None:
        self._seq += 1
        body, hedge = {"epoch": self.epoch, "seq": self._seq}, min(self.ttl / 6, 2)
        request = Request("POST", f"{self.path}/heartbeat", "duplicate", {}, body, hedge=hedge, shorten=self._shorten)
        request.kind = Kind.RENEWAL
        request.yields = not self.margin  # a lock has no time to spare
        request.queue_limit = self.ttl / 2  # the next one extends the lease, although its response waits too
        waiting = engine().waiting.setdefault(self.cluster, set())
        if self.background_share and self._may_wait(len(waiting)):
            request.background = min(self.ttl * self.background_share, MAX_BACKGROUND_WAIT)
            waiting.add(self)
        self._retrying = True
        try:
            reply = await self.cluster.attempt(request, self.ttl)
        finally:
            waiting.discard(self)
        if reply.data["duplicate"] or (reply.data.get("epoch"), reply.data.get("seq")) != (self.epoch, self._seq):
            await asyncio.sleep(min(self.ttl / 100, 1))  # nothing was extended, so the next seq is due
        else:
            self.extend(reply.sent)

    def extend(self, sent: float) -> None:
        self.expires, self.trouble, self._retrying = sent + self.ttl, None, False
        self.changed.notify()

    def _shorten(self, delay: float) -> float:
        """Cut a delay short, so that waiting never costs the lease."""
        left = self.expires - self.margin - now()
        return min(delay, max(left / 3, self.ttl / 50)) if left > 0 else delay

    async def _pause_after(self, problem: str, error: RollcallError) -> None:
        self.trouble = error
        self.cluster.warn(problem, f"{self.id}: {error}")
        await asyncio.sleep(self._shorten(max(min(self.ttl / 12, 1), getattr(error, "retry_after", 0))))

    async def await_health(self) -> None:
        while self.health and not self.leaving and now() >= self._unchecked_until:
            self.unwell = True
            try:
                result = await first(self._check_health(self.health), timeout=self.ttl)
                if not isinstance(result, BaseException) and (result is None or result):
                    self.over()  # a lock that ran out meanwhile was lost to this check
                    self.unwell = False
                    return
            except Exception as error:
                result = error

            await self._pause_after("a lease waits for its health check", _unhealthy(result))

    async def _check_health(self, health: Health) -> object:
        async def resolve(result: Awaitable[object]) -> object:
            return await result

        if inspect.iscoroutinefunction(health):
            result: object = health()
        else:
            # Leases share a running call of one function, unless it may return a coroutine.
            key = self if self.caller_loop else health if inspect.ismethod(health) else id(health)
            result = await joined(engine().in_thread(key, lambda: _result_of(health)))
        if inspect.isawaitable(result):
            if not self.caller_loop:
                raise TypeError("a coroutine needs rollcall.aio")
            check = asyncio.wrap_future(asyncio.run_coroutine_threadsafe(resolve(result), self.caller_loop))
            (result,) = await asyncio.gather(check, return_exceptions=True)  # even if the program cancels it
        return result

    async def drain(self) -> None:
        """Tell others to send no new work. The lease stays alive."""
        self.check()
        self._draining, epoch = True, self.epoch
        if not epoch:  # `hold` drains it
            return
        try:
            body = {"epoch": epoch, "state": "draining"}
            await self.cluster.call(Request("PATCH", self.path, "id", body=body, kind=Kind.RELEASE))
            self._drained_epoch = epoch
        except RollcallError as error:
            if not end_cause(error):  # otherwise the next epoch is drained, if there is one
                raise

    async def update(self, *, meta: Mapping[str, str]) -> None:
        """Replace the lease's meta, also for later registrations. `rollcall_host` stays unless you give it.

        If the lease is not registered at present, or after UnavailableError, the change is sent in the background.
        """
        self.check()
        if not all(isinstance(text, str) for pair in meta.items() for text in pair):
            raise TypeError("the keys and values of meta must be strings")

        self._new_meta = with_host(meta, self.body["meta"].get(HOST_KEY, self._host))
        await self._send_meta(self._new_meta)

    async def _send_meta(self, meta: dict[str, str]) -> None:
        deadline = now() + self.cluster.timeout
        async with self._updating:
            if meta is not self._new_meta or self.expires == -math.inf:
                return
            epoch, settled = self.epoch, False
            try:
                # A slow try that a second one has overtaken could undo the next update.
                request = Request("PATCH", self.path, "id", body={"epoch": epoch, "meta": meta}, hedge=TRY_TIMEOUT)
                await self.cluster.call(request, max(deadline - now(), 0))
                self.body["meta"] = meta
                settled = epoch == self.epoch and not self._key  # or a registration has overtaken it
            except RollcallError as error:
                if end_cause(error) != "expired":
                    may_pass = error.code in ("bad_response", "untrusted", "unauthenticated")
                    settled = not (may_pass or isinstance(error, UnavailableError))
                    raise
            finally:
                if settled and meta is self._new_meta:
                    self._new_meta = None

    async def _resend_meta(self, meta: dict[str, str]) -> None:
        try:
            await self._send_meta(meta)
        except RollcallError as error:
            self.cluster.warn("the meta of a lease is not updated", f"{self.id}: {error}")

    async def leave(self, failed: Reason | None = None) -> None:
        await self.end(self.own_failure(failed), LEAVE_WAIT)

    def own_failure(self, failure: Reason | None) -> Reason | None:
        """Drop a crash that began before the lease: cleanup code that takes a lease has not failed."""
        if isinstance(failure, Crash) and failure.occasion is not None and failure.occasion is self._occasion:
            return None
        return failure

    async def exit(self, raised: BaseException | None) -> None:
        """End the `with` block."""
        await self.leave(failure_of(raised))

    async def close(self, failure: Reason | None) -> None:
        """React to the end of the client or the interpreter."""
        await self.end(self.own_failure(failure), LEAVE_WAIT)

    async def abandon(self) -> None:
        """End a lease that the caller never got."""
        self.admitted, self.abandoned = False, True
        await self.end(None, ABANDON_WAIT)

    async def end(self, failure: Reason | None, timeout: float, delay: float = 0) -> None:
        self.caller = Caller()  # frees the frame of the block
        self._occasion = None
        if self.task and not self.inherited():
            reason = None if failure is None else fit_reason(failure)  # the retries must not keep a traceback alive
            self.leaving = self.leaving or engine().spawn(self._release(self.task, reason, delay))
            self.changed.notify()
            if timeout and self.settler.queue:
                await self.settler.await_flush()
            await asyncio.wait([self.leaving], timeout=timeout)
            if timeout and (unsettled := len(self.settler.queue)):
                log.warning("%d messages to %s are not settled yet, and come again after an exit", unsettled, self.id)

    async def _release(self, renewing: asyncio.Future[None], failure: str | None, delay: float) -> None:
        if delay:
            await asyncio.wait([renewing], timeout=delay)
        renewing.cancel()
        await self.settler.flush()

        if not self._key_written:
            self._key = ""
        if failure is not None and not (self.epoch or self.error or self._parent):
            self._key = self._key or uuid.uuid4().hex  # a program that cannot start has no lease to report that with
        try:
            if self.epoch or self._key:
                await deliver(self.cluster, lambda send: self._send_release(send, failure), self.ttl, not self._key)
        except RollcallError as error:
            if self.epoch and not end_cause(error) and error.code != "id_taken":
                self.cluster.warn("a lease is not released, and ends after its TTL", f"{self.id}: {error}")
        finally:
            keepers.discard(self)

    async def _send_release(self, send: Send, failure: str | None) -> None:
        epoch = self.epoch
        if self._key:  # learn the epoch, or else use up the key, so that a late try has no effect
            headers = {"Idempotency-Key": self._key, "If-None-Match": "*"}
            body = {"ttl_ms": self.body["ttl_ms"]}
            if failure is not None:  # the failure counts for the service, but the lease must get no traffic
                body |= {name: self.body[name] for name in ("service", "tags", "meta", "owner")}
                body["check"] = {"status": "critical", "output": "the program ended before it was registered"}
            epoch = (await send(Request("PUT", self.path, "epoch", {}, given(body), headers))).data["epoch"]
        if epoch:
            await self._delete(send, epoch, failure)

    async def _delete(self, send: Send, epoch: int, failure: str | None) -> None:
        try:
            await send(Request("DELETE", self.path, "cause", {"epoch": epoch, **failure_query(failure)}, hedge=0.4))
        except RollcallError as error:
            refused = error.code == "bad_response" and not isinstance(error, UnavailableError)
            if failure is None or not refused:
                raise
            await self._delete(send, epoch, None)  # a proxy may have refused the text of the reason


def _result_of(health: Health) -> object:
    """Return what a health check returns or raises."""
    try:
        return health()
    except BaseException as error:
        return error


def _unhealthy(result: object) -> UnhealthyError:
    """Return the error for what a health check has raised or returned."""
    if isinstance(result, BaseException):
        text = f"{type(result).__name__}: {result}" if str(result) else repr(result)
        reason = describe(result)
    else:
        text = f"its result is {result!r}"
        reason = "its result is false"

    error = UnhealthyError(f"the health check failed: {text}", "unhealthy")
    error.reason = f"the health check failed: {reason}"
    return error


class BackgroundKeeper(Keeper):
    """Like `register`, but return at once, and register when the cluster responds and `health` passes.

    Until then, `held` is false and `epoch` is 0. If the cluster refuses the lease, a warning is logged,
    and `error` says why. `wait` does not apply.
    """

    blocks = False

    def prepare(self) -> None:
        if self.wait < math.inf:
            raise TypeError("start() never waits: omit wait, or call register()")
        super().prepare()


async def close(cluster: Cluster, failed: Reason | None = None) -> None:
    await joined(engine().spawn(_close(cluster, failed)))  # a cancelled caller must not stop the releases


async def _close(cluster: Cluster, failed: Reason | None) -> None:
    cluster.closed = True
    cluster.changed.notify()
    try:
        await _close_all([keeper for keeper in keepers if keeper.cluster is cluster], failed)
    finally:
        cluster.disconnect()


async def _close_all(some: list[Keeper], failure: Reason | None) -> None:
    await asyncio.gather(*(keeper.close(failure) for keeper in some if not keeper.inherited()))


def _close_before_exit(some: Iterable[Keeper], failure: str | None) -> None:
    if own := [keeper for keeper in some if not keeper.inherited()]:
        wait = max(keeper.settler.flush_wait() for keeper in own) + LEAVE_WAIT
        with contextlib.suppress(TimeoutError, RuntimeError):
            run(_close_all(own, failure), wait, urgent=True)


def leave_all(failure: str | None) -> None:
    """End the leases of a process that is about to end."""
    _close_before_exit(keepers.copy(), failure)


def _leave_at_exit() -> None:
    if keepers and not ends_multiprocessing_child(sys._getframe().f_back):  # its exit code comes later
        with ignoring_children():
            finish_forks()
            leave_all(exit_failure())
            _warn_of_unreleased(keepers.copy())


if HOOKS:
    atexit.register(_leave_at_exit)


def _warn_of_unreleased(remaining: Iterable[Keeper]) -> None:
    granted = (keeper for keeper in remaining if keeper.epoch and not keeper.inherited())
    if count := sum(1 for keeper in granted if keeper.leaving or "lock" not in keeper.body):  # a held lock stays
        log.warning("leases that were not released before the exit, and may expire: %d", count)


def _leave_with_celery(sender: object = None, exitcode: object = None, **_: object) -> None:
    if threading.current_thread() is threading.main_thread():  # a worker in another thread does not end the process
        stopped = celery_stopping() or is_stop(sys.exc_info()[1])  # Ctrl-C gives 1 too, but recycling does not
        failed = getattr(sender, "exitcode", exitcode) == 1 and not stopped
        leases = (keeper for keeper in keepers.copy() if "lock" not in keeper.body or keeper.leaving)
        _close_before_exit(leases, "the Celery worker has failed" if failed else None)
