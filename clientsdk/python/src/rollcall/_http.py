"""HTTP/1.1 on a non-blocking socket.

http.client needs a thread for each request and has no total deadline. The streams of asyncio write to
a TLS connection when they are collected, which a forked child must never do.
"""

import asyncio
import contextlib
import re
import selectors
import socket
import ssl
from collections.abc import Callable
from typing import Any, NamedTuple

from ._engine import T, any_ready, engine
from ._progress import Progress

MAX_HEAD = 64 << 10
MAX_BODY = 32 << 20

# Two probes fall within the minute after which a NAT may forget a connection. A dead one fails after 75 s.
KEEP_ALIVE = {
    "TCP_KEEPIDLE": 45,
    "TCP_KEEPALIVE": 45,  # the same on macOS
    "TCP_KEEPINTVL": 10,
    "TCP_KEEPCNT": 3,
}


class ProtocolError(OSError):
    """The response is not HTTP."""


class TooLargeError(ProtocolError):
    """The body is longer than MAX_BODY."""


class Response(NamedTuple):
    status: int
    headers: dict[str, str]  # with names in lower case
    body: bytes
    reusable: bool


class Connection:
    def __init__(self, family: int) -> None:
        self.sock = socket.socket(family)
        self.sock.setblocking(False)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        engine().sockets.add(self.sock)
        self._buffer = bytearray()
        self.progress: Progress | None = None  # of the current exchange
        self.awaited = 0  # the event for which it waits, if any

    def keep_alive(self) -> None:
        """Turn on TCP keep-alive. A node sends probes too, but a proxy may not."""
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in KEEP_ALIVE.items():
            with contextlib.suppress(AttributeError, OSError):  # this system lacks the option
                self.sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)

    async def connect(self, address: Any, host: str, tls: ssl.SSLContext | None, tunnel: bytes) -> None:
        try:
            self.awaited = selectors.EVENT_WRITE
            await engine().loop.sock_connect(self.sock, address)
            self.awaited = 0
            if tunnel:
                status, _, _ = await self._ask(tunnel)
                if status >= 300 or self._buffer:  # early bytes would pass for a response of the verified node
                    raise ProtocolError(f"no tunnel was opened (status {status})")
            if tls:
                self.sock = tls.wrap_socket(self.sock, server_hostname=host, do_handshake_on_connect=False)
                engine().sockets.add(self.sock)
                await self._when_ready(self.sock.do_handshake)
        except BaseException:
            self.sock.close()
            raise

    def is_open(self) -> bool:
        """Report whether the peer of an idle connection has neither closed it nor sent anything."""
        try:
            self.sock.recv(1)
        except OSError as error:
            return isinstance(error, BlockingIOError | ssl.SSLWantReadError)
        return False

    async def _ask(self, request: bytes) -> tuple[int, str, list[str]]:
        """Send a request, and return the status, the first line and the header lines of its response."""
        rest = memoryview(request)
        while rest:
            rest = rest[await self._when_ready(self.sock.send, rest, writes=True) :]
        status = 100
        while status < 200:
            start, *lines = (await self._until(b"\r\n\r\n")).split("\r\n")
            status = int(_match(r"HTTP/1\.[01] ([0-9]{3})(?: .*)?", start))
        return status, start, lines

    async def exchange(self, request: bytes) -> Response:
        status, start, lines = await self._ask(request)
        if self.progress:
            self.progress.note_head()

        headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
        reusable = start.startswith("HTTP/1.1") and "close" not in headers.get("connection", "").lower()
        if status in (204, 304) or request.startswith(b"HEAD "):
            body = bytearray()
        elif headers.get("transfer-encoding", "").lower() == "chunked":
            body = await self._chunks()
        elif "content-length" in headers:
            body = await self._take(int(_match("([0-9]{1,18})", headers["content-length"])))
        else:
            while len(self._buffer) <= MAX_BODY and await self._receive():
                pass
            body, reusable = await self._take(len(self._buffer)), False
        return Response(status, headers, bytes(body), reusable and not self._buffer)

    async def _chunks(self) -> bytearray:
        body = bytearray()
        while size := int(_match("([0-9a-fA-F]{1,16}) *(?:;.*)?", await self._until(b"\r\n")), 16):
            body += await self._take(size, len(body))
            _match("()", await self._until(b"\r\n"))
        while await self._until(b"\r\n"):  # trailers
            pass
        return body

    async def _until(self, separator: bytes) -> str:
        while (end := self._buffer.find(separator, 0, MAX_HEAD)) < 0:
            if len(self._buffer) >= MAX_HEAD:
                raise ProtocolError("the header of the response is too long")
            await self._fill(len(self._buffer) + 1)
        return (await self._take(end + len(separator)))[:end].decode("latin-1")

    async def _take(self, size: int, taken: int = 0) -> bytearray:
        if taken + size > MAX_BODY:
            raise TooLargeError(f"the response is longer than {MAX_BODY >> 20} MiB")
        await self._fill(size)
        data = self._buffer[:size]
        del self._buffer[:size]
        return data

    async def _fill(self, size: int) -> None:
        while len(self._buffer) < size:
            if not await self._receive():
                raise ConnectionError("the connection was closed")

    async def _receive(self) -> bool:
        await asyncio.sleep(0)  # a fast, endless response must not monopolize the loop
        data = await self._when_ready(self.sock.recv, 64 << 10)
        self._buffer += data
        if self.progress:
            self.progress.add(len(data))
        return bool(data)

    async def _when_ready(self, operation: Callable[..., T], *args: object, writes: bool = False) -> T:
        loop, fd = engine().loop, self.sock.fileno()
        while True:
            try:
                return operation(*args)
            except (ssl.SSLWantReadError, ssl.SSLWantWriteError) as error:
                writes = isinstance(error, ssl.SSLWantWriteError)
            except BlockingIOError:
                pass
            ready = asyncio.Event()
            (loop.add_writer if writes else loop.add_reader)(fd, ready.set)
            self.awaited = selectors.EVENT_WRITE if writes else selectors.EVENT_READ
            try:
                await ready.wait()
            finally:
                self.awaited = 0
                (loop.remove_writer if writes else loop.remove_reader)(fd)
            if self.progress and not writes and isinstance(self.sock, ssl.SSLSocket):
                # TLS yields only whole records, and one of 16 KiB takes 8 s at 16 kbit/s.
                with contextlib.suppress(OSError):
                    self.progress.add(len(socket.socket.recv(self.sock, 4096, socket.MSG_PEEK)))


def awaits_client(connections: list[Connection]) -> bool:
    """Report whether the next step of one of these exchanges is up to this process."""
    awaited = {each.sock.fileno(): each.awaited for each in connections}
    return -1 in awaited or not all(awaited.values()) or any_ready(awaited)


def _match(pattern: str, text: str) -> str:
    if match := re.fullmatch(pattern, text):
        return match[1]
    raise ProtocolError("the response is not valid HTTP")
