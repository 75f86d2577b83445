"""Watches and mailboxes. They use long polls, so a reader that stops has nothing to close."""

import asyncio
import contextlib
import math
from collections import deque
from collections.abc import Iterable
from typing import Any, NoReturn

from ._calls import listed
from ._cluster import Cluster, Reply, Request, escape
from ._engine import Coro, engine, first, now
from ._errors import RollcallError, UnavailableError, log
from ._keeper import Keeper
from ._pages import PageSize
from ._pickling import refuse
from ._reasons import Reason, fit_reason
from ._settler import Nack

POLL_WAIT = 4.0  # a frozen node hides changes for this long, and a second more
PAGE_TIME = 2.0  # for which a page of mail may occupy the link; the round trip between pages costs a few percent
MAX_REDELIVERED = 10_000
MAX_STALL = 60.0  # how long a program may wait for a message that is held back by one that it has not settled


class Delivery(dict[str, Any]):
    """A message. Its time began between the request and the response's first bytes, which may have been buffered."""

    def __init__(self, message: dict[str, Any], asked: float, arrived: float) -> None:
        super().__init__(message)
        left = message.get("expires_in_ms", math.inf) / 1000
        self.valid_until: float = asked + left
        self.expired_from: float = arrived + left


def _is_valid(item: dict[str, Any]) -> bool:
    return not isinstance(item, Delivery) or now() < item.valid_until


