"""The rate of requests that come at once, against the same requests in turn. bench.py runs this for each cluster."""

import asyncio
import sys
import time
import uuid
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import rollcall

THREADS = 300

# Each makes the call with this number in a run with this name.
Call = Callable[[Any, str, int], Any]
CASES: dict[str, tuple[int, Call]] = {
    "one lock": (300, lambda client, run, n: client.lock(run, wait=5)),
    "locks": (1000, lambda client, run, n: client.lock(f"{run}-{n}", wait=5, per_request=True)),
    "sends": (1000, lambda client, run, n: client.send(f"{run}-{n}", n)),
    "registrations": (1000, lambda client, run, n: client.register(f"{run}-{n}")),
}


def with_threads(call: Call, count: int, at_once: bool) -> tuple[int, float]:
    """Return the number of served calls, and the time that all took."""

    def serve(n: int) -> bool:
        try:
            if isinstance(result := call(client, run, n), rollcall.Lock):
                result.release()
        except rollcall.RollcallError:
            return False
        return True

    with rollcall.Client() as client, ThreadPoolExecutor(THREADS) as pool:
        run, began = uuid.uuid4().hex, time.monotonic()
        return sum((pool.map if at_once else map)(serve, range(count))), time.monotonic() - began


def with_asyncio(call: Call, count: int, at_once: bool) -> tuple[int, float]:
    async def serve(work: Awaitable[object]) -> bool:
        try:
            if isinstance(result := await work, rollcall.aio.Lock):
                await result.release()
        except rollcall.RollcallError:
            return False
        return True

    async def main() -> tuple[int, float]:
        async with rollcall.aio.Client() as client:
            run, began = uuid.uuid4().hex, time.monotonic()
            calls = (serve(call(client, run, n)) for n in range(count))
            served = await asyncio.gather(*calls) if at_once else [await each for each in calls]
            return sum(served), time.monotonic() - began

    return asyncio.run(main())


def main(cluster: str, *names: str) -> None:
    with rollcall.Client() as client:
        client.register(wait=60)  # waits for a leader

    for name in names or CASES:
        count, call = CASES[name]
        for interface, measure in ("asyncio", with_asyncio), ("threads", with_threads):
            (in_turn, turn_time), (served, time_taken) = measure(call, count, False), measure(call, count, True)
            base, rate = in_turn / turn_time, served / time_taken
            print(
                f"{cluster}, {name}, {interface}: {base:.0f}/s in turn, {rate:.0f}/s at once ({rate / base:.0%}),",
                f"{served} of {count} served",
                flush=True,
            )


if __name__ == "__main__":
    main(*sys.argv[1:])
