"""The acks and nacks of one lease, which are sent at once or in the background."""

import asyncio
import itertools
import math
from typing import TYPE_CHECKING, Any, NamedTuple

from ._backlog import Send, deliver
from ._cluster import Reply, Request, escape
from ._engine import engine, now
from ._errors import RollcallError, end_cause, log
from ._lanes import Kind

if TYPE_CHECKING:
    from ._keeper import Keeper

MAX_BATCH = 1000  # ids in one request. With so many in the queue, the lease reads no further mail
MAX_REMEMBERED = 10_000  # acknowledged messages
_VACANT = ("expired", "left")  # the ends of a lease after which no other process holds its id


class Nack(NamedTuple):
    """The members of a nack's request."""

    attempt: int
    reason: str
    give_up: bool = False
    unordered: bool = False


class Settlement(NamedTuple):
    """An ack, or a nack, of one delivery."""

    id: str
    offset: int
    attempts: int
    nack: Nack | None


def _settlement(message: dict[str, Any], nack: Nack | None) -> Settlement:
    return Settlement(message["id"], message["offset"], message["attempts"], nack)


def _identity(message: dict[str, Any]) -> tuple[str, str]:
    """A sender may use an id again, once the cluster has forgotten it."""
    return message["id"], message["enqueued_at"]


