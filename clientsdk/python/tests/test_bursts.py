"""Many requests at once: the lanes, and the polls of waiters."""

import asyncio
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import pytest
from harness import TIMEOUT, Exchange, Proxy, eventually, python

import rollcall
from rollcall import _cluster, _contender, _lanes, _waiters
from rollcall._engine import engine, run

TTL = 30_000  # so long that only skip_time makes a renewal due
Api = Callable[..., Any]
Skip = Callable[[float], None]


@pytest.fixture
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep sends from hedging, however slow the machine is."""
    monkeypatch.setattr(_cluster.Request, "hedge", 10 * TTL)
    monkeypatch.setattr(_cluster, "TRY_TIMEOUT", 10 * TTL)


@pytest.fixture
def narrow(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_lanes, "MAX_ACTIVE", 2)


@pytest.fixture
def pool(skip_time: Skip) -> Iterator[ThreadPoolExecutor]:
    with ThreadPoolExecutor(200) as pool:
        yield pool
        skip_time(1000 * TTL)  # ends the calls that a failed test has left


def sent(proxy: Proxy, part: str) -> list[str]:
    return [line for line, _ in proxy.requests if part in line]


def queued(client: rollcall.Client) -> int:
    return sum(len(lane.queue) for lane in client._core.endpoints[0].lanes.lanes.values())


def hold(proxy: Proxy, part: str) -> threading.Event:
    """Hold such requests until the event is set."""
    resume = threading.Event()
    proxy.faults[part] = lambda exchange: (resume.wait(TIMEOUT), exchange.relay())
    return resume


def fill_lane(client: rollcall.Client, proxy: Proxy, pool: ThreadPoolExecutor, count: int) -> list[Future[str]]:
    calls = [pool.submit(client.send, "a", n) for n in range(count)]
    eventually(lambda: len(sent(proxy, "messages")) == _lanes.MAX_ACTIVE == count - queued(client))
    return calls


@pytest.mark.usefixtures("patient")
def test_burst_is_bounded_and_delays_no_renewal_or_release(
    proxy: Proxy, pool: ThreadPoolExecutor, api: Api, skip_time: Skip
) -> None:
    with rollcall.Client(proxy.address, timeout=10 * TTL) as client:
        lease, lock = client.register("own", ttl=TTL), client.lock("l", ttl=TTL)
        resume = hold(proxy, "messages")
        calls = fill_lane(client, proxy, pool, 150)

        lock.release()
        skip_time(TTL / 2)
        eventually(lambda: api("leases/own")["renewals"] and not api("locks/l")["holders"])
        lease.drain()
        client.request("POST", "/v1/leases/own/heartbeat", body={"epoch": lease.epoch, "seq": 100})
        client.request("DELETE", "/v1/leases/own", query={"epoch": lease.epoch})
        assert client.watch().get(TIMEOUT) and len(sent(proxy, "messages")) == 64

        resume.set()
        assert len({call.result() for call in calls}) == len(sent(proxy, "messages")) == 150
        assert len(set(proxy.seen)) < 80


@pytest.mark.usefixtures("patient", "narrow")
def test_timeout_ends_a_call_in_a_queue_that_moves(proxy: Proxy, pool: ThreadPoolExecutor, skip_time: Skip) -> None:
    responses = threading.Semaphore(0)
    proxy.faults["messages"] = lambda exchange: (responses.acquire(timeout=TIMEOUT), exchange.relay())
    with rollcall.Client(proxy.address, timeout=1000) as client:
        calls = fill_lane(client, proxy, pool, 20)
        skip_time(600)
        responses.release(2)
        eventually(lambda: len(sent(proxy, "messages")) == 4)

        skip_time(600)
        errors = [str(error) for call in calls if (error := call.exception(TIMEOUT))]
        assert len(errors) == 18 and all("other requests" in error for error in errors)
        assert len(sent(proxy, "messages")) == 4 and client._core._position == 0
        responses.release(2)


@pytest.mark.usefixtures("narrow")
def test_queue_that_moves_is_not_hedged(
    proxy: Proxy, pool: ThreadPoolExecutor, skip_time: Skip, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_cluster.Request, "hedge", 1000)
    monkeypatch.setattr(_cluster, "TRY_TIMEOUT", 1000)
    responses = threading.Semaphore(0)
    proxy.faults["messages"] = lambda exchange: (responses.acquire(timeout=TIMEOUT), exchange.relay())
    with rollcall.Client(proxy.address, timeout=TTL) as client:
        calls = fill_lane(client, proxy, pool, 20)
        for served in range(2, 22, 2):
            eventually(lambda served=served: len(sent(proxy, "messages")) == served)
            skip_time(300)
            responses.release(2)
            eventually(lambda served=served: sum(call.done() for call in calls) == served)
        assert all(call.result() for call in calls) and client._core._position == 0


@pytest.mark.usefixtures("patient", "narrow")
def test_queue_at_a_silent_node_times_out_together(proxy: Proxy, pool: ThreadPoolExecutor, skip_time: Skip) -> None:
    proxy.faults[""] = Exchange.hang
    with rollcall.Client(proxy.address, timeout=1000) as client:
        calls = fill_lane(client, proxy, pool, 20)
        calls.append(pool.submit(client.request, "POST", "/v1/tokens"))
        eventually(lambda: queued(client) == 19)
        skip_time(1001)
        assert {call.exception(TIMEOUT).code for call in calls} == {"unreachable"}


@pytest.mark.usefixtures("patient", "narrow")
def test_queue_leaves_a_frozen_node_after_one_hedge(
    node: str, proxy: Proxy, pool: ThreadPoolExecutor, api: Api, skip_time: Skip
) -> None:
    proxy.faults[""] = Exchange.hang
    with rollcall.Client([proxy.address, node], timeout=100 * TTL) as client:
        client._core._position = 0
        calls = fill_lane(client, proxy, pool, 20)
        skip_time(10 * TTL)
        assert all(call.result(TIMEOUT) for call in calls) and api("mailboxes/a")["pending"] == 20


@pytest.mark.usefixtures("patient", "narrow")
def test_silence_wakes_only_the_front_of_a_queue(proxy: Proxy, pool: ThreadPoolExecutor, skip_time: Skip) -> None:
    with rollcall.Client(proxy.address, timeout=100 * TTL) as client:
        resume = hold(proxy, "messages")
        calls = fill_lane(client, proxy, pool, 20)
        queue = client._core.endpoints[0].lanes.lanes[_lanes.Kind.CALL].queue
        far_back = list(queue)[2:]

        skip_time(10 * TTL)
        eventually(lambda: len(sent(proxy, "messages")) == 4)  # the hedges of the two in flight
        assert all(slot in queue for slot in far_back)

        resume.set()
        assert all(call.result(TIMEOUT) for call in calls)


@pytest.mark.usefixtures("narrow")
def test_queued_post_fails_over_and_is_sent_once(node: str, proxy: Proxy, pool: ThreadPoolExecutor, api: Api) -> None:
    proxy.faults[""] = Exchange.hang
    with rollcall.Client([proxy.address, node], timeout=TIMEOUT) as client:
        client._core._position = 0
        for _ in range(2):
            pool.submit(client.request, "POST", "/v1/tokens")
        eventually(lambda: len(proxy.requests) == 2)

        client.request("POST", "/v1/mailboxes/a/messages", body={"body": 1})
        assert api("mailboxes/a")["pending"] == 1 and not sent(proxy, "messages")
        proxy.__exit__()


@pytest.mark.usefixtures("narrow")
def test_hedges_pass_dead_connections_but_are_bounded(proxy: Proxy, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_cluster.Request, "hedge", 0.01)
    monkeypatch.setattr(_cluster, "TRY_TIMEOUT", TIMEOUT)
    open_sockets, before = [], set(engine().sockets)

    async def count() -> int:
        return sum(sock.fileno() >= 0 for sock in set(engine().sockets) - before)

    def respond_to_the_tenth(exchange: Exchange) -> None:
        open_sockets.append(run(count()))
        (exchange.hang if len(open_sockets) < 10 else exchange.relay)()

    proxy.faults[""] = respond_to_the_tenth
    with rollcall.Client(proxy.address, timeout=TIMEOUT) as client:
        client.send("a", 1)
    assert max(open_sockets) <= 5  # three, and those that are being closed


def test_response_that_waits_for_the_client_is_not_hedged(proxy: Proxy, skip_time: Skip) -> None:
    def respond_while_the_engine_stalls(exchange: Exchange) -> None:
        async def stall() -> None:
            exchange.respond(200, {"alive": []})
            skip_time(3)

        run(stall())

    with rollcall.Client(proxy.address, timeout=TIMEOUT) as client:
        proxy.once("", respond_while_the_engine_stalls)
        assert run(client._core.call(_cluster.Request("GET", "alive", "alive", hedge=3))) == {"alive": []}
        assert client._core._position == 0 and len(proxy.requests) == 1


@pytest.mark.usefixtures("patient", "narrow")
def test_calls_that_give_up_in_the_queue_send_nothing(proxy: Proxy, pool: ThreadPoolExecutor) -> None:
    with rollcall.Client(proxy.address, timeout=TIMEOUT) as client:
        resume = hold(proxy, "messages")
        calls = fill_lane(client, proxy, pool, 2)
        late = pool.submit(client.send, "late", 1, ttl=0.03)
        eventually(lambda: queued(client) or late.done())
        with pytest.raises(rollcall.UnavailableError):
            client.register("abandoned", wait=0.1)

        resume.set()
        assert all(call.result() for call in calls) and isinstance(late.exception(), rollcall.UnavailableError)
    assert not sent(proxy, "abandoned") and not sent(proxy, "late")


@pytest.mark.usefixtures("narrow")
def test_long_polls_use_up_no_lane(proxy: Proxy, proxied: rollcall.Client) -> None:
    inboxes = [proxied.register(f"r{n}").messages() for n in range(10)]
    proxy.faults["GET /v1/mailboxes"] = Exchange.hang
    for inbox in inboxes:
        inbox.get(0)
    eventually(lambda: len({line.partition("?")[0] for line in sent(proxy, "GET")}) == 10)
    assert len(proxied.alive()) == 10


@pytest.mark.parametrize("limit", [1, 3])
def test_waiters_keep_their_order_and_only_the_first_poll(
    pool: ThreadPoolExecutor, client: rollcall.Client, proxy: Proxy, api: Api, limit: int
) -> None:
    turns = []

    def work(client: rollcall.Client, number: int) -> None:
        with client.lock("a", ttl=TTL, limit=limit):
            turns.append(number)

    holders = [client.lock("a", ttl=TTL, limit=limit) for _ in range(limit)]
    with rollcall.Client(proxy.address) as proxied:
        calls = []
        for number in range(30):
            calls.append(pool.submit(work, client if number % 5 == 4 else proxied, number))
            eventually(lambda: api("locks/a")["waiting"] == len(calls))
        eventually(lambda: len({line.partition("?")[0] for line in sent(proxy, "/lock?")}) == limit + 1)

        holders.pop().release()
        for call in calls:
            call.result(TIMEOUT)
    assert turns == list(range(30))
    for holder in holders:
        holder.release()


def test_waiter_moves_up_when_those_ahead_are_cancelled(client: rollcall.Client, api: Api) -> None:
    async def main() -> None:
        async with rollcall.aio.Client() as other:
            holder, waiters = client.lock("a", ttl=TTL), []
            for count in (1, 2, 3):
                waiters.append(asyncio.ensure_future(other.lock("a", ttl=TTL, wait=TIMEOUT)))
                await asyncio.to_thread(eventually, lambda count=count: api("locks/a")["waiting"] == count)

            for waiter in waiters[:2]:
                waiter.cancel()
            await asyncio.wait(waiters[:2])
            holder.release()
            await (await waiters[2]).release()
            assert not _waiters.waiters_of(other._core)._queues

    asyncio.run(main())


def test_waiters_beyond_the_limit_of_polls_get_their_turn(
    client: rollcall.Client, proxy: Proxy, pool: ThreadPoolExecutor, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_waiters, "MAX_POLLS", 2)
    monkeypatch.setattr(_contender, "ASK_EVERY", 0.05)
    holders = [client.lock(f"a{n}", ttl=TTL) for n in range(5)]
    with rollcall.Client(proxy.address) as proxied:
        calls = []
        for holder in holders:
            calls.append(pool.submit(proxied.lock, holder.name, ttl=TTL))
            eventually(lambda holder=holder: sent(proxy, f"GET /v1/leases/{holder.name}%3A"))
        assert sum("wait_ms" not in sent(proxy, f"GET /v1/leases/{holder.name}%3A")[0] for holder in holders) >= 2

        for holder, call in reversed(list(zip(holders, calls, strict=True))):
            holder.release()
            call.result(TIMEOUT).release()


@pytest.mark.parametrize("tls", [False, True])
def test_burst_for_one_lock_is_served_on_few_connections(
    secured: Any, monkeypatch: pytest.MonkeyPatch, tls: bool
) -> None:
    if tls:
        monkeypatch.setenv("ROLLCALL_ADDR", secured.address)
        monkeypatch.setenv("ROLLCALL_TOKEN", secured.tokens["new"])
    assert python("""
        import asyncio
        rollcall._lanes.MAX_ACTIVE, client, most = 4, rollcall.aio.Client(), 0
        async def buy():
            global most
            async with client.lock("a") as lock:
                most = max(most, sum(sock.fileno() >= 0 for sock in rollcall._engine.run(sockets())))
                return lock.epoch
        async def sockets():
            return list(rollcall._engine.engine().sockets)
        async def main():
            print(len(set(await asyncio.gather(*(buy() for _ in range(60))))), most < 30)
        asyncio.run(main())
    """) == ["60 True"]


@pytest.mark.usefixtures("narrow")
def test_releases_of_a_closed_client_share_connections(proxy: Proxy, api: Api, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rollcall._keeper, "LEAVE_WAIT", TIMEOUT)
    with rollcall.Client(proxy.address) as client:
        for _ in range(50):
            client.register(ttl=TTL)
    assert not api("alive")["alive"] and len(set(proxy.seen)) < 40


def test_forked_child_inherits_no_queue(proxy: Proxy, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ROLLCALL_ADDR", proxy.address)
    proxy.faults["tokens"] = Exchange.hang
    assert python("""
        import time
        rollcall._lanes.MAX_ACTIVE, client = 1, rollcall.Client(timeout=1000)
        calls = client._core.endpoints[0].lanes.lanes[rollcall._lanes.Kind.CALL]
        threading.Thread(target=client.request, args=["POST", "/v1/tokens"], daemon=True).start()
        while not calls.active:
            time.sleep(0.01)
        if os.fork() == 0:
            print(client.alive())
            os._exit(0)
        os.wait()
    """) == ["[]"]


def test_leases_are_renewed_while_other_threads_keep_the_gil(
    proxy: Proxy, pool: ThreadPoolExecutor, skip_time: Skip, monkeypatch: pytest.MonkeyPatch
) -> None:
    def spin() -> None:
        while not renewed:
            pass

    monkeypatch.setattr(_lanes, "MAX_ACTIVE", 8)
    renewed = False
    with rollcall.Client(proxy.address, timeout=TTL) as client:
        leases = [client.register(ttl=TTL) for _ in range(100)]
        expires = max(lease._core.expires for lease in leases)
        try:
            pool.submit(spin)
            skip_time(TTL * 0.37)
            eventually(lambda: all(lease._core.expires > expires for lease in leases))
        finally:
            renewed = True
        assert len(set(proxy.seen)) < 50
