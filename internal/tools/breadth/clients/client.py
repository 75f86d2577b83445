"""The Python client of the rows. go_client.go says what each call does."""

import sys
import time

import rollcall

HUGE_SERVICE = "checkout"
VIEW_CHANGES = 20

call, name = sys.argv[1:3]
n, renew_ms = map(int, sys.argv[3:5])
client = rollcall.Client()


def start():
    client.alive("tiny-0")


def lookup():
    client.alive(HUGE_SERVICE)


def watch():
    events = client.watch(HUGE_SERVICE)
    next(events)
    events.close()


def view():
    instances = client.view(HUGE_SERVICE)
    instances.wait(60)

    for i in range(min(n, VIEW_CHANGES)):
        address = f"10.3.0.1:{1024 + i}"
        client.register(service=HUGE_SERVICE, address=address)
        while address not in instances.addresses:
            time.sleep(0.002)

    instances.close()


def presence():
    client.online([f"Zoë-Ångström-山田-{i:06}@example.com" for i in range(n)])


def register(ttl=3600):
    for _ in range(n):
        client.register(service=name, address="10.3.0.1:80", ttl=ttl)


def renew():
    time.sleep(renew_ms / 1000)


def lock():
    for _ in range(n):
        with client.lock(name):
            pass


def send():
    for i in range(n):
        client.send(name, {"order": i, "note": "größer " * 50})


def read():
    messages = client.register(name).messages()
    for _ in range(n):
        next(messages).ack()


def ping():
    for i in range(n):
        client.ping(f"job-{i}")


PREPARATIONS = {"renew": lambda: register(ttl=6), "read": send}

start()
if call in PREPARATIONS:
    PREPARATIONS[call]()

print("prepared", flush=True)
sys.stdin.readline()
globals()[call]()

print("done", flush=True)
sys.stdin.read()
client.close()
