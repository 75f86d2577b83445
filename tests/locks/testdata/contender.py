"""The Python contenders, with and without asyncio. They mirror lead and write in programs_test.go."""

import asyncio
import os
import signal
import socket
import sys
import time

import rollcall
import rollcall.aio

KIND, NAME, FENCE, LOCK = sys.argv[1:5]
TTL, WIND_DOWN, INTERVAL = map(float, sys.argv[5:])
EXIT_LOST = 76


def writes(lock):
    """Write until the turn is over, or for WIND_DOWN after a loss. The caller sleeps at each yield."""
    with socket.socket(socket.AF_UNIX) as fence, fence.makefile() as responses:
        fence.connect(FENCE)
        left = WIND_DOWN
        while left > 0:
            began, stopping = time.monotonic_ns(), not lock.held
            fence.sendall(f"{NAME} {os.getpid()} {lock.epoch} {began}\n".encode())
            if responses.readline() == "true\n":
                return
            yield
            if stopping:
                left -= (time.monotonic_ns() - began) / 1e9


def lead():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with rollcall.Client() as client:
        while True:
            with client.lock(LOCK, ttl=TTL) as lock:
                for _ in writes(lock):
                    time.sleep(INTERVAL)


async def lead_async():
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, asyncio.current_task().cancel)
    async with rollcall.aio.Client() as client:
        while True:
            async with client.lock(LOCK, ttl=TTL) as lock:
                for _ in writes(lock):
                    await asyncio.sleep(INTERVAL)


try:
    if KIND == "asyncio":
        asyncio.run(lead_async())
    else:
        lead()
except rollcall.LockLostError as error:
    print(error, file=sys.stderr)
    sys.exit(EXIT_LOST)
