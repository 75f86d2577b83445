"""More calls than a process can serve."""

import asyncio
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from types import ModuleType

import pytest
from harness import TIMEOUT, Proxy, eventually, python

import rollcall
from rollcall import _cluster, _contender, _intake, _keeper, _lanes, aio
from rollcall._engine import Submission, engine

TTL = 30_000
Skip = Callable[[float], None]


def methods(proxy: Proxy) -> list[str]:
    return [line.split()[0] for line, _ in proxy.requests]


def stall_engine() -> threading.Event:
    """Keep the engine busy until the event is set. Its queues start empty, whatever an earlier test has left."""
    eventually(lambda: not engine()._starts and not engine()._urgent_starts)

    stalled, resume = threading.Event(), threading.Event()
    engine().call_soon(lambda: (stalled.set(), resume.wait(TIMEOUT)))
    assert stalled.wait(TIMEOUT)
    return resume


def test_lock_call_looks_at_no_other_lock(client: rollcall.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    class Untouchable:
        worker = property(lambda _: pytest.fail("the call has looked at another lock"))

    with client.lock("other", ttl=TTL) as other:
        monkeypatch.setattr(other._core, "caller", Untouchable())
        client.lock("a").release()
    eventually(lambda: not {"a", "other"} & set(_contender._holders))


def test_queued_locks_cost_nothing_and_sent_ones_are_served(
    proxy: Proxy, skip_time: Skip, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_lanes, "MAX_ACTIVE", 1)
    monkeypatch.setattr(_intake, "MAX_QUEUED", 1)
    monkeypatch.setattr(_cluster, "TRY_TIMEOUT", TTL)
    monkeypatch.setattr(_keeper, "LAST_RESPONSE_WAIT", 500)
    monkeypatch.setattr(_lanes.Slot, "awaits_client", lambda _: True)  # no hedges
    responses = threading.Semaphore(0)
    proxy.faults["PUT"] = lambda exchange: (responses.acquire(timeout=TIMEOUT), exchange.relay())

    with ThreadPoolExecutor(20) as pool, rollcall.Client(proxy.address, timeout=TTL) as client:
        calls = [pool.submit(client.lock, f"order/{n}", ttl=TTL, wait=1000) for n in range(20)]
        eventually(lambda: methods(proxy) == ["PUT"] and len(_intake.intake_of(client._core)._waiting) == 18)
        assert len(client._core.endpoints[0].lanes.lanes[_lanes.Kind.CALL].queue) == 1

        skip_time(900)
        responses.release(2)
        eventually(lambda: methods(proxy) == ["PUT"] * 3 and len(_intake.intake_of(client._core)._waiting) == 16)
        skip_time(200)
        eventually(lambda: sum(call.done() for call in calls) == 18)
        responses.release(2)

        errors = [error for call in calls if (error := call.exception(TIMEOUT))]
        assert len(errors) == 16 and methods(proxy) == ["PUT"] * 4
        for error in errors:
            assert isinstance(error, rollcall.UnavailableError) and error.code == "unreachable"
            assert all(part in str(error) for part in ("lock order/", "1000 s", "the client's other requests"))
        for call in calls:
            if not call.exception():
                call.result().release()


def test_time_before_the_engine_starts_a_call_counts(proxy: Proxy, skip_time: Skip) -> None:
    with ThreadPoolExecutor() as pool, rollcall.Client(proxy.address, timeout=1000) as client:
        resume = stall_engine()
        calls = [pool.submit(client.lock, "a", wait=1000), pool.submit(client.send, "a", 1)]
        eventually(lambda: len(engine()._starts) == 2)
        skip_time(1001)
        resume.set()

        assert all("other requests" in str(call.exception(TIMEOUT)) for call in calls)
    assert not proxy.requests


def test_time_before_the_engine_starts_a_send_counts_towards_its_ttl(proxy: Proxy, skip_time: Skip) -> None:
    with ThreadPoolExecutor() as pool, rollcall.Client(proxy.address, timeout=TTL) as client:
        resume = stall_engine()
        call = pool.submit(client.send, "a", 1, ttl=1000)
        eventually(lambda: engine()._starts)
        position = client._core._position
        skip_time(1001)
        resume.set()

        assert "the ttl of the message ran out" in str(call.exception(TIMEOUT))
        assert client._core._position == position, "the client has blamed the node"
    assert not proxy.requests


@pytest.mark.parametrize("ending", ["release", "leave", "drain", "exit"])
def test_releases_pass_the_calls_that_wait_for_the_engine(client: rollcall.Client, ending: str) -> None:
    async def note() -> None:
        if ending == "exit":  # it starts a task for each lease, which takes one more turn
            await asyncio.sleep(0)
        seen.append(holder.held and not holder._core._draining)

    seen, holder = [], (client.lock if ending == "release" else client.register)("a", ttl=TTL)
    end = getattr(holder, ending, lambda: _keeper._close_before_exit([holder._core], None))
    with ThreadPoolExecutor() as pool:
        resume = stall_engine()
        for _ in range(50):
            Submission(note()).start()
        pool.submit(end)
        eventually(lambda: len(engine()._starts) + len(engine()._urgent_starts) == 51)
        resume.set()
    eventually(lambda: len(seen) == 50)
    assert not any(seen)


@pytest.mark.parametrize("kind", ["lock", "register"])
def test_call_that_is_cancelled_while_it_waits_for_the_engine_takes_nothing(proxy: Proxy, kind: str) -> None:
    stalled, resume = threading.Event(), threading.Event()

    def stall() -> None:
        stalled.set()
        resume.wait(TIMEOUT)

    async def cancel_in_a_backlog() -> None:
        async with aio.Client(proxy.address) as client:
            # The engine stalls between two turns of a backlog.
            begin = stall_engine()
            engine().start_in_turn(lambda: engine().loop.call_soon(engine().loop.call_soon, stall), False)
            for _ in range(50):
                engine().start_in_turn(lambda: None, False)
            begin.set()
            assert stalled.wait(TIMEOUT)

            starting = getattr(client, kind)("a", ttl=TTL)
            call = asyncio.ensure_future(starting._start())
            await asyncio.sleep(0)
            call.cancel()
            await asyncio.sleep(0)
            assert engine()._urgent_starts
            resume.set()

            await asyncio.wait([call])
            await client.alive()
            assert call.cancelled() and starting._holder._core not in _keeper.keepers

    asyncio.run(cancel_in_a_backlog())
    assert "PUT" not in methods(proxy)


def test_close_follows_earlier_calls_without_waiting_for_their_turns(client: rollcall.Client) -> None:
    async def note() -> None:
        at_start.append(client._core.closed)
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        soon_after.append(client._core.closed)

    at_start, soon_after = [], []
    with ThreadPoolExecutor() as pool:
        resume = stall_engine()
        for _ in range(100):
            Submission(note()).start(owners=(client._core,))
        pool.submit(client.close)
        eventually(lambda: len(engine()._starts) + len(engine()._urgent_starts) == 101)
        resume.set()
    eventually(lambda: len(soon_after) == 100)
    assert not any(at_start) and all(soon_after)


def test_close_leaves_the_backlog_of_another_client_in_its_order(client: rollcall.Client) -> None:
    async def note(n: int) -> None:
        started.append((n, client._core.closed))

    started, other = [], rollcall.Client()._core
    with ThreadPoolExecutor() as pool:
        resume = stall_engine()
        for n in range(100):
            Submission(note(n)).start(owners=(other,))
        pool.submit(client.close)
        eventually(lambda: engine()._urgent_starts)
        resume.set()

    eventually(lambda: len(started) == 100)
    assert [n for n, _ in started] == list(range(100))
    assert all(closed for _, closed in started[50:])


def report_job(client: rollcall.Client) -> None:
    with client.job("nightly", ttl=TTL):
        pass


async def report_job_async(client: aio.Client) -> None:
    async with client.job("nightly", ttl=TTL):
        pass


async def start_async(client: aio.Client) -> None:
    await client.start("a", ttl=TTL)


@pytest.mark.parametrize(
    ("kind", "call"),
    [
        (rollcall.Client, rollcall.Client.alive),
        (rollcall.Client, lambda client: client.start("a", ttl=TTL)),
        (rollcall.Client, report_job),
        (aio.Client, lambda client: asyncio.run(client.alive())),
        (aio.Client, lambda client: asyncio.run(start_async(client))),
        (aio.Client, lambda client: asyncio.run(report_job_async(client))),
    ],
)
def test_call_in_a_backlog_does_not_find_the_client_closed(kind: type, call: Callable[[object], object]) -> None:
    client = kind(timeout=TIMEOUT)
    with ThreadPoolExecutor() as pool:
        resume = stall_engine()
        for _ in range(100):
            engine().start_in_turn(lambda: None, False)
        earlier = pool.submit(call, client)
        eventually(lambda: len(engine()._starts) == 101)
        closing = pool.submit(lambda: asyncio.run(client.close()) if kind is aio.Client else client.close())
        eventually(lambda: engine()._urgent_starts)
        resume.set()

        assert (earlier.exception(TIMEOUT), closing.exception(TIMEOUT)) == (None, None)


def test_cancelled_close_still_leaves_after_earlier_calls(client: rollcall.Client) -> None:
    async def cancel_close() -> None:
        other = aio.Client()
        await other.register("a", ttl=TTL)
        assert await other.alive()

        resume = stall_engine()
        sends = [asyncio.ensure_future(other.send("b", n)) for n in range(40)]
        closing = asyncio.ensure_future(other.close())
        await asyncio.sleep(0)
        closing.cancel()
        await asyncio.wait([closing])
        resume.set()
        await asyncio.gather(*sends)

    asyncio.run(cancel_close())
    eventually(lambda: not client.alive())


@pytest.mark.parametrize("interface", [rollcall, aio])
@pytest.mark.parametrize("earlier", ["update", "ack", "nack"])
@pytest.mark.parametrize("ending", ["leave", "block"])
def test_leave_follows_the_calls_of_its_lease_and_passes_those_of_others(
    client: rollcall.Client, monkeypatch: pytest.MonkeyPatch, interface: ModuleType, earlier: str, ending: str
) -> None:
    def call_of(core: _keeper.Keeper) -> Callable[[], object]:
        async def note(*_: object) -> None:
            seen.append((core.id, leaving.held))

        monkeypatch.setattr(core, "_send_meta", note)
        monkeypatch.setattr(core.settler, "settle", note)
        lease = interface.Lease(core)
        inbox = lease.messages(background_acks=False)._core
        message = interface.Message(inbox, {"id": "m", "offset": 1, "from": "b", "attempts": 0})
        return (lambda: lease.update(meta={})) if earlier == "update" else getattr(message, earlier)

    def end_block() -> None:
        with leaving:
            pass

    async def end_async_block() -> None:
        async with leaving:
            pass

    def finish(call: Callable[[], object]) -> object:
        return asyncio.run(call()) if interface is aio else call()

    seen, leaving = [], interface.Lease(client.register("leaving", ttl=TTL)._core)
    end = leaving.leave if ending == "leave" else end_async_block if interface is aio else end_block
    steps = [call_of(client.register("other", ttl=TTL)._core), call_of(leaving._core), end]
    with ThreadPoolExecutor() as pool:
        resume, calls = stall_engine(), []
        for step in steps:
            calls.append(pool.submit(finish, step))
            eventually(lambda: len(engine()._starts) + len(engine()._urgent_starts) == len(calls))
        resume.set()

    assert [call.exception() for call in calls] == [None] * 3
    assert seen == [("leaving", True), ("other", False)]
    assert not any(engine().queued.values())


def test_send_that_left_late_still_moves_on_from_a_silent_node(proxy: Proxy, skip_time: Skip) -> None:
    thawed = threading.Event()
    proxy.faults["POST"] = lambda _: thawed.wait(TIMEOUT)

    with ThreadPoolExecutor() as pool, rollcall.Client(proxy.address, timeout=TTL) as client:
        resume = stall_engine()
        call = pool.submit(client.send, "a", 1, ttl=1000)
        eventually(lambda: engine()._starts)
        position = client._core._position
        skip_time(900)
        resume.set()

        eventually(lambda: proxy.requests and engine().selector.idle)
        skip_time(TTL)
        assert "other requests" not in str(call.exception(TIMEOUT))
        assert client._core._position > position
        thawed.set()


@pytest.mark.parametrize("kind", ["register", "lock"])
def test_leave_follows_the_calls_of_its_children(
    client: rollcall.Client, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    parent = getattr(client, kind)("parent", ttl=TTL)
    child = client.register("child", parent=parent)
    monkeypatch.setattr(child._core, "_send_meta", lambda _: asyncio.sleep(0))

    with ThreadPoolExecutor() as pool:
        resume = stall_engine()
        update = pool.submit(child.update, meta={})
        eventually(lambda: engine()._starts)
        pool.submit(parent.leave if kind == "register" else parent.release)
        eventually(lambda: engine()._urgent_starts)
        resume.set()

    assert update.exception() is None


def test_exit_says_how_many_leases_remain() -> None:
    program = """
        import logging, time
        logging.basicConfig(stream=sys.stdout, format="%(message)s")
        kept = [client.register("a"), client.register("b"), client.lock("lock-{stalls}")]
        rollcall._keeper.LEAVE_WAIT = 1000
        client.register("left").leave()
        if {stalls}:
            rollcall._keeper.LEAVE_WAIT = 0.01
            rollcall._engine.engine().call_soon(lambda: time.sleep(1000))
    """
    (warning,) = python(program.format(stalls=False))
    assert warning.startswith("lock lock-False was never released")
    assert python(program.format(stalls=True)) == ["leases that were not released before the exit, and may expire: 2"]
