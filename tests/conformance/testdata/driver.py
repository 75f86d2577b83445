"""The driver of the Python client. main_test.go describes its input and output."""

import os
import signal
import sys
import threading
import time

import rollcall

FAILURES = {"flaky": 1, "open": 6}  # by the body of a message


def say(event, value="", at=None):
    os.write(1, f"{at or time.monotonic_ns()} {event} {value}\n".encode())


def work(holder):
    for line in sys.stdin:
        if line == "pause\n":
            os.kill(os.getpid(), signal.SIGSTOP)
        at = time.monotonic_ns()
        say("held" if holder.held else "unheld", holder.epoch, at)


def await_loss(lock):
    lock.sleep(3600)
    say("told")


def command(client, name):
    client.send(name, "first")
    say("ready")
    while input() != "continue":
        pass

    say("sending")
    try:
        client.send(name, "unlock", ttl=int(os.environ["DRIVER_TTL_MS"]) / 1000)
    except rollcall.UnavailableError as error:
        say("expired", error)
    client.send(name, "next")


def listen(messages):
    for message in messages:
        say(f"got-{message.body}")
        while message.body == "slow" and input() != "continue":
            pass
        if message.attempts < FAILURES.get(message.body, 0):
            message.nack("jammed")
        elif message.body == "nonsense":
            message.give_up("no such command")
        else:
            message.ack()


def try_lock(client, name):
    for _ in sys.stdin:
        try:
            with client.lock(name, wait=0):
                say("acquired")
                return
        except rollcall.LockedError:
            say("locked")


def hold_until_lost(client, name):
    with client.lock(name) as lock:
        await_loss(lock)


def hold_fleet(prefix):
    clients, leases, locks = map(int, os.environ["DRIVER_FLEET"].split())
    for c in range(clients):
        client = rollcall.Client()
        for i in range(leases):
            client.start(f"{prefix}{c}-lease{i}")
        for i in range(locks):
            threading.Thread(target=hold_until_lost, args=[client, f"{prefix}{c}-lock{i}"], daemon=True).start()
        time.sleep(10 / 3 / clients)
    sys.stdin.read()


def drive(client, role, name):
    if role == "lock":
        with client.lock(name) as lock:
            threading.Thread(target=await_loss, args=[lock], daemon=True).start()
            work(lock)
    elif role == "lease":
        with client.register(name) as lease:
            work(lease)
    elif role == "send":
        client.send(name, {"a": 1}, strict=True)
    elif role == "listen":
        listen(client.register(name).messages())
    elif role == "device":
        options = {"ttl": int(ms) / 1000} if (ms := os.getenv("DRIVER_TTL_MS")) else {}
        listen(client.start(name, owner=name, **options).messages())
    elif role == "port":
        client.register(name, address=":8081").update(meta={"zone": "a"})
    elif role == "command":
        command(client, name)
    elif role == "fleet":
        hold_fleet(name)
    elif role == "try":
        try_lock(client, name)
    elif role == "cron":
        client.lock(name, wait=0, min_hold=4).release()
    elif role == "serve":
        client.register(name, service=name, ttl=60)
        client.lock(name, ttl=60).release()
    elif role == "request":
        client.request("GET", "/v1/alive")
    elif role == "watch":
        for event in client.watch(name):
            say(event.type, event.id)


say("started")
options = {"timeout": int(ms) / 1000} if (ms := os.getenv("DRIVER_TIMEOUT_MS")) else {}
try:
    with rollcall.Client(**options) as client:
        try:
            drive(client, *sys.argv[1:])
        finally:
            if os.getenv("DRIVER_LINGER"):
                time.sleep(3600)
    say("done")
except rollcall.LockLostError as error:
    say("lost", error)
except rollcall.RollcallError as error:
    say("failed", error)
