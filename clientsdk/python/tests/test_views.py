import asyncio
import base64
import dataclasses
import hashlib

import pytest
from harness import TIMEOUT, Exchange, eventually, python

import rollcall
from rollcall._records import ready_address


@pytest.fixture(autouse=True)
def short_polls(monkeypatch):
    monkeypatch.setattr(rollcall._view, "POLL_WAIT", 0.05)
    monkeypatch.setattr(rollcall._cluster, "TRY_TIMEOUT", 0.1)


def ids(view):
    return [instance.id for instance in view.instances]


def test_view_follows_its_filters(client):
    view = client.view("web", state="alive", meta={"zone": "x"})
    assert view.wait(TIMEOUT) and view.loaded and view.instances == []
    client.register("elsewhere", service="web")
    client.register("db", meta={"zone": "x"})
    b, a = (client.register(id, service="web", meta={"zone": "x"}) for id in "ba")
    eventually(lambda: ids(view) == ["a", "b"])
    a.drain()
    eventually(lambda: ids(view) == ["b"])
    b.leave()
    eventually(lambda: ids(view) == [])


def test_addresses_are_those_that_take_requests(client, api):
    for id, address in {"a": "web.internal", "b": "fd00::1", "c": "[fd00::2]:9"}.items():
        api(f"leases/{id}", "PUT", body={"address": address, "port": 80})
    client.register("no-port", address="web.internal")
    client.register("draining", address="web.internal:81").drain()
    prefix = base64.b32encode(hashlib.sha256(b"visitor").digest()[:15]).decode().lower()
    api(f"leases/{prefix}.tab", "PUT", body={"owner": "visitor", "address": "chosen.example", "port": 80})
    view = client.view()
    assert view.wait(TIMEOUT) and len(view.instances) == 6
    assert view.addresses == ["web.internal:80", "[fd00::1]:80", "[fd00::2]:80"]

    # A node fills in such a host for a registration from its own machine.
    assert ready_address(dataclasses.replace(view.instances[0], address="0.0.0.0")) is None


def test_addresses_follow_the_changes(client):
    view = client.view()
    assert view.wait(TIMEOUT)

    b, a, _ = (client.register(id, address=f"{id}.internal:80") for id in "bac")
    eventually(lambda: view.addresses == ["a.internal:80", "b.internal:80", "c.internal:80"])

    view.addresses.clear()  # a copy
    assert len(view.addresses) == 3

    a.drain()
    b.leave()
    eventually(lambda: view.addresses == ["c.internal:80"])


def test_id_that_only_resembles_a_tickets_has_an_address(client, api):
    api("leases/paymentprocessingservice.eu", "PUT", body={"owner": "shop", "address": "pay.internal", "port": 80})
    view = client.view()
    assert view.wait(TIMEOUT) and view.addresses == ["pay.internal:80"]


def test_view_starts_in_an_outage_and_keeps_its_list_through_the_next(client, proxy, proxied):
    lease = client.register("a")
    proxy.faults[""] = Exchange.drop
    view = proxied.view()
    assert not view.wait(0) and not view.loaded and view.stale and view.instances == []
    proxy.faults.clear()
    assert view.wait(TIMEOUT)
    proxy.faults[""] = Exchange.drop
    eventually(lambda: view.error)
    lease.leave()
    assert view.loaded and view.stale and ids(view) == ["a"]
    proxy.faults.clear()
    assert view.wait(TIMEOUT) and not view.error and ids(view) == []


def test_empty_snapshot_needs_a_quorum(proxy, proxied):
    proxy.faults["linearizable"] = lambda exchange: exchange.respond(503, {"code": "no_leader"})
    view = proxied.view()
    assert eventually(lambda: view.error).code == "no_leader" and not view.loaded


@pytest.mark.parametrize("then", [["b"], []])
def test_list_outlives_the_empty_snapshot_of_a_restored_cluster(client, proxy, proxied, monkeypatch, then):
    lease, view = client.register("a"), proxied.view()
    assert view.wait(TIMEOUT)
    proxy.faults["after="] = lambda exchange: (lease.leave(), exchange.respond(410, {"code": "compacted"}))
    eventually(lambda: view.stale)
    proxy.faults.clear()
    assert ids(view) == ["a"]
    if then:
        client.register("b")
    else:
        monkeypatch.setattr(rollcall._view, "now", lambda: rollcall._engine.now() + 30)
    eventually(lambda: ids(view) == then and not view.stale)


def test_only_a_matching_address_replaces_the_kept_list(client, proxy, proxied, monkeypatch):
    zone = {"zone": "x"}
    client.register("no-port", meta=zone)
    client.register("elsewhere", address="web.internal:81")
    lease, view = client.register("a", address="web.internal:80", meta=zone), proxied.view(meta=zone)
    assert view.wait(TIMEOUT)
    proxy.faults["after="] = lambda exchange: (lease.leave(), exchange.respond(410, {"code": "compacted"}))
    eventually(lambda: view.stale)
    proxy.faults.clear()
    assert view.addresses == ["web.internal:80"]
    monkeypatch.setattr(rollcall._view, "now", lambda: rollcall._engine.now() + 30)
    eventually(lambda: ids(view) == ["no-port"] and not view.stale)


def test_first_read_after_a_fork_is_current_and_updates_continue():
    source = """
        rollcall._view.CATCH_UP_WAIT = 30
        view = client.view()
        view.wait()
        if os.fork() == 0:
            lease = client.register("a")
            print(len(view.instances))
            lease.leave()
            while view.instances:
                threading.Event().wait(0.01)
            print("left")
            os._exit(0)
        os.wait()
    """
    assert python(source) == ["1", "left"]


def test_dropped_view_stops(client):
    eventually(client.view()._core.ended)


def test_closing_ends_a_wait_in_asyncio(proxy):
    async def main():
        async with rollcall.aio.Client(proxy.address) as client:
            view = client.view()
            assert await asyncio.gather(view.wait(), view.close()) == [False, None]
            proxy.faults.clear()
            assert await client.view().wait(TIMEOUT)
            assert (await client.request("GET", "/v1/alive"))["alive"] == []

    proxy.faults[""] = Exchange.hang
    asyncio.run(main())
