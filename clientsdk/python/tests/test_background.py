"""Background renewals ask the node to wait, so that they share a commit."""

import asyncio

import pytest
from harness import TIMEOUT, Exchange, eventually

import rollcall

TTL = 30_000  # so long that only skip_time makes a renewal due, or late
DUE = TTL * (0.36 - 1 / 30)  # every renewal that may wait is due by then


def asked(proxy, part="heartbeat"):
    return [headers["Rollcall-Background"] == "true" for line, headers in proxy.requests if part in line]


def advance(skip, seconds):
    """Skip on the engine's thread, so that no task sees the clock jump while it sets a timer."""

    async def jump():
        skip(seconds)

    rollcall._engine.run(jump())


def renew(skip, seconds, lease):
    before = lease._core.expires
    advance(skip, seconds)
    eventually(lambda: lease._core.expires > before)


def hold_if_asked(exchange):
    (exchange.hang if "Rollcall-Background" in exchange.headers else exchange.relay)()


@pytest.fixture
def frozen(skip_time, monkeypatch):
    """Like skip_time, but the clock that times requests stands still between skips."""
    clock = rollcall._cluster.now()
    monkeypatch.setattr(rollcall._cluster, "TRY_TIMEOUT", TIMEOUT)
    monkeypatch.setattr(rollcall._cluster, "now", lambda: clock)

    def skip(seconds):
        nonlocal clock
        clock += seconds
        skip_time(seconds)
        monkeypatch.setattr(rollcall._cluster, "now", lambda: clock)

    return skip


def test_node_delays_scheduled_renewals(proxy, proxied, skip_time):
    responses = []
    proxy.faults["heartbeat"] = lambda exchange: (responses.append(r := exchange.forward()), exchange.respond(*r))
    lease = proxied.register(ttl=TTL)
    eventually(lambda: renew(skip_time, DUE, lease) or responses[-1][1].get("waited_ms"))
    lease.drain()
    lease.leave()
    assert asked(proxy)[0] and sum(asked(proxy, "")) == sum(asked(proxy))


def test_renewals_of_asyncio_ask(proxy, skip_time):
    async def main():
        async with rollcall.aio.Client(proxy.address) as client, client.register(ttl=TTL) as lease:
            renew(skip_time, DUE, lease)

    asyncio.run(main())
    assert asked(proxy)[0]


def test_late_renewal_does_not_ask(proxy, proxied, skip_time):
    renew(skip_time, TTL / 3, proxied.register(ttl=TTL))
    assert not any(asked(proxy))


def test_contender_does_not_ask(proxy, proxied, skip_time, monkeypatch):
    monkeypatch.setattr(rollcall._keeper.jitter, "uniform", max)  # the earliest renewal, which is not late
    with proxied.lock("a", ttl=3000) as lock:
        renew(skip_time, 900, lock)
    assert not any(asked(proxy))


FAILURES = {
    "next try": lambda exchange: exchange.respond(503, {"code": "no_leader"}),
    "refused": lambda exchange: exchange.respond(409, {"code": "stale_seq"}),
    "duplicate": lambda exchange: exchange.respond(200, {"duplicate": True}),
}


@pytest.mark.parametrize("failure", FAILURES)
def test_retry_does_not_ask(proxy, proxied, skip_time, failure):
    lease = proxied.register(ttl=TTL)
    proxy.once("heartbeat", FAILURES[failure])
    renew(skip_time, DUE, lease)
    retried = len(asked(proxy))
    renew(skip_time, DUE, lease)
    assert asked(proxy)[: retried + 1] == [True, *[False] * (retried - 1), True]


def test_waiting_renewals_are_bounded_and_delay_nothing(proxy, proxied, frozen):
    limit = 64
    leases = [proxied.register(ttl=TTL) for _ in range(limit + 10)]
    proxy.faults["heartbeat"] = hold_if_asked
    advance(frozen, DUE)
    eventually(lambda: len(asked(proxy)) == len(leases))
    assert sum(asked(proxy)) == limit
    proxied.send(proxied.alive()[0].id, 1)
    for lease in leases:
        lease.leave()
    eventually(lambda: not proxied.alive())


@pytest.mark.parametrize(("seconds", "stays"), [(0.6, True), (0.7, False)])
def test_leaving_during_the_wait_does_not_change_the_node(node, proxy, frozen, seconds, stays):
    with rollcall.Client([proxy.address, node]) as client:
        client._core._position = 0
        lease = client.register(ttl=TTL)
        proxy.faults["heartbeat"] = Exchange.hang
        advance(frozen, DUE)
        eventually(lambda: asked(proxy))
        advance(frozen, seconds)
        lease.leave()
        eventually(lambda: not client.alive())
        assert bool(asked(proxy, "GET")) == stays


def test_next_node_is_asked_later_by_the_longest_wait(proxy, proxied, frozen):
    lease = proxied.register(ttl=TTL)
    proxy.faults["heartbeat"] = hold_if_asked
    advance(frozen, DUE)
    eventually(lambda: asked(proxy))
    advance(frozen, 2.5)
    assert proxied.alive() and proxied.alive() and asked(proxy) == [True]
    renew(frozen, 0.1, lease)
    assert asked(proxy) == [True, False]