class Feed:
    """Items stay in `items` until the caller has them, so a cancelled read loses none."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.items: deque[dict[str, Any]] = deque()
        self._closed = False
        self._fetching: asyncio.Future[None] | None = None

    def __reduce__(self) -> NoReturn:
        refuse(
            "a stream or a message", "read and acknowledge in this process, and pass the event or the message's body"
        )

    def ended(self) -> bool:
        return self._closed or self.cluster.closed

    def peek(self) -> dict[str, Any] | None:
        with contextlib.suppress(IndexError):
            return self.items[0]
        return None

    def ready(self) -> bool:
        return (item := self.peek()) is not None and _is_valid(item) and not self.ended()

    def take(self) -> dict[str, Any] | None:
        """Return the next item if it is ready. Another thread may take one between any two steps."""
        items = self.items  # an inbox replaces the deque when it forgets its messages
        with contextlib.suppress(IndexError):
            if self.ready():
                if _is_valid(item := items.popleft()):
                    return item
                items.appendleft(item)
        return None

    async def fill(self, timeout: float | None) -> bool:
        """Wait for an item. Return False at the end or after the timeout."""
        deadline = now() + (math.inf if timeout is None else timeout)
        # A poll outlives a reader's timeout. Otherwise short timeouts would never get past a frozen node.
        while not self.ready() and not self.ended():
            if not self._fetching or self._fetching.get_loop() is not engine().loop:
                self._fetching = engine().spawn(first(self.cluster.changed.until(self.ended), self.fetch()))
            if not (fetching := self._fetching).done():
                if now() >= deadline:
                    return False
                await asyncio.wait([fetching], timeout=None if timeout is None else deadline - now())
            if fetching.done():
                if self._fetching is fetching:
                    self._fetching = None
                fetching.result()
        return not self.ended()

    async def fetch(self) -> None:
        """Make one poll, in bounded time, since its reader may be gone."""
        raise NotImplementedError

    async def close(self) -> None:
        """End the iteration, also from another thread or task."""
        self._closed = True
        self.cluster.changed.notify()


class Watch(Feed):
    """Iterate over a snapshot of the matching leases, and then over each change, once and in order.

    `after` resumes at a revision instead. If the cluster no longer has the missed events, a new snapshot comes.
    """

    def __init__(
        self,
        cluster: Cluster,
        service: str | None = None,
        *,
        tags: Iterable[str] = (),
        prefix: str | None = None,
        after: int | None = None,
    ) -> None:
        cluster.check_open()
        super().__init__(cluster)
        self._query = {"service": service, "tag": listed(tags), "prefix": prefix}
        self._after, self._admitted = after, False

    async def fetch(self) -> None:
        after, wait = self._after, 0 if self._after is None else POLL_WAIT
        request = Request("GET", "watch", "next", {**self._query, "after": after}, wait=wait, until_silent=True)
        try:
            if not (reply := await self.cluster.poll(request, self._admitted)):
                return
        except RollcallError as error:
            if error.code != "compacted" or after is None:
                raise
            self._after = None
            return
        events = reply.data["events"]
        if after is None:  # join the parts of the snapshot
            events = [events[-1] | {"leases": [lease for part in events for lease in part["leases"]]}]
        self._after, self._admitted = reply.data["next"], True
        self.items.extend(events)


class Inbox(Feed):
    """Reads a mailbox. After the nack of an ordered message, the node holds back the later ones.

    So each inbox of the lease then forgets what it has fetched ahead, and reads again from before the failed message.
    The settler allows that read once the nack is committed.
    """

    def __init__(self, keeper: Keeper, background_acks: bool, ordered: bool) -> None:
        super().__init__(keeper.cluster)
        self.keeper, self._path = keeper, f"mailboxes/{escape(keeper.id)}"
        self._settle = keeper.settler.settle_later if background_acks else keeper.settler.settle
        self._ordered = ordered
        self._after, self._page_size = 0, PageSize()
        self._redelivered: dict[int, int] = {}  # attempts by offset: a node repeats these until they are settled
        self._idle = False  # the last poll has returned an empty page
        self._rewinds: set[int] = set()  # offsets to which `_after` must return; any thread may add one
        self._asked_at = now()  # when the program last began to wait for a message
        keeper.inboxes[id(self)] = self

    def ack(self, message: dict[str, Any]) -> Coro[None]:
        return self._settle(message, None)

    def give_up(self, message: dict[str, Any], reason: Reason) -> Coro[None]:
        return self._settle(message, self._next_nack(message, reason)._replace(give_up=True))

    def nack(self, message: dict[str, Any], reason: Reason) -> Coro[None]:
        """Stop the later messages at once, in the caller's thread, and return the work for the engine."""
        nack = self._next_nack(message, reason)
        if not message.get("ordered"):
            return self._settle(message, nack)
        if not self._ordered:
            return self._settle(message, nack._replace(unordered=True))

        self._stop_inboxes(message["offset"])
        return self._hold_back(message, nack)

    def _next_nack(self, message: dict[str, Any], reason: Reason) -> Nack:
        attempts = max(message["attempts"], self._redelivered.get(message["offset"], 0))
        return Nack(attempts + 1, fit_reason(reason))

    async def _hold_back(self, message: dict[str, Any], nack: Nack) -> None:
        self._stop_inboxes(message["offset"])  # a read may have begun while this call waited for the engine
        self.keeper.changed.notify()
        await self._settle(message, nack)

    def _stop_inboxes(self, failed: int) -> None:
        for reference in self.keeper.inboxes.valuerefs():  # a copy, since another thread may add an inbox
            if inbox := reference():
                inbox._rewinds.add(min(failed - 1, inbox._after))

    def _rewind(self) -> None:
        """Forget the messages that were fetched ahead. They may be cancelled or deleted before their turn."""
        rewinds, forgotten = self._rewinds.copy(), list(self.items)
        self.items = deque()
        self._after = min(self._after, *rewinds, *(message["offset"] - 1 for message in forgotten))
        self._rewinds -= rewinds  # last, because another thread may be in `take`

    def ended(self) -> bool:
        return super().ended() or bool(self.keeper.leaving) or self.keeper.inherited()

    def ready(self) -> bool:
        # Without the lease, another process may be handling the same mail.
        return not self._rewinds and super().ready() and self.keeper.held()

    async def fill(self, timeout: float | None) -> bool:
        self._asked_at = now()
        return await super().fill(timeout)

    async def fetch(self) -> None:
        if self._rewinds:
            self._rewind()

        await first(self.keeper.changed.until(lambda: self._rewinds or self.keeper.over()), self._read())
        if not self.ended():
            self.keeper.check()

    async def _read(self) -> None:
        if isinstance(head := self.peek(), Delivery) and not _is_valid(head):
            await self._confirm(head)
        elif not self.items:
            await self.keeper.changed.until(self._may_read, now() + POLL_WAIT)
            if not self._may_read():
                return
            await self._read_page()
            if self._idle and self.keeper.turns:
                await self.keeper.turns.offer_connection()
        await self.keeper.changed.until(self.keeper.held, now() + POLL_WAIT)

    def _may_read(self) -> bool:
        return self.keeper.held() and self.keeper.settler.allows_read(self._after)

    async def _read_page(self) -> None:
        asked, size, finished = now(), self._page_size, self.keeper.settler.finished
        reply = await self._poll()
        self._idle = reply is not None and not reply.data["messages"]
        if not reply:
            size.reset()
            return

        page, after = reply.data, self._after
        if page.get("restarted"):
            self._after, self._redelivered = 0, {}
        if (gap := page.get("gap")) and gap["to"] > self._after:
            log.warning("messages to %s expired unread: offsets %d to %d", self.keeper.id, gap["from"], gap["to"])
        new = [each for each in page["messages"] if self._is_new(each) and not self.keeper.settler.ack_again(each)]
        self.items.extend([Delivery(message, asked, now() - reply.age) for message in new])
        self._after = max(self._after, page["next"], gap["to"] if gap and not page["messages"] else 0)

        if new or not page["messages"] or self._after != after:
            size.adapt(reply, now() - asked, min(self.keeper.ttl / 5, PAGE_TIME))
        elif page["messages"][-1].get("blocking"):
            await self._await_settlement(page["messages"][-1], finished)
        else:
            size.double()  # redelivered messages that the program has not settled must not hide those behind them
            await asyncio.sleep(0.25)

    async def _await_settlement(self, blocking: dict[str, Any], finished: int) -> None:
        """Pause while the program has the message that holds back all others. A poll would return it at once.

        A program that fills a batch before it settles the message would wait for ever, so it has to lose its order.
        """
        settler = self.keeper.settler
        can_pass = settler.finished == finished and not settler.queue and not blocking.get("strict")

        if can_pass and self._ordered and now() - self._asked_at >= MAX_STALL:
            self._ordered = False
            log.warning(
                "messages to %s continue without order, because the program waits for more before it settles "
                "the retry of %s; settle each message first, or use messages(ordered=False)",
                self.keeper.id,
                blocking["id"],
            )

        if can_pass and not self._ordered:
            nack = self._next_nack(blocking, blocking.get("reason", ""))
            self._redelivered[blocking["offset"]] = nack.attempt  # the program still has it
            await settler.settle_later(blocking, nack._replace(unordered=True))

        await self.keeper.changed.until(lambda: settler.finished != finished, now() + POLL_WAIT)

    async def _poll(self) -> Reply | None:
        size = self._page_size
        query = {"after": self._after, "limit": size.messages, "min_revision": self.keeper.settler.min_revision()}
        headers = {"Rollcall-Page-Bytes": str(size.bytes)}
        request = Request("GET", f"{self._path}/messages", "next", query, None, headers, POLL_WAIT, until_silent=True)

        # An empty page shows that the node responds, and has made the next page small enough for any link.
        turns = self.keeper.turns
        if self._idle and turns and (wait := turns.poll_wait()):
            request.wait = wait
            return await self.cluster.poll_once(request)

        return await self.cluster.poll(request, admitted=True)

    async def _confirm(self, message: Delivery) -> None:
        """Drop a message that has expired. If the clock leaves that open, ask the cluster."""
        request = Request("GET", f"{self._path}/messages/{message['id']}", "state", {"consistency": "linearizable"})
        left = message.expired_from - now()
        try:
            pending = left > 0 and (await self.cluster.attempt(request, left)).data["state"] == "pending"
        except UnavailableError:
            return
        except RollcallError as error:  # a proxy that hides the route must not cost messages
            pending = error.code != "message_not_found"
        if pending:
            message.valid_until = message.expired_from
            return
        log.warning("message %s to %s expired before it could be handled", message["id"], self.keeper.id)
        with contextlib.suppress(ValueError, IndexError):  # another thread is in `take`
            self.items.remove(message)

    def _is_new(self, message: dict[str, Any]) -> bool:
        offset, attempts = message["offset"], message["attempts"]
        if offset <= self._after and attempts <= self._redelivered.get(offset, 0):
            return False

        if attempts or offset in self._redelivered:  # the count can also fall, after a restore
            self._redelivered[offset] = attempts
        if len(self._redelivered) > MAX_REDELIVERED:
            del self._redelivered[next(iter(self._redelivered))]
        return True
