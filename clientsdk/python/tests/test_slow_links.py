"""Reads on a slow link. The clock jumps between the pieces of a response, so the tests need not wait."""

import json
import socket
import ssl
import subprocess
import threading
import time
from urllib.parse import parse_qs, urlsplit

import pytest
from harness import TIMEOUT, Exchange, Proxy, eventually

import rollcall
from rollcall._cluster import Reply
from rollcall._pages import FIRST_BYTES, PageSize
from rollcall._progress import Progress

LARGE = {f"key{i}": "x" * 200 for i in range(10)}


@pytest.fixture
def trickle(skip_time):
    """Return a fault that sends 2 KB at once, and then so many bytes in each second of the client's clock."""
    ending, ended = threading.Lock(), threading.Event()  # no thread may move the clock of the next test

    def fault(client, rate):
        def arrived():
            return sum(read.size for read in client._core._reads.copy())

        def handle(exchange):
            body = json.dumps(exchange.forward()[1]).encode()
            head = f"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n\r\n"
            pieces = [head.encode() + body[:2000], *(body[i : i + rate] for i in range(2000, len(body), rate))]
            for piece in pieces[:-1]:
                before = arrived()
                exchange.wfile.write(piece)
                eventually(lambda before=before: arrived() != before or ended.is_set())
                with ending:
                    if ended.is_set():
                        return
                    skip_time(0.5 if piece is pieces[0] else 1)
            exchange.wfile.write(pieces[-1])

        return handle

    yield fault
    with ending:
        ended.set()


def requests(proxy, part):
    return [(parse_qs(urlsplit(line.split()[1]).query), headers) for line, headers in proxy.requests if part in line]


def test_large_message_is_downloaded_once(client, proxy, proxied, trickle):
    client.send("a", "x" * 60_000)
    proxy.once("GET", trickle(proxied, 2000))
    messages = proxied.register("a", ttl=1000).messages()

    assert messages.get(0.01) is None  # the caller's timeout holds
    assert len(messages.get(4 * TIMEOUT).body) == 60_000
    assert len(requests(proxy, "GET")) == 1


def test_ttl_counts_from_the_start_of_a_slow_page(client, proxy, proxied, trickle):
    client.send("a", "x" * 5000, ttl=20)
    client.send("a", "y" * 10_000)
    proxy.once("GET", trickle(proxied, 500))
    assert proxied.register("a", ttl=1000).messages().get(4 * TIMEOUT).body[0] == "y"


def test_ttl_does_not_count_from_bytes_that_precede_the_response(client, proxy, proxied):
    sent = []

    def early_bytes(exchange):  # like the TLS session tickets of a proxy that checks client certificates
        exchange.wfile.write(b"HTTP/1.1 103 Early Hints\r\nLink: " + b"x" * 2000 + b"\r\n\r\n")
        eventually(lambda: any(read.size > 2000 for read in proxied._core._reads.copy()))
        sent.append(rollcall._engine.now())
        client.send("a", 1, ttl=1000)
        exchange.relay()

    proxy.once("GET", early_bytes)
    message = proxied.register("a").messages().get(TIMEOUT).raw
    assert message.expired_from >= sent[0] + message["expires_in_ms"] / 1000


@pytest.mark.parametrize(
    "load", [lambda c: next(c.watch()).instances, lambda c: (v := c.view()).wait() and v.instances]
)
def test_large_snapshot_arrives(api, proxy, proxied, trickle, load):
    for i in range(20):
        api(f"leases/{i}", "PUT", body={"meta": LARGE})
    proxy.faults["GET"] = lambda e: e.relay() if "after=" in e.path else trickle(proxied, 2000)(e)
    assert len(load(proxied)) == 20


