"""mypy checks this file, and fails if one of the ignored mistakes is no longer an error."""

from typing_extensions import assert_type

import rollcall


def blocking(client: rollcall.Client) -> None:
    with client.lock("a", ttl=1) as lock, client.register("b") as lease, client.job("c"):
        assert_type(lock, rollcall.Lock)
        assert_type(lock.sleep(1), bool)
        assert_type(next(lease.messages(background_acks=False, ordered=False)), rollcall.Message)
        next(lease.messages()).give_up(ValueError())
    client.start(service="web").update(meta={"lock": lock.name})
    assert_type(client.alive("web"), list[rollcall.Instance])
    client.job("c", tags=["night"], heartbeat=True, await_retry=True, once=True, retry_failed=True)
    client.job("c", heartbeat=10)  # type: ignore[arg-type]
    client.lock("a", ttl="1s")  # type: ignore[arg-type]


async def awaiting(client: rollcall.aio.Client) -> None:
    async with client.lock("a") as lock:
        assert_type(lock, rollcall.aio.Lock)
    assert_type(await client.register("b"), rollcall.aio.Lease)
    assert_type(await client.start("b"), rollcall.aio.Lease)
    assert_type(await anext(client.watch()), rollcall.Event)
    client.ping("c")  # type: ignore[unused-coroutine]
