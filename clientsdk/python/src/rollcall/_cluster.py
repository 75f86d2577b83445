"""Requests to a cluster: failover, retries, and what a response means."""

import asyncio
import contextlib
import functools
import json
import math
import os
import re
import shlex
import ssl
import sys
import uuid
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode

from ._endpoint import Endpoint, NoResponseError
from ._engine import Notifier, engine, first, jitter, now, refuse_greenlets
from ._errors import RollcallError, UnavailableError, log
from ._http import Response, TooLargeError
from ._lanes import Kind, Slot
from ._lockname import id_prefix
from ._pickling import Settings, pack, unpack
from ._progress import Progress
from ._tries import Tries
from ._trust import Token

TRY_TIMEOUT = 6.0  # the longest that a silent node delays the next try; a node waits up to 5 s for a leader
# Under overload, each request leaves the queue just before its deadline. If it ended there, none would be served.
LAST_RESPONSE_WAIT = 1.0
NOTICEABLE_LAG = 0.5  # a shorter wait for the engine leaves the ttl of a message as it is
MAX_STALENESS_MS = 10_000
WARN_EVERY = 60.0
_DENIED = ("unauthenticated", "forbidden")
_OF_ONE_NODE = (*_DENIED, "untrusted", "bad_response", "not_found")  # another node may accept the request
_VOID_TOKEN = ("revoked_token", "expired_token")  # reasons for which no node accepts a token again
_NO_EFFECT = ("unreachable", "overloaded", "rate_limited", "quota_exceeded", "too_stale")


@dataclass
class Request:
    """A request and the rules for its tries. Parameters that are None are left out."""

    method: str
    path: str  # below /v1, unless it starts with a slash
    expect: str | None  # a member of every valid response; with None, any response becomes the member "value"
    query: Mapping[str, Any] = field(default_factory=dict)
    body: Any = None
    headers: dict[str, str] = field(default_factory=dict)
    wait: float = 0  # of a long poll
    background: float = 0  # how long the node may delay the first try of a renewal
    hedge: float = 1  # after this long, plus `longest_wait`, the next node is asked too
    shorten: Callable[[float], float] = float  # applied to each delay before a further try
    ttl: float | None = None  # of a message; a further try carries only what is left
    repeat: bool = True  # sending it twice has the same effect as sending it once
    quota_is_final: bool = False
    until_silent: bool = False  # its timeout and hedge count silence, not total time
    yields: bool = False  # its hedge waits for a slow link, to which a further try would only add load
    queue_limit: float = math.inf  # with `yields`, its timeout if it has to wait behind a download
    kind: Kind = Kind.CALL
    before_try: Callable[[], object] = lambda: None  # called when a try has left its queue
    before_write: Callable[[], object] = lambda: None  # called when a try has got its connection

    @property
    def lane(self) -> Kind:
        if self.wait or (self.until_silent and self.method == "GET"):  # a snapshot can take minutes
            return Kind.POLL
        return Kind.BACKGROUND if self.background else self.kind

    @property
    def longest_wait(self) -> float:
        """How long a healthy node may hold the request on purpose."""
        return self.wait + self.background

    @property
    def spares_link(self) -> bool:
        return self.until_silent or self.yields

    def slack(self, endpoint: Endpoint) -> float:
        """Return what to add to its hedges and timeouts, or further handshakes would fill a slow link."""
        return endpoint.slack if self.spares_link else 0


class Reply(NamedTuple):
    data: dict[str, Any]
    sent: float
    staleness_ms: int
    size: int  # of the body
    transfer: float  # how long the body took to arrive; measured only for a GET or with `until_silent`
    age: float = 0  # the part of that time which certainly passed after the node had responded


def escape(name: str) -> str:
    """Return a name as a segment of a path."""
    if name in ("", ".", ".."):
        raise ValueError(f"{name!r} is not a valid name")
    return quote(name, safe="")


def given(values: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in values.items() if value is not None}


def check_seconds(*durations: object) -> None:
    for duration in durations:
        if not isinstance(duration, int | float | None):
            raise TypeError(f"a duration is a number of seconds, not {duration!r}")


def millis(seconds: float | None) -> int | None:
    check_seconds(seconds)
    return None if seconds is None else round(seconds * 1000)


