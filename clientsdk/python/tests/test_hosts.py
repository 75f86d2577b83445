"""The address and the host name that a registration carries."""

import json
import socket
from unittest.mock import AsyncMock

import pytest
from harness import eventually

from rollcall import _host

HOST = {"rollcall_host": socket.gethostname()}
FULL = {f"key{n}": "" for n in range(32)}


def registrations(proxy):
    requests = zip(proxy.requests, proxy.bodies, strict=True)
    return [json.loads(body) for (line, _), body in requests if line.startswith("PUT")]


@pytest.fixture
def expire(proxy, skip_time):
    """Make the client register the lease again."""

    def expire(lease):
        epoch = lease.epoch
        proxy.once("heartbeat", lambda exchange: exchange.respond(404, {"code": "lease_not_found"}))
        skip_time(40)
        eventually(lambda: lease.epoch > epoch)

    return expire


@pytest.mark.parametrize(
    ("address", "sent", "listed"),
    [
        (":81", "0.0.0.0", "127.0.0.1"),
        ("0.0.0.0:81", "0.0.0.0", "127.0.0.1"),
        ("[::]:81", "0.0.0.0", "127.0.0.1"),
        ("127.0.0.1:81", "127.0.0.1", "127.0.0.1"),
        ("web.internal:81", "web.internal", "web.internal"),
        ("", None, ""),
    ],
)
def test_node_chooses_the_host_in_place_of_loopback(client, proxy, proxied, address, sent, listed):
    with (
        proxied.register(address=address, parent=proxied.register(address=address)),
        proxied.lock("a", address=address),
    ):
        assert [body.get("address") for body in registrations(proxy)] == [sent] * 3
        assert [instance.address for instance in client.alive()] == [listed] * 3


@pytest.mark.parametrize("loopback", ["127.0.0.2", "::1", "::ffff:127.0.0.1"])
def test_own_address_is_found_for_each_registration(proxy, proxied, expire, monkeypatch, loopback):
    monkeypatch.setattr(proxied._core, "own_address", AsyncMock(side_effect=[loopback, "192.0.2.7"]))
    expire(proxied.register(address=":81"))
    assert [body["address"] for body in registrations(proxy)] == ["0.0.0.0", "192.0.2.7"]


@pytest.mark.parametrize(
    ("options", "want"),
    [
        ({}, HOST),
        ({"meta": {"v": "1"}}, {"v": "1", **HOST}),
        ({"meta": {"rollcall_host": "db1"}}, {"rollcall_host": "db1"}),
        ({"meta": FULL}, FULL),
        ({"owner": "ann"}, {}),
    ],
)
def test_lease_names_its_host(client, options, want):
    client.register("a", **options)
    started = client.start("b", **options)
    eventually(lambda: started.held)
    assert [instance.meta for instance in client.alive()] == [want, want]


def test_child_names_no_host(client):
    client.register("b", parent=client.register("a"))
    assert [instance.meta for instance in client.alive()] == [HOST, {}]


@pytest.mark.parametrize(
    ("options", "update", "want"),
    [
        ({}, {}, HOST),
        ({}, FULL, FULL),
        ({}, {"rollcall_host": "db1"}, {"rollcall_host": "db1"}),
        ({"meta": {"rollcall_host": "db1"}}, {"v": "2"}, {"v": "2", "rollcall_host": "db1"}),
        ({"owner": "ann"}, {"v": "2"}, {"v": "2"}),
    ],
)
def test_update_keeps_the_host(client, proxied, expire, options, update, want):
    lease = proxied.register(**options)
    lease.update(meta=update)
    assert client.alive()[0].meta == want

    expire(lease)
    assert client.alive()[0].meta == want


def test_job_names_its_host(client):
    client.ping("a", ttl=100)
    with client.job("b", ttl=100):
        pass
    assert [instance.meta for instance in client.alive()] == [HOST, HOST]


def test_ping_of_a_job_with_full_meta_is_accepted(client):
    client.request("POST", "/v1/leases/a/ping", query={"ttl": "100s"} | {f"meta.{key}": "x" for key in FULL})
    client.ping("a")
    assert client.alive()[0].meta.keys() == FULL.keys()


@pytest.mark.parametrize("name", ["", "é" * 300, "db\udcff1", "a b\n&c"])
def test_no_host_name_gets_a_request_refused(client, monkeypatch, name):
    monkeypatch.setattr(socket, "gethostname", lambda: name)
    monkeypatch.setattr(_host, "_host_name_of", _host._host_name_of.__wrapped__)  # without its cache

    client.register("a")
    client.ping("b", ttl=100)
    with client.job("c", ttl=100):
        pass
    assert len(client.alive()) == 3
