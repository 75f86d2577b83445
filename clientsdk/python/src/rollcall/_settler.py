"""The acks and nacks of one lease, which are sent at once or in the background."""

import asyncio
import itertools
from typing import TYPE_CHECKING, Any, NamedTuple

from ._cluster import Request, escape
from ._engine import engine, now
from ._errors import RollcallError, end_cause, log
from ._lanes import Kind
from ._reasons import Reason, fit_reason

if TYPE_CHECKING:
    from ._keeper import Keeper

MAX_BATCH = 1000  # ids in one request. With so many in the queue, the lease reads no further mail
MAX_REMEMBERED = 10_000  # acknowledged messages


class Nack(NamedTuple):
    attempt: int
    reason: str


class Settlement(NamedTuple):
    """An ack, or a nack, of one delivery."""

    id: str
    offset: int
    attempts: int
    nack: Nack | None


def _settlement(message: dict[str, Any], nack_reason: Reason | None) -> Settlement:
    nack = None if nack_reason is None else Nack(message["attempts"] + 1, fit_reason(nack_reason))
    return Settlement(message["id"], message["offset"], message["attempts"], nack)


def _identity(message: dict[str, Any]) -> tuple[str, str]:
    """A sender may use an id again, once the cluster has forgotten it."""
    return message["id"], message["enqueued_at"]


class Settler:
    def __init__(self, keeper: "Keeper") -> None:
        self._keeper = keeper
        self.queue: dict[Settlement, int] = {}  # in the order of the calls, with the lease's epoch at that time
        self._acked: dict[tuple[str, str], None] = {}  # in the background, the oldest first
        self._sending: asyncio.Future[None] | None = None

    async def settle(self, message: dict[str, Any], nack_reason: Reason | None) -> None:
        """Return when the cluster has committed the ack or nack."""
        keeper, epoch, batch = self._keeper, self._keeper.epoch, [_settlement(message, nack_reason)]
        if keeper.inherited():
            keeper.check()

        try:
            await keeper.cluster.call(self._request(batch, epoch))
        except RollcallError as error:
            if not (cause := end_cause(error)):
                raise
            if cause not in ("expired", "left") and keeper.epoch == epoch:
                raise keeper.loss(cause, f"the cluster has ended it ({cause})") from None
            # No other process holds the id, and the message has been handled.
            await keeper.cluster.call(self._request(batch, None))

    async def settle_later(self, message: dict[str, Any], nack_reason: Reason | None) -> None:
        """Queue the ack or nack, unless the lease is over and so has no background work."""
        if self._keeper.over():
            await self.settle(message, nack_reason)
            return

        if nack_reason is None:
            self._acked[_identity(message)] = None
            if len(self._acked) > MAX_REMEMBERED:
                del self._acked[next(iter(self._acked))]
        self._enqueue(_settlement(message, nack_reason))

    def ack_again(self, message: dict[str, Any]) -> bool:
        """Report whether the program has acked this message before, and if so, repeat the ack.

        A lease that is registered again gets new copies of its owner's mail, perhaps only after the ack.
        """
        if known := _identity(message) in self._acked:
            self._enqueue(_settlement(message, None))
        return known

    def allows_read(self, after: int) -> bool:
        """Report whether the queue has free space, and no message that a page after this offset would repeat."""
        return len(self.queue) < MAX_BATCH and not any(
            each.offset > after or each.attempts or epoch != self._keeper.epoch for each, epoch in self.queue.items()
        )

    async def flush(self) -> None:
        """Make a last attempt, before the lease is released and its copies of messages end with it."""
        if self._sending and self.queue:
            self._sending.cancel()  # on a slow link, its response may wait behind a page
            self._sending = engine().spawn(self._send_all())
            await self._sending

    def _enqueue(self, settlement: Settlement) -> None:
        self.queue.setdefault(settlement, self._keeper.epoch)
        if not self._sending or self._sending.done():
            self._sending = engine().spawn(self._send_all())

    async def _send_all(self) -> None:
        """Send one request at a time. Whatever is queued meanwhile shares the next one."""
        while self.queue:
            _, alike = next(itertools.groupby(self.queue, lambda each: each.nack))
            batch = list(itertools.islice(alike, MAX_BATCH))
            try:
                await self._send(batch)
            except RollcallError as error:
                if self._keeper.over():
                    batch = list(self.queue)
                log.warning(
                    "%d messages to %s are not settled, and may come again: %s", len(batch), self._keeper.id, error
                )

            for each in batch:
                del self.queue[each]
            self._keeper.changed.notify()

    async def _send(self, batch: list[Settlement]) -> None:
        """Retry until the cluster has committed the batch, or the lease is over."""
        keeper, ended = self._keeper, 0  # the last epoch that has expired
        while True:
            last, epoch = keeper.over(), keeper.epoch
            try:
                await keeper.cluster.attempt(self._request(batch, None if epoch == ended else epoch, until_silent=True))
                return
            except RollcallError as error:
                if error.code == "message_not_found":
                    return
                if end_cause(error) in ("expired", "left") and epoch != ended:
                    ended = epoch
                elif last or error.code == "invalid_request":
                    raise
                elif keeper.epoch == epoch:
                    keeper.cluster.warn("messages are not settled yet; retrying", f"{keeper.id}: {error}")
                    await keeper.changed.until(keeper.over, now() + max(getattr(error, "retry_after", 0), 1))
            await self._outlive(ended)

    async def _outlive(self, epoch: int) -> None:
        """Wait for another epoch. An owner's mail has left the mailbox with the lease, and returns with it."""
        await self._keeper.changed.until(lambda: self._keeper.epoch != epoch or self._keeper.over())

    def _request(self, batch: list[Settlement], epoch: int | None, until_silent: bool = False) -> Request:
        body: dict[str, Any] = {"ids": [each.id for each in batch]}
        if epoch is not None:
            body["epoch"] = epoch
        if nack := batch[0].nack:
            body |= nack._asdict()

        path = f"mailboxes/{escape(self._keeper.id)}/{'nack' if nack else 'ack'}"
        kind = Kind.RELEASE if until_silent else Kind.CALL  # a release waits for the acks in the background
        return Request("POST", path, "pending", body=body, until_silent=until_silent, kind=kind)
