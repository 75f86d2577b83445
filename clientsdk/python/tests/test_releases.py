"""Releases during an outage."""

import asyncio
import contextlib
import os
import socket
import time

import pytest
from harness import Exchange, eventually

import rollcall
from rollcall import _backlog, _contender, _keeper

HOUR = 3600


@pytest.fixture(autouse=True)
def impatient(monkeypatch):
    for module in (_keeper, _contender):
        monkeypatch.setattr(module, "LEAVE_WAIT", 0.001)
    monkeypatch.setattr(_keeper, "ABANDON_WAIT", 0.001)
    monkeypatch.setattr(_backlog, "MAX_PAUSE", 0.05)


def backlog(client):
    """Return the backlog that the client shares with others."""
    nodes = frozenset((endpoint.tls, endpoint.name, endpoint.path) for endpoint in client._core.endpoints)
    return _backlog._backlogs.get((os.getpid(), nodes))


def await_waiting(client, count):
    eventually(lambda: (found := backlog(client)) and sum(found._counts.values()) == count)


def await_retries(proxy):
    seen = len(proxy.requests)
    eventually(lambda: len(proxy.requests) > seen + 10)


@pytest.mark.parametrize("fault", [Exchange.drop, lambda e: e.respond(502, {}), lambda e: e.respond(404, {})])
def test_releases_outlast_an_outage(proxy, proxied, api, skip_time, fault):
    lease, lock = proxied.register("a"), proxied.lock("b")
    proxy.faults[""] = fault
    lease.leave("broken")
    lock.release()
    await_waiting(proxied, 2)
    skip_time(23 * HOUR)
    await_retries(proxy)

    # Only the first request of a try sees the end of the outage, or the reason could be refused.
    proxy.faults["reason=broken"] = Exchange.relay
    proxy.faults["leases/b"] = Exchange.relay
    proxy.faults[""] = proxy.faults.pop("")
    eventually(lambda: not api("alive")["alive"])
    assert api("leases/a")["certificate"]["reason"] == "broken"
    eventually(lambda: not backlog(proxied))


def test_release_passes_a_proxy_that_refuses_its_reason(proxy, proxied, api):
    proxy.faults["reason="] = lambda exchange: exchange.respond(403, {})
    proxied.register("a", ttl=600).leave("broken")
    assert eventually(lambda: api("leases/a").get("certificate"))["cause"] == "left"


@pytest.mark.parametrize("granted", [True, False])
def test_late_release_spares_a_new_lease_with_its_id(client, proxy, proxied, api, granted):
    old = proxied.register("a") if granted else None
    proxy.faults[""] = Exchange.drop
    old = old or proxied.start("a")
    old.leave("broken")
    await_waiting(proxied, 1)

    new = client.register("a")
    proxy.faults.clear()
    eventually(lambda: not backlog(proxied))
    assert [(lease["id"], lease["epoch"]) for lease in api("alive")["alive"]] == [("a", new.epoch)]


def test_cancelled_waiter_leaves_the_queue_after_an_outage(client, proxy, api, skip_time):
    async def main():
        waiter = asyncio.ensure_future(other.lock("a"))
        while not api("locks/a")["waiting"]:
            await asyncio.sleep(0.01)
        proxy.faults[""] = Exchange.drop
        waiter.cancel()
        await asyncio.wait([waiter])

    other = rollcall.aio.Client(proxy.address)
    client.lock("a", ttl=10 * HOUR)
    asyncio.run(main())
    await_waiting(other, 1)
    skip_time(HOUR)
    await_retries(proxy)

    proxy.faults.clear()
    eventually(lambda: not api("locks/a")["waiting"])
    asyncio.run(other.close())


@pytest.mark.parametrize(("closed", "age"), [(False, 25 * HOUR), (True, 200)])
def test_release_is_given_up(proxy, proxied, skip_time, caplog, closed, age):
    lease = proxied.register()
    proxy.faults[""] = Exchange.drop
    lease.leave()
    await_waiting(proxied, 1)

    if closed:
        proxied.close()
    skip_time(age)
    eventually(lambda: "is not released" in caplog.text and not backlog(proxied))


@pytest.mark.parametrize("clients", [1, 50])
def test_many_releases_share_their_retries(proxy, proxied, api, request, clients):
    stack = contextlib.ExitStack()
    request.addfinalizer(stack.close)
    users = [stack.enter_context(rollcall.Client(proxy.address)) for _ in range(clients)]
    leases = [users[n % clients].register() for n in range(50)]
    proxy.faults[""] = Exchange.drop
    for lease in leases:
        lease.leave()
    await_waiting(proxied, 50)

    began, seen = time.monotonic(), len(proxy.requests)
    await_retries(proxy)
    assert len(proxy.requests) - seen < 5 + (time.monotonic() - began) * 60

    proxy.faults.clear()
    eventually(lambda: not api("alive")["alive"])


def test_refused_client_holds_up_no_other(proxy, proxied, api):
    with rollcall.Client(proxy.address) as limited:
        leases = [*(limited.register(f"limited-{n}") for n in range(10)), proxied.register("a")]
        proxy.faults["leases/limited"] = proxy.faults[""] = Exchange.drop
        for lease in leases:
            lease.leave()
        await_waiting(proxied, 11)

        proxy.faults["leases/limited"] = lambda exchange: exchange.respond(429, {"code": "rate_limited"})
        await_waiting(proxied, 1)

        proxy.faults.clear()
        eventually(lambda: not api("alive")["alive"])


def test_registration_that_never_left_needs_no_release():
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        with rollcall.Client(f"127.0.0.1:{refusing.getsockname()[1]}") as client:
            with pytest.raises(rollcall.UnavailableError):
                client.register(wait=0.2)
            eventually(lambda: all(keeper.cluster is not client._core for keeper in _keeper.keepers.copy()))
            assert not backlog(client)


def test_failed_calls_crowd_out_no_release(proxy, proxied, api, monkeypatch, caplog):
    monkeypatch.setattr(_backlog, "MAX_GRANTED", 1)
    monkeypatch.setattr(_backlog, "MAX_UNCONFIRMED", 1)
    kept, dropped = proxied.register("kept"), proxied.register("dropped")
    proxy.faults[""] = Exchange.drop
    for _ in range(3):
        with pytest.raises(rollcall.UnavailableError):
            proxied.register(wait=0.05)
    await_waiting(proxied, 1)
    kept.leave()
    await_waiting(proxied, 2)
    dropped.leave()
    eventually(lambda: "too many releases" in caplog.text)

    proxy.faults.clear()
    eventually(lambda: [lease["id"] for lease in api("alive")["alive"]] == ["dropped"])


def test_release_that_always_fails_blocks_no_other(proxy, proxied, api):
    leases = [proxied.register(id) for id in ("stuck", "a", "b")]
    proxy.faults["leases/stuck"] = proxy.faults[""] = Exchange.drop
    for lease in leases:
        lease.leave()
    await_waiting(proxied, 3)

    del proxy.faults[""]
    eventually(lambda: [lease["id"] for lease in api("alive")["alive"]] == ["stuck"])