class Settler:
    def __init__(self, keeper: "Keeper") -> None:
        self._keeper = keeper
        self.queue: dict[Settlement, int] = {}  # in the order of the calls, with the lease's epoch at that time
        self.finished = 0  # counts the requests that are committed or given up
        self._acked: dict[tuple[str, str], None] = {}  # in the background, the oldest first
        self._sending: asyncio.Future[None] | None = None
        self._blocking_nacks = 0  # for which their callers are waiting
        self._nack_epoch = 0
        self._nack_revision = 0  # of the latest nack under that epoch
        self._flush_deadline = math.inf

    async def settle(self, message: dict[str, Any], nack: Nack | None) -> None:
        """Return when the cluster has committed the ack or nack."""
        keeper = self._keeper
        if keeper.inherited():
            keeper.check()

        self._blocking_nacks += nack is not None
        try:
            await self._commit(keeper.cluster.reply_to, [_settlement(message, nack)])
        finally:
            self._blocking_nacks -= nack is not None
            self._finish([])

    async def settle_later(self, message: dict[str, Any], nack: Nack | None) -> None:
        """Queue the ack or nack, unless the lease is over and so has no background work."""
        if self._keeper.over():
            await self.settle(message, nack)
            return

        if nack is None:
            self._acked[_identity(message)] = None
            if len(self._acked) > MAX_REMEMBERED:
                del self._acked[next(iter(self._acked))]
        self._enqueue(_settlement(message, nack))

    def ack_again(self, message: dict[str, Any]) -> bool:
        """Report whether the program has acked this message before, and if so, repeat the ack.

        A lease that is registered again gets new copies of its owner's mail, perhaps only after the ack.
        """
        if known := _identity(message) in self._acked:
            self._enqueue(_settlement(message, None))
        return known

    def allows_read(self, after: int) -> bool:
        """Report whether the queue has free space, and no message that a page after this offset would repeat."""
        if self._blocking_nacks or len(self.queue) >= MAX_BATCH:
            return False
        return not any(
            each.offset > after or each.attempts or epoch != self._keeper.epoch for each, epoch in self.queue.items()
        )

    def min_revision(self) -> int | None:
        """Return the revision that a node needs in order to hold back what the lease's nacks hold back.

        A later epoch may be from another cluster, which would never reach that revision.
        """
        return self._nack_revision if self._nack_epoch == self._keeper.epoch else None

    async def flush(self) -> None:
        """Send the queue before the lease is released, and its copies of messages end with it.

        Like the release, this outlasts an outage.
        """
        if not (self._sending and self.queue):
            return

        self._sending.cancel()  # on a slow link, its response may wait behind a page
        self._sending = engine().spawn(deliver(self._keeper.cluster, self._send_rest, self._keeper.ttl, granted=True))
        try:
            await self._sending
        except RollcallError as error:
            self._drop(list(self.queue), error)

    def flush_wait(self) -> float:
        """Return how much longer the end of the lease may wait for the queue."""
        return max(min(self._flush_deadline - now(), self._keeper.cluster.timeout), 0) if self.queue else 0

    async def await_flush(self) -> None:
        """Wait as long as a blocking ack would. The ends of a block, a client and the program share that time."""
        self._flush_deadline = min(self._flush_deadline, now() + self._keeper.cluster.timeout)
        await self._keeper.changed.until(lambda: not self.queue, self._flush_deadline)

    def _enqueue(self, settlement: Settlement) -> None:
        self.queue.setdefault(settlement, self._keeper.epoch)
        if not self._sending or self._sending.done():
            self._sending = engine().spawn(self._send_all())

    def _next_batch(self) -> list[Settlement]:
        _, alike = next(itertools.groupby(self.queue, lambda each: each.nack))
        return list(itertools.islice(alike, MAX_BATCH))

    def _finish(self, batch: list[Settlement]) -> None:
        for each in batch:
            del self.queue[each]
        self.finished += 1
        self._keeper.changed.notify()

    def _drop(self, batch: list[Settlement], error: RollcallError) -> None:
        log.warning("%d messages to %s are not settled, and may come again: %s", len(batch), self._keeper.id, error)
        self._finish(batch)

    async def _send_all(self) -> None:
        """Send one request at a time. Whatever is queued meanwhile shares the next one."""
        while self.queue:
            batch = self._next_batch()
            try:
                await self._send(batch)
            except RollcallError as error:
                self._drop(list(self.queue) if self._keeper.over() else batch, error)
            else:
                self._finish(batch)

    async def _send_rest(self, send: Send) -> None:
        while self.queue:
            batch = self._next_batch()
            try:
                await self._commit(send, batch, until_silent=True)
            except RollcallError as error:
                if error.code != "message_not_found":
                    raise
            self._finish(batch)

    async def _commit(self, send: Send, batch: list[Settlement], until_silent: bool = False) -> None:
        """Send the batch once, even if the lease has ended, unless another process may hold its id."""
        keeper, epoch = self._keeper, self._keeper.epoch
        try:
            reply = await send(self._request(batch, epoch, until_silent))
        except RollcallError as error:
            if not (cause := end_cause(error)):
                raise
            if cause not in _VACANT and keeper.epoch == epoch:
                raise keeper.loss(cause, f"the cluster has ended it ({cause})") from None
            reply = await send(self._request(batch, None, until_silent))
        self._note_revision(batch, epoch, reply)

    async def _send(self, batch: list[Settlement]) -> None:
        """Retry until the cluster has committed the batch, or the lease is over."""
        keeper, ended = self._keeper, 0  # the last epoch that has expired
        while True:
            last, epoch = keeper.over(), keeper.epoch
            request = self._request(batch, None if epoch == ended else epoch, until_silent=True)
            try:
                self._note_revision(batch, epoch, await keeper.cluster.attempt(request))
                return
            except RollcallError as error:
                if error.code == "message_not_found":
                    return

                cause = end_cause(error)
                if cause in _VACANT and epoch != ended:
                    ended = epoch
                elif last or error.code == "invalid_request":
                    raise
                elif cause and keeper.epoch == epoch and keeper.held():
                    # The next renewal may be minutes away, and another process may be handling the same mail.
                    keeper.error = keeper.loss(cause, f"the cluster has ended it ({cause})")
                    raise
                elif keeper.epoch == epoch:
                    keeper.cluster.warn("messages are not settled yet; retrying", f"{keeper.id}: {error}")
                    await keeper.changed.until(keeper.over, now() + max(getattr(error, "retry_after", 0), 1))
            await self._outlive(ended)

    async def _outlive(self, epoch: int) -> None:
        """Wait for another epoch. An owner's mail has left the mailbox with the lease, and returns with it."""
        await self._keeper.changed.until(lambda: self._keeper.epoch != epoch or self._keeper.over())

    def _note_revision(self, batch: list[Settlement], epoch: int, reply: Reply) -> None:
        if batch[0].nack:
            self._nack_revision = max(self.min_revision() or 0, reply.data["revision"])
            self._nack_epoch = epoch

    def _request(self, batch: list[Settlement], epoch: int | None, until_silent: bool) -> Request:
        body: dict[str, Any] = {"ids": [each.id for each in batch]}
        if epoch is not None:
            body["epoch"] = epoch
        if nack := batch[0].nack:
            body |= {name: value for name, value in nack._asdict().items() if value}

        path = f"mailboxes/{escape(self._keeper.id)}/{'nack' if nack else 'ack'}"
        kind = Kind.RELEASE if until_silent else Kind.CALL  # a release waits for the acks in the background
        return Request("POST", path, "pending", body=body, until_silent=until_silent, kind=kind)
