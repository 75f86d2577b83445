import asyncio
import threading

import pytest
from harness import TIMEOUT, eventually

from rollcall import LockLostError, aio
from rollcall._keeper import keepers


def run(test, *addresses):
    async def main():
        async with aio.Client(*addresses) as client:
            await test(client)

    asyncio.run(main())


def test_lease_watch_mail_and_job():
    async def test(client):
        loops = []

        async def health():
            loops.append(asyncio.get_running_loop())

        events = client.watch("web")
        await anext(events)
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(anext(events), 0.01)
        async with client.job("j"), client.register("a", service="web", health=health) as lease:
            assert (await anext(events)).id == "a" and loops[0] is asyncio.get_running_loop()
            await client.send("a", 1)
            async for message in lease.messages():
                await message.ack()
                await lease.leave()

    run(test)


def test_waiting_tasks_need_no_threads_and_leave_when_cancelled(api):
    async def test(client):
        async with client.lock("a"):
            with pytest.raises(RuntimeError, match="itself"):
                await client.lock("a", wait=5)
            threads = threading.active_count()
            tasks = [asyncio.ensure_future(client.lock("a")) for _ in range(100)]
            while api("locks/a")["waiting"] < 100:
                await asyncio.sleep(0.01)
            assert threading.active_count() <= threads
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
            eventually(lambda: api("locks/a")["waiting"] == 0)
        eventually(lambda: all(keeper.cluster is not client._core for keeper in keepers.copy()))

    run(test)


def test_cancellation_releases_a_grant_whose_response_is_missing(proxy, api):
    async def test(client):
        proxy.once("PUT", lambda exchange: (exchange.forward(), exchange.hang()))
        task = asyncio.ensure_future(client.lock("a", ttl=100))
        await asyncio.sleep(0)
        eventually(lambda: api("locks/a")["holders"])
        task.cancel()
        await asyncio.wait([task])
        eventually(lambda: not api("locks/a")["holders"])

    run(test, proxy.address)


def test_run_stops_the_work_before_the_release(skip_time):
    async def test(client):
        holders = []

        async def work():
            try:
                skip_time(20)
                await asyncio.Future()
            finally:
                holders.extend(await client.holders("a"))

        with pytest.raises(LockLostError, match="max_hold"):
            async with client.lock("a", ttl=100, max_hold=20) as lock:
                assert await lock.run(asyncio.sleep(0, 7)) == 7
                await lock.run(work())
        assert holders

    run(test)


def test_cancelled_run_waits_for_its_thread():
    async def test(client):
        started, resume = threading.Event(), threading.Event()

        async def lead():
            async with client.lock("a") as lock:
                assert await lock.run(lambda: 7) == 7
                with pytest.raises(TypeError):
                    await lock.run(lead)
                await lock.run(lambda: started.set() or resume.wait(TIMEOUT))

        task = asyncio.create_task(lead())
        await asyncio.to_thread(started.wait, TIMEOUT)
        for _ in range(5):
            task.cancel()
            assert await client.holders("a") and not task.done()
        resume.set()
        await asyncio.wait([task])
        assert task.cancelled()

    run(test)


def test_misuse_is_reported():
    async def test(client):
        with pytest.warns(RuntimeWarning, match="never awaited"):
            client.lock("a")
        with pytest.warns(RuntimeWarning, match="reports nothing"):
            client.job("j")
        with pytest.raises(TypeError, match="generator"):
            client.job("j")(lambda: (yield))
        with pytest.raises(TypeError, match="await"):
            bool(starting := client.lock("a"))
        async with starting as lock:
            with pytest.raises(RuntimeError, match="itself"):
                await lock.run(client.lock("a", wait=5))

    run(test)


def test_either_client_decorates_either_function(client, api):
    @client.job("a", ttl=60)
    async def test(awaiting):
        awaiting.job("b", ttl=60)(lambda: 1 / 0)()

    with pytest.raises(ZeroDivisionError):
        run(test)
    assert api("jobs/a")["state"] == api("jobs/b")["state"] == "failed"