def test_part_of_a_tls_record_is_progress(node, tmp_path):
    key, certificate = tmp_path / "key", tmp_path / "certificate"
    options = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=test"]
    names = ["-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate]
    subprocess.run(["openssl", *options, *names], check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)

    def half_a_record(exchange):
        socket.socket.sendall(exchange.connection, b"\x17\x03\x03\x40\x00" + bytes(8000))
        exchange.hang()

    with Proxy(node, tls) as proxy, rollcall.Client(f"https://{proxy.address}", cacert=certificate) as client:
        proxy.faults["GET"] = half_a_record
        client.watch().get(0.01)
        eventually(lambda: any(read.size > 4000 for read in client._core._reads.copy()))


def test_response_that_barely_trickles_is_given_up(client, proxy, proxied, trickle):
    client.send("a", "x" * 60_000)
    proxy.once("GET", trickle(proxied, 1))
    assert proxied.register("a", ttl=1000).messages().get(4 * TIMEOUT)


def test_response_that_stalls_is_given_up(client, proxy, proxied, skip_time):
    def stall(exchange):
        exchange.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 9000\r\n\r\n" + bytes(5000))
        eventually(lambda: any(read.size > 5000 for read in proxied._core._reads.copy()))
        skip_time(7)
        exchange.hang()

    client.send("a", 1)
    proxy.once("GET", stall)
    assert proxied.register("a", ttl=1000).messages().get(TIMEOUT).body == 1


def in_steps(client, skip_time, *steps):
    """Return a fault that sends the response in steps. A step is a number of bytes, and a silence or a function."""

    def handle(exchange):
        body = json.dumps(exchange.forward()[1]).encode()
        exchange.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body))
        read, sent = max(client._core._reads.copy(), key=lambda read: read.asked), 0
        for size, silence in steps:
            exchange.wfile.write(body[sent : sent + size])
            sent += size
            eventually(lambda sent=sent: read.size > sent)
            if callable(silence):
                silence()
            else:
                skip_time(silence)
                time.sleep(0.1)  # lets the client react
        exchange.wfile.write(body[sent:])

    return handle


def test_slow_response_may_pause_for_long(client, proxy, proxied, skip_time):
    client.send("a", "x" * 60_000)
    proxy.once("GET", in_steps(proxied, skip_time, (2000, 0.5), (2000, 2), (2000, 9), (2000, 25)))

    assert proxied.register("a", ttl=1000).messages().get(4 * TIMEOUT)
    assert len(requests(proxy, "GET")) == 1


def test_stalled_response_outlasts_a_try_that_is_behind_it(client, proxy, proxied, skip_time):
    overtaken = threading.Event()

    def second(exchange):
        proxy.faults["GET"] = Exchange.hang
        steps = (2000, 0.5), *[(2000, 1)] * 8, (2000, lambda: (overtaken.set(), exchange.hang()))
        in_steps(proxied, skip_time, *steps)(exchange)

    def stall():
        proxy.faults["GET"] = second
        skip_time(5)
        overtaken.wait(TIMEOUT)

    client.send("a", "x" * 60_000)
    proxy.once("GET", in_steps(proxied, skip_time, (30_000, stall)))
    assert proxied.register("a", ttl=1000).messages().get(TIMEOUT)


def test_timeout_says_that_the_response_was_arriving(proxy, proxied, skip_time, monkeypatch):
    reads = []
    monkeypatch.setattr(rollcall._cluster, "Progress", lambda: reads.append(Progress()) or reads[-1])

    def slow(exchange):
        proxy.faults["GET"] = Exchange.hang
        exchange.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 9000\r\n\r\n")
        for sent in (2000, 4000):
            exchange.wfile.write(bytes(2000))
            eventually(lambda sent=sent: any(read.size > sent for read in reads))
            skip_time(5)
        exchange.hang()

    proxy.faults["GET"] = slow
    with pytest.raises(rollcall.UnavailableError, match=r"timed out .* still arriving.* longer timeout") as raised:
        proxied.alive()
    assert raised.value.code == "unreachable"


