import socket
import threading
import time

import pytest
from harness import TIMEOUT, Exchange, eventually

import rollcall


def trickle(exchange):
    exchange.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\n")
    while True:
        exchange.wfile.write(b" ")
        time.sleep(0.02)


def starting_at_first(*addresses):
    client = rollcall.Client(addresses)
    client._core._position = 0
    return client


FAULTS = {
    "frozen": Exchange.hang,
    "trickle": trickle,
    "dropped": Exchange.drop,
    "no leader": lambda exchange: exchange.respond(503, {"code": "no_leader"}, {"Retry-After": 60}),
    "no node": lambda exchange: exchange.respond(200, ["hello"]),
    "denied": lambda exchange: exchange.respond(401, {"code": "unauthenticated"}),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_failover(node, proxy, fault):
    proxy.faults[""] = FAULTS[fault]
    with starting_at_first(proxy.address, node) as client:
        client.register(ttl=0.5, wait=TIMEOUT)
    eventually(lambda: proxy.seen)


def test_revoked_token_outranks_the_trouble_of_another_node(proxy):
    responses = [(401, {"code": "unauthenticated", "reason": "revoked_token"})]
    stale = (503, {"code": "too_stale"})
    proxy.faults[""] = lambda exchange: exchange.respond(*(responses.pop() if responses else stale))
    both = [proxy.address, proxy.address.replace("127.0.0.1", "localhost")]
    with rollcall.Client(both, timeout=2) as client, pytest.raises(rollcall.RollcallError) as caught:
        client.alive()
    assert caught.value.code == "unauthenticated" and len(proxy.seen) > 1


def test_reader_with_short_timeouts_gets_past_a_frozen_node(node, proxy):
    proxy.faults[""] = Exchange.hang
    with starting_at_first(proxy.address, node) as client:
        events = client.watch()
        eventually(lambda: events.get(0))


def test_failover_from_hung_dns(node, monkeypatch):
    real, resume = socket.getaddrinfo, threading.Event()

    def look_up(host, *args, **options):
        if host == "localhost":
            resume.wait()
        return real(host, *args, **options)

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    with starting_at_first(node.replace("127.0.0.1", "localhost"), node) as client:
        client.register(ttl=0.5, wait=TIMEOUT)
    resume.set()


def test_stale_node_is_the_last_resort(node, client, proxy, proxied):
    client.register("a")
    proxy.faults[""] = lambda exchange: exchange.respond(200, {"alive": []}, {"Rollcall-Staleness-Ms": 60_000})
    with starting_at_first(proxy.address, node) as both:
        assert both.alive() and not proxied.alive()


def test_timeout_covers_a_trickled_response(proxy):
    proxy.faults[""] = trickle
    with rollcall.Client(proxy.address, timeout=0.1) as client, pytest.raises(rollcall.UnavailableError):
        client.alive()


def test_retries_take_effect_once(proxy, proxied, api):
    for method in ("PUT", "POST"):
        proxy.once(method, lambda exchange: (exchange.forward(), exchange.drop()))
    proxied.register("a")
    proxied.send("a", 1)
    assert len(api("leases/a/history")["events"]) == api("mailboxes/a")["pending"] == 1


def test_retry_after_is_honored(proxy):
    proxy.faults[""] = lambda exchange: exchange.respond(429, {"code": "rate_limited"}, {"Retry-After": 5})
    with rollcall.Client(proxy.address, timeout=0.3) as client, pytest.raises(rollcall.UnavailableError):
        client.alive()
    assert len(proxy.seen) <= 1


def test_connections_are_reused_and_replaced(proxy, proxied):
    for _ in range(5):
        proxied.alive()
    assert len(set(proxy.seen)) < 5
    proxy.once("", lambda exchange: (exchange.relay(), exchange.drop()))
    assert proxied.alive() == proxied.alive() == []


@pytest.mark.parametrize("head", [b"Content-Length: 99999999\r\n", b"Transfer-Encoding: chunked\r\n\r\nfffffff", b""])
def test_responses_are_bounded(proxy, proxied, monkeypatch, head):
    monkeypatch.setattr(rollcall._http, "MAX_BODY", 1000)
    proxy.faults[""] = lambda exchange: exchange.wfile.write(b"HTTP/1.1 200 OK\r\n" + head + b"\r\n" + b" " * 2000)
    with pytest.raises(rollcall.RollcallError, match="longer than"):
        proxied.alive()


def test_retry_does_not_prolong_a_message(proxy, proxied, api):
    proxy.once("POST", lambda exchange: (time.sleep(0.5), exchange.drop()))
    proxied.send("a", 1, ttl=60)
    assert api("mailboxes/a/messages")["messages"][0]["expires_in_ms"] <= 59_501


def test_send_fails_when_its_ttl_is_over(proxy, proxied):
    def accept_only_late_retries(exchange):
        arrivals.append(time.monotonic())
        exchange.drop() if arrivals[-1] < arrivals[0] + 3 else exchange.respond(201, {"id": "late"})

    arrivals, proxy.faults["POST"] = [], accept_only_late_retries
    with pytest.raises(rollcall.UnavailableError):
        proxied.send("a", 1, ttl=0.2)


def test_reader_that_never_waits_gets_every_item_and_error(client):
    messages = client.register("a").messages()
    for body in range(3):
        client.send("a", body)
        assert eventually(lambda: messages.get(0)).body == body
    events = client.watch(after=-1)
    with pytest.raises(rollcall.RollcallError, match="invalid_request"):
        eventually(lambda: events.get(0))


def test_slow_responses_arrive(proxy, proxied, monkeypatch):
    monkeypatch.setattr(rollcall._cluster, "TRY_TIMEOUT", 0.05)
    proxy.faults[""] = lambda exchange: (time.sleep(0.2), exchange.relay())
    assert proxied.alive() == [] and proxied.watch().get(TIMEOUT) and proxied.view().wait(TIMEOUT)


def test_raw_request(client, api):
    client.request("PUT", "/v1/leases/a+b", body={"tags": ["x", "y"]})
    assert api("alive")["alive"][0]["id"] == "a+b"
    assert client.request("get", "/v1/alive?prefix=a+", query={"tag": ["x", "y"], "owner": None})["alive"]
    assert not client.request("GET", "/v1/alive", query={"ns": "other"})["alive"]
    assert client.request("GET", "/v1/cluster") and b"rollcall_" in client.request("GET", "/metrics")
    assert client.request("HEAD", "/healthz") is None
    assert client.request("DELETE", "/v1/leases/a+b", query={"evict": True})["cause"] == "evicted"
    with pytest.raises(rollcall.RollcallError) as raised:
        client.request("PUT", "/v1/leases/a b\r\n", body=b"{}")
    assert raised.value.code == "invalid_request"


@pytest.mark.parametrize(
    ("line", "code", "repeated"),
    [
        ("POST /v1/tokens", None, False),
        ("POST /v1/tokens", "no_leader", False),
        ("POST /v1/tokens", "overloaded", True),
        ("POST /v1/jobs/a/runs", None, False),
        ("POST /v1/silences", None, True),
        ("POST /v1/silences", "quota_exceeded", False),
        ("PUT /v1/leases/a", None, True),
        ("PATCH /v1/leases/a", None, False),
        ("DELETE /v1/leases/a?epoch=1", None, True),
        ("DELETE /v1/leases/a?evict=true", None, False),
    ],
)
def test_raw_request_is_repeated_only_if_that_is_safe(proxy, proxied, line, code, repeated):
    proxied.alive()  # leaves a connection to reuse
    proxy.once("/v1", lambda exchange: exchange.respond(503, {"code": code}) if code else exchange.drop())
    proxy.faults[""] = lambda exchange: exchange.respond(200, "again")
    if repeated:
        assert proxied.request(*line.split()) == "again"
    else:
        with pytest.raises(rollcall.UnavailableError) as raised:
            proxied.request(*line.split())
        assert raised.value.code == (code or "no_response")


def test_raw_post_passes_a_node_that_is_down_and_waits_for_a_slow_one(node, proxy, api):
    relayed = []
    proxy.faults[""] = lambda exchange: (time.sleep(1.2), relayed.append(exchange), exchange.relay())
    with socket.socket() as down:
        down.bind(("127.0.0.1", 0))
        with starting_at_first(f"127.0.0.1:{down.getsockname()[1]}", proxy.address, node) as client:
            client.request("POST", "/v1/mailboxes/a/messages", body={"body": 1})
    assert api("mailboxes/a")["pending"] == len(relayed) == 1


def test_raw_post_avoids_a_connection_that_the_node_has_closed(proxy, proxied):
    proxied.alive()
    proxy.seen[0].connection.shutdown(socket.SHUT_RDWR)
    assert proxied.request("POST", "/v1/mailboxes/a/messages", body={"body": 1})["id"]