class Cluster:
    def __init__(self, settings: Settings) -> None:
        addresses, self.credentials, self.namespace, self.timeout, self.low_traffic = settings
        self.endpoints = [Endpoint(text, self.credentials, keep_alive=self.low_traffic) for text in addresses]
        self._settings = settings
        self._identity = uuid.uuid4().hex  # by which another process recognizes the copies of this client
        self.closed = False
        self.changed = Notifier()  # when the client or one of its streams is closed
        self._position = jitter.randrange(len(addresses))  # spreads clients over the nodes
        self._warned: dict[str, float] = {}
        self._reads: set[Progress] = set()  # of the current requests with `until_silent`
        self._sending = Counter[int]()  # the current requests by process, since a forked child has none of its parent's

    def __reduce__(self) -> tuple[object, ...]:
        return unpack, (Cluster, pack(self._identity, self._settings, pickler=sys._getframe().f_back))

    def __deepcopy__(self, memo: object) -> "Cluster":
        return Cluster(self._settings)

    def check_open(self) -> None:
        if self.closed:
            raise RollcallError("the client is closed", "closed")

    def disconnect(self) -> None:
        for endpoint in self.endpoints:
            endpoint.reset()

    def warn(self, problem: str, error: object) -> None:
        """Log a problem that no caller is told about, unless it was logged recently."""
        if now() - self._warned.get(problem, -math.inf) > WARN_EVERY:
            self._warned[problem] = now()
            log.warning("%s: %s", problem, error)

    async def own_address(self) -> str:
        for offset in range(len(self.endpoints)):
            with contextlib.suppress(OSError):
                return await first(self._at(self._position + offset).own_address(), timeout=2)
        raise UnavailableError("no node can be resolved and reached", "unreachable")

    async def call(self, request: Request, timeout: float | None = None) -> dict[str, Any]:
        return (await self.reply_to(request, timeout)).data

    async def reply_to(self, request: Request, timeout: float | None = None) -> Reply:
        """With a timeout of its own, the request also ends when the client is closed."""
        self.check_open()
        lag = engine().take_lag()
        if timeout is None:
            return await self.send(request, self.timeout, lag=lag)
        reply = await first(self.send(request, timeout, lag=lag), self.changed.until(lambda: self.closed))
        if reply is None:
            raise RollcallError("the client is closed", "closed")
        return reply

    async def read(self, request: Request, timeout: float | None = None) -> dict[str, Any]:
        """Read from a node that is in contact with a leader, or else from the one that last was."""
        deadline = now() + (timeout or self.timeout)
        best = await self.reply_to(request, timeout)
        with contextlib.suppress(RollcallError):
            for _ in self.endpoints[1:]:
                if best.staleness_ms > MAX_STALENESS_MS:
                    self._skip(self._position)
                    other = await self.send(request, min(2, deadline - now()))
                    best = min(best, other, key=lambda reply: reply.staleness_ms)
        return best.data

    def may_pass(self, error: RollcallError) -> bool:
        """Report whether a caller that was admitted before should treat the error as an outage."""
        awaits_token = error.code == "unauthenticated" and bool(self.credentials.token_file)
        return isinstance(error, UnavailableError) or awaits_token or error.code in ("bad_response", "untrusted")

    async def poll(self, request: Request, admitted: bool) -> Reply | None:
        """Return None in an outage. For a caller that was admitted before, an old token file is one too."""
        try:
            return await self.attempt(request)
        except RollcallError as error:
            if not (self.may_pass(error) if admitted else isinstance(error, UnavailableError)):
                raise
            cause = "refuses the token" if error.code == "unauthenticated" else "is unavailable"
            self.warn(f"the cluster {cause}; retrying", error)
            await asyncio.sleep(getattr(error, "retry_after", 1))
            return None

    async def poll_once(self, request: Request) -> Reply | None:
        """Make a single try of a poll that may wait for minutes. If it fails, move to the next node and return None.

        A further try would start the whole wait over. The caller continues with `poll`, which also reports errors.
        """
        request = replace(request, hedge=TRY_TIMEOUT, repeat=False)
        timeout = request.wait + TRY_TIMEOUT + request.slack(self._at(self._position))
        try:
            return await self.send(request, timeout, fail_after=0)
        except RollcallError:
            return None

    async def attempt(self, request: Request, limit: float = math.inf) -> Reply:
        """Send for a caller that retries forever: report failures early, but give a slow response the whole timeout."""
        slack = request.slack(self._at(self._position))
        timeout = request.longest_wait + min(limit, max(self.timeout, TRY_TIMEOUT) + slack)
        return await self.send(request, timeout, fail_after=TRY_TIMEOUT)

    async def send(self, request: Request, timeout: float, fail_after: float = math.inf, lag: float = 0) -> Reply:
        """Ask one node after another. A slow try continues beside the next, and the first response counts.

        One try per node may last until the timeout. After `fail_after`, the call ends as soon as no try is running.
        With `until_silent`, the next try and the timeout are put off while a response is arriving.
        Time in a queue that moves says nothing about the node, so it puts off the next try. It puts off the timeout
        only with `fail_after`, whose caller would just queue again. `lag` is the part of the timeout that has passed.
        """
        refuse_greenlets()  # gunicorn patches a worker after post_fork
        began, nodes = now() - lag, len(self.endpoints)
        deadline = began + timeout
        tries = Tries[Reply]()
        failure: RollcallError | None = None
        due = asked = first_due = now()
        count = refusals = position = 0
        held_up = lag > timeout / 2  # it has queued behind other calls, and not for a silent node
        void: Token | None = None  # its refusal says more than the trouble of another node
        reads: dict[asyncio.Future[Reply], Progress] = {}
        self._sending[os.getpid()] += 1
        try:
            while True:
                at = now()  # one time for all checks, or a hedge could start while a response is arriving
                credit = tries.credit()
                asked, held_up = asked + credit, held_up or credit > 0
                if fail_after < math.inf:
                    deadline += credit
                if held_up and count == 1 and tries.running:
                    deadline = max(deadline, tries.admitted + LAST_RESPONSE_WAIT)
                if tries.latest in tries.running:
                    due = due + credit if request.repeat or tries.queued else deadline
                    if at >= due and not tries.parked and self._client_is_slow(tries, position):
                        due = at + request.shorten(request.hedge) / 4

                own = {task: reads[task] for task in tries.running if task in reads}
                if tries.running and at >= min(due, deadline) and request.spares_link:
                    tries.running -= _cancel_slower(own, request.hedge)
                    # On a slow link, the response may also be queued behind those to earlier requests.
                    ahead = [*own.values(), *(read for read in self._reads if read.asked < first_due)]
                    if at < (busy := _busy_until(ahead, request.hedge)):
                        due = max(due, min(busy, at + request.hedge))
                        deadline = min(deadline, began + request.queue_limit)
                    if request.until_silent:
                        deadline = max(deadline, *(read.overdue + timeout - request.longest_wait for read in ahead))
                if at >= deadline or (count and not tries.running and at >= began + fail_after):
                    break

                if count and request.ttl and at >= began + request.ttl:  # a further try would be too late
                    if not tries.running:
                        held_up = held_up or lag > request.ttl / 2
                        break
                    due = deadline
                elif at >= due and not tries.parked:
                    if count:
                        self._skip(position)
                        request = replace(request, background=0)
                    position, asked = self._position, now()
                    endpoint, hedge = self._at(position), min(request.hedge * (1 + count // nodes), TRY_TIMEOUT)
                    read = Progress() if request.until_silent or request.method == "GET" else None
                    work = functools.partial(self._begin_try, endpoint, request, read, hedge, began, count > 0)
                    latest = tries.start(endpoint, request.lane, work)
                    if read:
                        reads[latest] = read
                    if read and request.until_silent:
                        self._reads.add(read)
                    due = now() + request.longest_wait + request.shorten(hedge + request.slack(endpoint))
                    first_due = first_due if count else due
                    count += 1

                if not tries.running:
                    await asyncio.sleep(min(due, deadline, began + fail_after) - now())
                    continue
                done = await tries.wait((deadline if tries.parked else min(due, deadline)) - now())
                for task in sorted(done, key=lambda task: task.exception() is not None):
                    try:
                        reply: Reply = task.result()
                        return reply
                    except RollcallError as error:
                        if not isinstance(error, UnavailableError):
                            refusals += 1
                            if error.code not in _OF_ONE_NODE or refusals >= nodes:
                                raise
                        elif _is_final(request, error):
                            self._skip(position)
                            raise
                        if error.problem.get("reason") in _VOID_TOKEN:
                            failure, void = error, self.credentials.token
                        elif void != self.credentials.token and (not failure or error.code != "unreachable"):
                            failure = error  # a diagnosis says more than silence
                        if task is tries.latest:
                            due = now() + request.shorten(_pause(error, count, nodes))

            silence = f"{self._at(position).name}: no response in {round(deadline - began, 2):g} s"
            if held_up:
                silence += ", partly spent behind the client's other requests; send fewer at once, or raise timeout"
            elif not self._client_is_slow(tries, position):
                self._skip(position)
            if tries.running and not request.repeat and not tries.queued:
                raise UnavailableError(silence, "no_response")  # an earlier failure would suggest that nothing was done
            if now() < _busy_until(own.values(), request.hedge) and (not failure or failure.code == "unreachable"):
                advice = "while the response was still arriving; give the client a longer timeout"
                raise UnavailableError(f"timed out after {round(deadline - began, 2):g} s {advice}", "unreachable")
            raise failure or UnavailableError(silence, "unreachable")
        except asyncio.CancelledError:
            silent = not tries.queued and now() - asked - tries.credit() > request.longest_wait + 0.1
            if silent and not tries.awaits_client():  # or an impatient caller would stay at a frozen node
                self._skip(position)
            raise
        finally:
            for task in tries.running:
                task.cancel()
            self._reads.difference_update(reads.values())
            self._sending[os.getpid()] -= 1
            if self.closed and not self._sending[os.getpid()]:  # the releases at the end share their connections
                self.disconnect()

    def served_since(self, time: float) -> bool:
        """Report whether the queue of calls has moved since then."""
        return self._at(self._position).lanes.lanes[Kind.CALL].moved > time

    def _at(self, position: int) -> Endpoint:
        return self.endpoints[position % len(self.endpoints)]

    def _client_is_slow(self, tries: Tries[Reply], position: int) -> bool:
        moved_on = tries.queued and position != self._position  # the tries ahead of it have found the node silent
        return not moved_on and tries.awaits_client()

    def _skip(self, position: int) -> None:
        if position == self._position:  # requests that fail together move on by one node
            self._at(position).reset()
            self._position += 1

    async def _begin_try(
        self,
        endpoint: Endpoint,
        request: Request,
        progress: Progress | None,
        hedge: float,
        began: float,
        again: bool,
        slot: Slot,
        lasts: bool,
    ) -> Reply:
        """Wait for the turn of a try, and then start its timeouts."""
        queued = slot.queued
        await slot.turn
        if queued and endpoint is not self._at(self._position) and slot.silence >= request.shorten(hedge):
            raise UnavailableError(f"{endpoint.name}: no response to earlier requests", "unreachable")

        request.before_try()
        slot.before_write = request.before_write
        waited = queued or (not again and now() > began + NOTICEABLE_LAG)
        if (again or waited) and request.ttl and request.body:
            if (left := began + request.ttl - now()) <= 0 and waited:
                raise UnavailableError("the ttl of the message ran out before it could be sent", "unreachable")
            request = replace(request, body={**request.body, "ttl_ms": millis(max(0.001, left))})

        if not request.repeat:
            return await self._try(endpoint, slot, request, progress, connect_timeout=hedge)
        limit = None if lasts else request.longest_wait + TRY_TIMEOUT + request.slack(endpoint)
        return await self._try(endpoint, slot, request, progress, limit)

    async def _try(
        self,
        endpoint: Endpoint,
        slot: Slot,
        request: Request,
        progress: Progress | None,
        timeout: float | None = None,
        connect_timeout: float | None = None,
    ) -> Reply:
        query = given({"ns": self.namespace, "wait_ms": millis(request.wait) or None, **request.query})
        path = request.path if request.path.startswith("/") else f"/v1/{request.path}"
        target = f"{path}?{urlencode(query, doseq=True, quote_via=quote)}"
        body = b"" if request.body is None else request.body
        if not isinstance(body, bytes):
            body = json.dumps(body, ensure_ascii=False, allow_nan=False).encode()
        headers = request.headers | ({"Rollcall-Background": "true"} if request.background else {})
        token, sent = self.credentials.refresh(1), now()
        try:
            exchange = endpoint.request(slot, request.method, target, headers, body, token, connect_timeout, progress)
            if progress and timeout and request.until_silent:
                response = await first(exchange, _time_out(progress, timeout))
            else:
                response = await (first(exchange, timeout=timeout) if timeout else exchange)
            data, staleness_ms = _decode(endpoint, request, response, token), _number(response, "rollcall-staleness-ms")
            transfer, age = (progress.duration, progress.age) if progress else (0, 0)
            return Reply(data, sent, staleness_ms, len(response.body), transfer, age)
        except OSError as error:
            raise _explain(endpoint, error) from None
        except RollcallError as error:
            if error.code in _DENIED and self.credentials.refresh(0) != token:
                return await self._try(endpoint, slot, request, progress, timeout, connect_timeout)
            raise


def _busy_until(reads: Iterable[Progress], gap: float) -> float:
    """Return when all of these responses count as stalled."""
    return max((read.overdue + gap for read in reads), default=-math.inf)


def _cancel_slower(tries: dict[asyncio.Future[Reply], Progress], gap: float) -> set[asyncio.Future[Reply]]:
    """If the response to a try is arriving, cancel and return the tries behind it, which only share its link.

    A stalled try that is further ahead stays: it may resume, and costs nothing until then.
    """
    arriving = [task for task, read in tries.items() if now() < _busy_until([read], gap)]
    if not arriving or any(task.done() for task in tries):
        return set()

    best = max(arriving, key=lambda task: tries[task].size)
    slower = {task for task, read in tries.items() if task is not best and read.size <= tries[best].size}
    for task in slower:
        task.cancel()
    return slower


async def _time_out(progress: Progress, timeout: float) -> Response:
    """Raise after the timeout, but not while the response is arriving."""
    while (left := max(progress.asked + timeout, progress.overdue + TRY_TIMEOUT) - now()) > 0:
        await asyncio.sleep(left)
    raise TimeoutError("timed out")


def _is_final(request: Request, error: UnavailableError) -> bool:
    return (
        (not request.repeat and error.code not in _NO_EFFECT)
        or (request.quota_is_final and error.code == "quota_exceeded")
        or (request.expect is None and error.problem.get("retryable") is False)
    )


def _pause(error: RollcallError, tries: int, nodes: int) -> float:
    """Return the delay before the next try. The trouble of one node is no reason to wait for the next."""
    if tries % nodes and error.problem.get("status") != 429:
        return 0
    backoff = 0.05 * 2.0 ** min(tries // nodes, 4) * jitter.uniform(0.5, 1)
    return max(backoff, getattr(error, "retry_after", 0.0))


def _number(response: Response, header: str) -> int:
    text = response.headers.get(header, "")
    return int(text) if re.fullmatch("[0-9]{1,18}", text) else 0


def _explain(endpoint: Endpoint, error: OSError) -> RollcallError:
    if isinstance(error, NoResponseError):
        return UnavailableError(f"{endpoint.name}: {error}; the request may have taken effect", "no_response")
    if isinstance(error, ssl.SSLCertVerificationError):
        advice = (
            "use a name in its certificate, and a token of this cluster or its CA in ROLLCALL_CACERT or ssl_context"
        )
        return RollcallError(f"{endpoint.name} is not trusted ({error.verify_message}): {advice}", "untrusted")
    if getattr(error, "reason", "") in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE"):
        return UnavailableError(f"{endpoint.name} does not speak HTTPS: use http:// and no token", "unreachable")
    if isinstance(error, TooLargeError):
        return RollcallError(f"{endpoint.name}: {error}", "too_large")
    return UnavailableError(f"{endpoint.name}: {error}", "unreachable")


def _decode(endpoint: Endpoint, request: Request, response: Response, token: Token) -> dict[str, Any]:
    body, data, media = response.body, {}, response.headers.get("content-type", "").partition(";")[0]
    if response.status >= 300 and len(token.text) >= 16:  # some proxies quote the request
        body = body.replace(token.text.encode(), b"[hidden]")
    with contextlib.suppress(ValueError, RecursionError, TypeError):
        if response.status < 300 and request.expect is None and media != "text/html":  # not a proxy's login page
            return {"value": json.loads(body) if body and media == "application/json" else body or None}
        data = {**json.loads(body)}
    if response.status < 300 and request.expect in data:
        return data
    if media == "application/problem+json" and "code" in data:
        code, message = str(data["code"]), f"{data['code']}: {data.get('detail') or data.get('title')}"
        sent = request.body or {}
        if request.expect and data.get("field") == "ttl_ms":
            message += " (this client takes ttl in seconds)"
        elif request.expect and data.get("subcode") == "bound_to_ids" and (lock := sent.get("lock")):
            name = (sent.get("meta") or {}).get("lock_name", lock)
            message += f" (create one with --id {shlex.quote(id_prefix(name) + '*')})"
    else:
        code, message = "bad_response", f"{endpoint.name}: the response ({response.status}) is not from a rollcall node"
        data = {"status": response.status}
    if 300 <= response.status < 500 and response.status not in (408, 429):
        raise RollcallError(message, code, data)
    error = UnavailableError(message, code, data)
    error.retry_after = min(_number(response, "retry-after"), 60)
    raise error