def test_ack_that_waits_behind_a_page_is_not_repeated(client, proxy, proxied, trickle):
    client.send("a", 1)
    messages, done = proxied.register("a", ttl=1000).messages(), threading.Event()
    message = next(messages)
    client.send("a", "x" * 60_000)

    def behind_the_page(exchange):
        done.wait(TIMEOUT)
        exchange.relay()

    def page(exchange):
        message.ack()
        trickle(proxied, 2000)(exchange)
        done.set()

    proxy.faults |= {"/ack": behind_the_page, "GET": page}
    assert messages.get(4 * TIMEOUT)
    assert len(requests(proxy, "/ack")) < 4  # the page's start and end may race with a hedge


def test_silent_ack_is_repeated_on_an_idle_link(client, proxy, proxied, api):
    client.send("a", 1)
    message = next(proxied.register("a", ttl=1000).messages())
    proxy.once("/ack", Exchange.hang)

    message.ack()
    eventually(lambda: api("mailboxes/a")["pending"] == 0)


def test_renewals_continue_while_their_responses_wait(client, proxy, proxied, trickle, api):
    client.send("a", "x" * 60_000)
    proxy.faults["heartbeat"] = lambda exchange: (exchange.forward(), exchange.hang())
    proxy.once("GET", trickle(proxied, 500))
    proxied.register("a", ttl=30).messages().get(0.01)

    eventually(lambda: api("leases/a")["seq"] >= 3)
    assert len(requests(proxy, "GET")) == 1
    assert len(requests(proxy, "heartbeat")) < 12  # a hedge would only add to the queue


def test_slow_handshake_delays_hedges_until_a_quick_response(proxy, proxied, skip_time, monkeypatch):
    connect, (endpoint,) = rollcall._http.Connection.connect, proxied._core.endpoints

    async def slow_connect(*args):
        await connect(*args)
        skip_time(5)

    def slow_response(exchange):
        skip_time(3)
        exchange.relay()

    monkeypatch.setattr(rollcall._http.Connection, "connect", slow_connect)
    monkeypatch.setattr(rollcall._endpoint, "now", lambda: rollcall._cluster.now())
    proxy.faults["GET"] = slow_response
    rollcall._engine.run(endpoint._connect(None)).sock.close()
    assert proxied.watch().get(TIMEOUT) and len(proxy.requests) == 1

    proxy.faults.clear()
    eventually(lambda: proxied.watch().get(TIMEOUT) and not endpoint.slack)


@pytest.mark.parametrize("drops_header", [False, True])
def test_pages_start_small(client, proxy, proxied, drops_header):
    def without_header(exchange):
        del exchange.headers["Rollcall-Page-Bytes"]
        exchange.relay()

    for _ in range(40):
        client.send("a", "x" * (1000 if drops_header else 4000))
    proxy.faults["GET"] = without_header if drops_header else Exchange.relay
    messages = proxied.register("a").messages()

    size = len(next(messages).body)
    assert size < size * len(messages._core.items) < 20_000


def test_unsettled_redelivery_hides_no_later_message(client):
    client.send("a", "x" * 30_000)
    messages = client.register("a").messages(ordered=False)
    next(messages).nack()
    assert next(messages).attempts == 1

    client.send("a", "y" * 60_000)
    assert messages.get(TIMEOUT).body[0] == "y"


@pytest.mark.parametrize(
    ("rate", "round_trip", "want"),
    [(2000, 0.1, 4000), (8000, 0.1, 16_000), (1e7, 0.001, 500_000), (1e7, 3, FIRST_BYTES)],
)
def test_pages_follow_the_rate(rate, round_trip, want):
    size = PageSize()
    for _ in range(10):
        count = min(size.bytes // 1250, size.messages)
        transfer = count * 1250 / rate
        size.adapt(Reply({"messages": [{}] * count}, 0, 0, count * 1250, transfer), round_trip + transfer, 2)
    assert size.bytes == pytest.approx(want, rel=0.05)

    size.adapt(Reply({"messages": []}, 0, 0, 50, 0), 4, 2)
    assert size.bytes <= FIRST_BYTES
