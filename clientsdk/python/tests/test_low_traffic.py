"""The option low_traffic. `make torture` counts its bytes over a whole TTL."""

import asyncio
import socket
import time
from urllib.parse import parse_qs, urlsplit

import pytest
from harness import TIMEOUT, Exchange, Proxy, eventually

import rollcall

TTL = 60
NEAR_RENEWAL = 15  # the first renewal is due 18 to 20 s after the registration
SHORT_WAIT = 0.1


@pytest.fixture(autouse=True)
def short_polls(monkeypatch):
    monkeypatch.setattr(rollcall._feeds, "POLL_WAIT", SHORT_WAIT)


@pytest.fixture
def device(proxy):
    """A client whose renewals can hang for longer than a test waits."""
    with rollcall.Client(proxy.address, low_traffic=True, timeout=TTL) as device:
        yield device
        proxy.faults.clear()


def wait_of(path):
    query = parse_qs(urlsplit(path).query)
    return int(query.get("wait_ms", ["0"])[0]) / 1000


def long_polls(proxy, longer_than=SHORT_WAIT):
    """Return the waits of these polls."""
    return [wait_of(line) for line, _ in proxy.requests if wait_of(line) > longer_than]


def heartbeats(proxy):
    """Return the headers of the heartbeats."""
    return [headers for line, headers in proxy.requests if "/heartbeat" in line]


def connections(proxy):
    return {exchange.connection for exchange in proxy.seen}


def hang_long_polls(exchange):
    if wait_of(exchange.path) > SHORT_WAIT:
        exchange.hang()
    else:
        exchange.relay()


def read_until(messages, condition):
    """Wait for mail that does not come, until the condition holds."""

    def read():
        assert messages.get(0.01) is None
        return condition()

    return eventually(read)


def test_polls_stay_short_without_the_option(proxy, proxied):
    messages = proxied.register("valve", ttl=TTL).messages()
    read_until(messages, lambda: len(proxy.seen) > 4)

    assert not long_polls(proxy)


def test_polls_and_renewals_take_turns_on_one_connection(proxy, device, skip_time):
    messages = device.register("valve", ttl=TTL).messages()
    skip_time(NEAR_RENEWAL)

    (wait,) = read_until(messages, lambda: long_polls(proxy, longer_than=TTL / 6))
    (headers,) = heartbeats(proxy)

    assert wait < TTL / 3
    assert "Rollcall-Background" not in headers, "mail must not wait for a delayed renewal"
    assert len(connections(proxy)) == 1


def test_lease_without_a_reader_keeps_its_connection(proxy, device, skip_time, monkeypatch):
    monkeypatch.setattr(rollcall._endpoint, "now", lambda: rollcall._keeper.now())  # connections age too
    device.register("valve", ttl=300)
    skip_time(98)

    eventually(lambda: heartbeats(proxy))
    assert len(connections(proxy)) == 1


def test_mail_ends_a_long_poll(proxy, device, client, skip_time):
    messages = device.register("valve", ttl=3600).messages()
    waits = read_until(messages, lambda: long_polls(proxy))
    assert waits == [300], "want the longest wait that a node accepts"

    # The poll is now older than the TTL of the message.
    skip_time(200)
    client.send("valve", "open", ttl=100)
    message = messages.get(TIMEOUT)
    assert message.body == "open"

    message.nack("jammed")
    assert messages.get(TIMEOUT).attempts == 1


def test_frozen_node_is_left_in_time(node, client, skip_time):
    with Proxy(node) as a, Proxy(node) as b, rollcall.Client([a.address, b.address], low_traffic=True) as device:
        lease = device.register("valve", ttl=TTL)
        epoch, messages = lease.epoch, lease.messages()
        a.faults[""] = b.faults[""] = hang_long_polls
        read_until(messages, lambda: long_polls(a) or long_polls(b))

        frozen, healthy = (a, b) if long_polls(a) else (b, a)
        frozen.faults[""] = Exchange.hang
        healthy.faults.clear()

        client.send("valve", "open")
        skip_time(TTL / 3)
        eventually(lambda: heartbeats(healthy))
        assert messages.get(TIMEOUT).body == "open"
        assert lease.held and lease.epoch == epoch

        frozen.faults.clear()


def test_renewal_leaves_a_dead_connection(proxy, device, skip_time):
    lease = device.register("valve", ttl=TTL)
    proxy.once("/heartbeat", Exchange.hang)
    skip_time(NEAR_RENEWAL)

    read_until(lease.messages(), lambda: long_polls(proxy, longer_than=TTL / 6))
    assert len(heartbeats(proxy)) > 1
    assert lease.held


def test_mail_passes_a_renewal_that_hangs(proxy, device, client, skip_time):
    messages = device.register("valve", ttl=TTL).messages()
    proxy.faults["/heartbeat"] = Exchange.hang
    skip_time(NEAR_RENEWAL)
    read_until(messages, lambda: heartbeats(proxy))

    client.send("valve", "open")
    assert messages.get(TIMEOUT).body == "open"


def test_broken_poll_is_repeated_without_a_warning(proxy, device, client, caplog, skip_time):
    messages = device.register("valve", ttl=3600).messages()
    proxy.faults[""] = hang_long_polls
    read_until(messages, lambda: long_polls(proxy))

    skip_time(60)
    client.send("valve", "open")
    proxy.seen[-1].connection.shutdown(socket.SHUT_RDWR)

    assert messages.get(TIMEOUT).body == "open"
    assert not caplog.records


def test_connections_send_keep_alive_probes(proxy, device):
    device.alive()
    (idle,) = device._core.endpoints[0].idle

    sock = idle.connection.sock
    assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
    assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) < 60


def test_close_does_not_wait_for_a_long_poll(proxy, api):
    async def main():
        async with rollcall.aio.Client(proxy.address, low_traffic=True) as device:
            lease = await device.register("valve", ttl=3600)
            reading = asyncio.ensure_future(anext(lease.messages(), None))
            await asyncio.to_thread(eventually, lambda: long_polls(proxy))
            began = time.monotonic()

        assert await reading is None
        return time.monotonic() - began

    assert asyncio.run(main()) < TIMEOUT
    assert not api("alive")["alive"]
