"""One address of the cluster, and the connections to it."""

import contextlib
import ipaddress
import re
import socket
import ssl
from typing import Any
from urllib.parse import urlsplit

from ._engine import engine, first, joined, now
from ._errors import RollcallError
from ._http import Connection, Response
from ._lanes import Idle, Lanes, Slot
from ._progress import Progress
from ._proxy import route
from ._trust import TOKEN_LIKE, Credentials, Token, pinned_authority, probing_context, verifying_context

MAX_IDLE = 128  # connections
MAX_IDLE_TIME = 30.0
MAX_KEPT_ALIVE_TIME = 110.0  # the same with TCP keep-alive; a node closes an idle connection after 2 minutes
LOOKUP_WAIT = 0.05  # for a new result of DNS, if there is an earlier one
SLOW_CONNECT = 1.0  # a link on which connecting takes longer cannot afford many handshakes
MAX_SLACK = 20.0
FORK_WAIT = 1.0  # for a lookup, or the child could inherit a lock that is held inside the C library


class NoResponseError(OSError):
    """A request that must not be repeated was sent, and its result is unknown."""


def parse_ip(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(host)
    except ValueError:
        return None


def refuse_secrets(addresses: str) -> None:
    """Raise an error that does not quote the addresses, if they may hold a secret."""
    if TOKEN_LIKE.search(addresses) or "@" in addresses or "?" in addresses:
        raise ValueError("an address must not contain a token, a password or a query")


class Endpoint:
    def __init__(self, text: str, credentials: Credentials, *, keep_alive: bool = False) -> None:
        refuse_secrets(text)
        default_port = None
        if "://" not in text:
            pin, authorities = credentials.token.pin, credentials.authorities or credentials.context
            default_port = 443 if authorities and not pin else 7700
            host = f"[{text}]" if ":" in text and parse_ip(text) else text
            text = ("https://" if pin or authorities else "http://") + host
        url = urlsplit(text)
        if url.scheme not in ("http", "https") or not url.hostname or url.port == 0 or re.search("[^!-~]|#", text):
            raise ValueError(f"address {text!r}: want HOST, HOST:PORT or an http or https URL")
        self.tls, self.host, self.path = url.scheme == "https", url.hostname.replace("%25", "%"), url.path.rstrip("/")
        self.port = url.port or default_port or (443 if self.tls else 80)
        self._server_name = self.host.partition("%")[0]  # without the zone of an IPv6 address
        self.name = f"[{self._server_name}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"
        local = self.host == "localhost" or bool((ip := parse_ip(self.host)) and ip.is_loopback)
        self._private, self._tunnel = self.tls or local, b""
        if self.tls and not local:
            self.host, self.port, self._tunnel = route(self.host, self.port, self.name)
        self._credentials = credentials
        self._keep_alive = keep_alive
        self._max_idle_time = MAX_KEPT_ALIVE_TIME if keep_alive else MAX_IDLE_TIME
        self._check_private(credentials.token)
        self._addresses: list[Any] = []
        self._turn = 0  # selects among the addresses of a name
        self._pinned: dict[bytes, bytes] = {}  # the CA certificate for the current pin
        self._connect_time = 0.0  # of the last connection, with its TLS handshake
        self.idle: list[Idle] = []
        self._lanes: Lanes | None = None

    @property
    def lanes(self) -> Lanes:
        if not self._lanes or self._lanes.engine is not engine():  # a forked child has none of its parent's requests
            self._lanes = Lanes(self.idle)
        return self._lanes

    def _check_private(self, token: Token) -> None:
        if token.pin and not self._private:
            message = f"the token is not sent in plain text to another machine: write https://{self.name}"
            raise RollcallError(message, "untrusted")
        if token.pin and (context := self._credentials.context) and context.verify_mode == ssl.CERT_NONE:
            raise RollcallError("the token is not sent to an unverified node: ssl_context has CERT_NONE", "untrusted")

    @property
    def slack(self) -> float:
        """How much longer a request may take on a slow link, where it can queue behind a few handshakes."""
        return min(3 * self._connect_time, MAX_SLACK) if self._connect_time > SLOW_CONNECT else 0

    def reset(self) -> None:
        """Close the idle connections, and move on to the next address of the name."""
        self._turn += 1
        with contextlib.suppress(IndexError):  # at exit, two threads may take from the list
            while self.idle:
                self.idle.pop().connection.sock.close()

    async def request(
        self,
        slot: Slot,
        method: str,
        target: str,
        headers: dict[str, str],
        body: bytes,
        token: Token,
        once_within: float | None,
        progress: Progress | None,
    ) -> Response:
        """With `once_within`, the request is sent at most once, and connecting may take that long."""
        self._check_private(token)
        headers = {"Host": self.name, "User-Agent": "rollcall-python", "Content-Length": str(len(body)), **headers}
        if body:
            headers["Content-Type"] = "application/json"
        if token.text:
            headers["Authorization"] = f"Bearer {token.text}"
        head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        request = f"{method} {self.path}{target} HTTP/1.1\r\n{head}\r\n".encode() + body

        slot.started = True
        connection = self._take_idle(slot, token.pin, probe=self._keep_alive or once_within is not None)
        if once_within is not None:
            if not connection:
                connection = await first(self._open(token.pin, slot), timeout=once_within)
            try:
                return await self._exchange(slot, connection, request, token.pin, progress)
            except OSError as error:
                raise NoResponseError(str(error)) from error
        if connection:
            with contextlib.suppress(ConnectionError, ssl.SSLError):  # the node may have closed it meanwhile
                return await self._exchange(slot, connection, request, token.pin, progress)
        return await self._exchange(slot, await self._open(token.pin, slot), request, token.pin, progress)

    def _take_idle(self, slot: Slot, pin: bytes, probe: bool) -> Connection | None:
        if slot.reserved:
            self.idle.append(slot.reserved)
            slot.reserved = None

        while self.idle:
            connection, verified_by, used = self.idle.pop()
            usable = verified_by == pin and now() - used < self._max_idle_time and connection.sock.fileno() >= 0
            if usable and (not probe or connection.is_open()):
                return connection
            connection.sock.close()
        return None

    async def _exchange(
        self, slot: Slot, connection: Connection, request: bytes, pin: bytes, progress: Progress | None
    ) -> Response:
        response, turn, began = None, self._turn, now()
        connection.progress = progress
        slot.note_connected(connection)
        try:
            slot.before_write()
            return (response := await connection.exchange(request))
        finally:
            if response:  # a quick one shows that the link has recovered
                self._connect_time = min(self._connect_time, 5 * (now() - began))
            if response and response.status < 500:
                slot.note_served()
            if response and response.reusable and (turn == self._turn or self.slack) and len(self.idle) < MAX_IDLE:
                self.idle.append(Idle(connection, pin, now()))
            else:
                connection.sock.close()

    async def _open(self, pin: bytes, slot: Slot) -> Connection:
        if not self.tls or self._credentials.context:
            return await self._connect(self._credentials.context if self.tls else None, slot)
        authority = self._pinned.get(pin)
        if authority is not None:
            with contextlib.suppress(ssl.SSLCertVerificationError):  # the node's chain may have changed
                return await self._connect(verifying_context(self._credentials.authorities, authority), slot)
        if pin:
            with (await self._connect(probing_context(), slot)).sock as sock:
                authority = pinned_authority(sock, pin)
            self._pinned = {pin: authority}
        return await self._connect(verifying_context(self._credentials.authorities, authority or b""), slot)

    async def _connect(self, tls: ssl.SSLContext | None, slot: Slot | None = None) -> Connection:
        failure = OSError("the name has no address")
        for family, *_, address in await self._resolve():
            try:
                connection, began = Connection(family), now()
                if self._keep_alive:
                    connection.keep_alive()
                if slot:
                    slot.connection = connection
                await connection.connect(address, self._server_name, tls, self._tunnel)
                self._connect_time = now() - began
                return connection
            except OSError as error:
                failure = failure if isinstance(failure, ssl.SSLError) else error
        if self._tunnel and not isinstance(failure, ssl.SSLError):
            raise OSError(f"through HTTPS_PROXY: {failure}")
        raise failure

    async def _resolve(self) -> list[Any]:
        def look_up() -> None:
            # Sorted, so that a turn leads to another address even if DNS shuffles them.
            self._addresses = sorted(socket.getaddrinfo(self.host, self.port, type=socket.SOCK_STREAM))

        try:
            if not parse_ip(self.host):
                lookup = engine().in_thread(self, look_up, FORK_WAIT)
                await first(joined(lookup), timeout=LOOKUP_WAIT if self._addresses else None)
            elif not self._addresses:
                look_up()
        except OSError:
            if not self._addresses:
                raise
        start = self._turn % len(self._addresses)
        return self._addresses[start:] + self._addresses[:start]

    async def own_address(self) -> str:
        """Return the address from which this machine reaches the endpoint. No packet is sent."""
        for family, *_, address in sorted(await self._resolve()):
            with contextlib.suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as sock:
                sock.connect(address)
                return str(sock.getsockname()[0])
        raise OSError(f"no route to {self.name}")
