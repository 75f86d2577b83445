"""Tokens, and the certificate authorities that they pin."""

import base64
import copy
import functools
import hashlib
import json
import math
import os
import re
import ssl
import sys
import zlib
from dataclasses import dataclass, field
from typing import Any

from ._engine import now
from ._errors import log

Path = str | os.PathLike[str]

_TOKEN = re.compile(r"(rc_[a-z0-9]{1,16}_[a-z2-7]{52}(?:_([a-z2-7]{32}))?)_([0-9a-f]{8})")
TOKEN_LIKE = re.compile(r"^rc_\w*_|_[a-z2-7]{52}|rcsecret_")  # also if it is cut off or in quotes


@dataclass(frozen=True)
class Token:
    text: str = field(repr=False)
    pin: bytes = b""


def parse_token(text: str) -> Token:
    """Check a token. One that does not resemble a cluster's may be meant for a proxy, and passes."""
    text = text.strip()
    if "rcsecret_" in text:
        raise ValueError("this is the secret of the nodes: rollcall secret show admin-token prints a token")
    if _is_ticket(text):
        raise ValueError(
            "this is a ticket, and the Python client needs a token: for a device, "
            "create one with rollcall token create --role device --id NAME"
        )
    match = _TOKEN.fullmatch(text)
    if match and zlib.crc32(match[1].encode()) == int(match[3], 16):
        return Token(text, base64.b32decode(match[2] or "", casefold=True))
    if TOKEN_LIKE.search(text) or not re.fullmatch("[ -~]*", text):
        raise ValueError("the token is cut off or mistyped: copy the whole line that rollcall token create printed")
    return Token(text)


def _is_ticket(text: str) -> bool:
    """Report whether text is a JWT with rollcall as its audience, like ticket.IsTicket in Go."""
    try:
        _header, claims, _signature = text.split(".")
        audience = json.loads(base64.urlsafe_b64decode(claims + "=="))["aud"]
    except (ValueError, KeyError, TypeError):
        return False

    names = audience if isinstance(audience, list) else [audience]
    return any(str(name).startswith("rollcall:") for name in names)


class Credentials:
    """The token and the CA file, which may be replaced while the program runs."""

    def __init__(self, token: str, token_file: Path, cacert: Path, context: ssl.SSLContext | None = None) -> None:
        if context and cacert:
            raise ValueError("both cacert and ssl_context are given: call load_verify_locations on the context")
        if token and token_file:
            raise ValueError("both a token and a token file are given: set only one")
        if TOKEN_LIKE.search(f"{token_file} {cacert}"):
            raise ValueError("a token is given in place of a path")
        self.token, self.authorities, self.context = parse_token(token), "", context
        self._read(token_file, cacert)
        # A pipe can be read only once.
        self.token_file, self._cacert = (os.path.abspath(p) if os.path.isfile(p) else "" for p in (token_file, cacert))
        self._read_at, self._unreadable = now(), False

    def refresh(self, max_age: float) -> Token:
        """Return the current token. If a file is missing or half written, its last content stays in use."""
        if now() - self._read_at >= max_age:
            try:
                self._read(self.token_file, self._cacert)
                self._unreadable = False
            except (OSError, ValueError) as error:
                if not self._unreadable:
                    log.warning("the client keeps its last credentials: %s", error)
                self._unreadable = True
            self._read_at = now()
        return self.token

    def without_token(self) -> "Credentials":
        rest = copy.copy(self)
        rest.token = Token("")
        return rest

    def restore_token(self) -> None:
        """Undo `without_token` in another process."""
        if self.token_file:
            self._read(self.token_file, "")
        else:
            self.token = parse_token(os.getenv("ROLLCALL_TOKEN", ""))

        if not self.token.text:
            raise ValueError("a pickled client does not hold its token: set ROLLCALL_TOKEN in this process too")

    def __setstate__(self, state: dict[str, Any]) -> None:
        vars(self).update(state)
        self._read_at = -math.inf  # the clock of another machine means nothing here

    def _read(self, token_file: Path, cacert: Path) -> None:
        if token_file:
            text = _read_text(token_file, 16 << 10)
            if "rc_".startswith(text):
                raise ValueError(f"{token_file} holds no token")
            self.token = parse_token(text)
        if cacert:
            text = _read_text(cacert, 4 << 20)
            if "-----END CERTIFICATE-----" not in text:
                raise ValueError(f"{cacert} holds no PEM certificate")
            verifying_context(text, b"")
            self.authorities = text


def _read_text(path: Path, limit: int) -> str:
    data, fd = b"", os.open(path, os.O_RDONLY)  # open() gives up the GIL twice as often
    try:
        while part := os.read(fd, limit - len(data)):
            data += part
    finally:
        os.close(fd)
    return data.decode("ascii", "ignore").strip()


@functools.lru_cache(maxsize=8)
def verifying_context(authorities: str, pinned: bytes) -> ssl.SSLContext:
    """Return a context that checks the host name and trusts these CAs, or else the system's."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # during a rotation the pinned CA is not self-signed
    if authorities:
        context.load_verify_locations(cadata=authorities)
    if pinned:
        context.load_verify_locations(cadata=pinned)
    if not authorities and not pinned:
        context.load_default_certs()
    return context


@functools.cache
def probing_context() -> ssl.SSLContext:
    """Return a context for a handshake that only fetches the chain. No request may use it."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def pinned_authority(sock: Any, pin: bytes) -> bytes:
    """Return the certificate in the peer's chain that has the pinned key, if any.

    A CA is public, so finding it proves nothing. A second handshake must verify the peer against it.
    """
    if sys.version_info >= (3, 13):
        chain = sock.get_unverified_chain()
    else:
        chain = [ssl.PEM_cert_to_DER_cert(c.public_bytes()) for c in sock._sslobj.get_unverified_chain() or ()]
    return next((der for der in chain[1:] if hashlib.sha256(public_key_info(der)).digest()[:20] == pin), b"")


def public_key_info(der: bytes) -> bytes:
    """Return the SubjectPublicKeyInfo of an X.509 v3 certificate, or nothing if it is malformed.

    Only exact tags and definite lengths pass, so that OpenSSL cannot see another key in the same bytes.
    """
    # Enter the certificate and its signed part. Then come version, serial number, algorithm, issuer,
    # validity, subject and key.
    for index, tag in enumerate((0x30, 0x30, 0xA0, 0x02, 0x30, 0x30, 0x30, 0x30, 0x30)):
        if len(der) < 2 or der[0] != tag or der[1] == 0x80:
            return b""
        start = 2 + max(der[1] - 0x80, 0)
        end = start + (der[1] if start == 2 else int.from_bytes(der[2:start], "big"))
        if end > len(der):
            return b""
        element, der = der[:end], der[start:end] if index < 2 else der[end:]
    return element
