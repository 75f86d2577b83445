"""Fuzz tests. SEED and ROUNDS in the environment select other and longer runs."""

import contextlib
import hashlib
import os
import random
import socket
import ssl
from types import SimpleNamespace

import pytest

from rollcall._endpoint import Endpoint
from rollcall._engine import run
from rollcall._http import Connection
from rollcall._keeper import split_address
from rollcall._trust import Credentials, parse_token, public_key_info

ROUNDS = range(int(os.getenv("ROUNDS") or 500))


@pytest.fixture(params=[int(os.getenv("SEED") or 1)])
def rng(request):
    return random.Random(request.param)


def mutate(rng, data):
    for _ in range(rng.randint(1, 3)):
        at = rng.randrange(len(data) + 1)
        insert = rng.choice([b"", rng.randbytes(1), bytes([rng.choice(b"\r\n :[]%.-_09\x80")])])
        data = data[:at] + insert + data[at + rng.choice([0, 1, 1, 9]) :]
    return data


async def parse_response(rng, data):
    cuts = sorted({0, *rng.choices(range(len(data) + 1), k=4)} - {len(data)})
    pieces = (data[start:end] for start, end in zip(cuts, [*cuts[1:], None], strict=False))
    connection = Connection(socket.AF_INET)
    connection.sock.close()
    connection.sock = SimpleNamespace(fileno=int, recv=lambda _: next(pieces, b""))
    return await connection.exchange(b"")


def test_http(rng):
    async def fuzz():
        for _ in ROUNDS:
            parts = [rng.randbytes(rng.randint(1, 20)) for _ in range(rng.randrange(4))]
            body, chunks = b"".join(parts), b"".join(b"%X;x\r\n%s\r\n" % (len(part), part) for part in parts)
            sized = b"content-LENGTH: %d\r\n\r\n%s" % (len(body), body)
            chunked = b"Transfer-Encoding: chunked\r\n\r\n%s0\r\nTrailer: x\r\n\r\n" % chunks
            data = rng.choice([b"", b"HTTP/1.1 103 Hints\r\n\r\n"]) + b"HTTP/1.1 200 OK\r\n"
            data += rng.choice([sized, chunked, b"\r\n" + body])
            response = await parse_response(rng, data)
            assert (response.status, response.body) == (200, body)
            if response.reusable:
                with pytest.raises(OSError):
                    await parse_response(rng, data[: rng.randrange(len(data))])
            with contextlib.suppress(OSError):
                await parse_response(rng, mutate(rng, data))

    run(fuzz())


def test_certificate(rng, secured):
    der = ssl.PEM_cert_to_DER_cert(secured.ca)
    assert hashlib.sha256(public_key_info(der)).digest()[:20] == parse_token(secured.tokens["new"]).pin
    assert not public_key_info(b"\x30\x80" + der[4:] + b"\0\0")
    for _ in ROUNDS:
        assert public_key_info(damaged := mutate(rng, der)) in damaged
        assert not public_key_info(der[: rng.randrange(len(der))])


def test_token(rng, secured):
    token = secured.tokens["new"]
    for _ in ROUNDS:
        with contextlib.suppress(ValueError):
            parsed = parse_token(mutate(rng, token.encode()).decode("latin-1"))
            assert parsed.text.isprintable() and (parsed.text == token or not parsed.pin)


def test_addresses(rng):
    credentials = Credentials("", "", "")
    names = {"n1": "n1:7700", "::1": "[::1]:7700", "[fe80::1%eth0]:1": "[fe80::1]:1", "https://n1/a/": "n1:443"}
    assert {text: Endpoint(text, credentials).name for text in names} == names
    for _ in ROUNDS:
        text = mutate(rng, rng.choice(list(names)).encode()).decode("latin-1")
        assert (split_address(text)["address"] or "") in text
        with contextlib.suppress(ValueError):
            endpoint = Endpoint(text, credentials)
            assert 0 < endpoint.port < 65536 and len((endpoint.name + endpoint.path).split()) == 1
