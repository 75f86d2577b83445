"""Memory and CPU time of a process that holds leases with a TTL of 10 s, and the rates of bursts. Linux only.

Usage: bench.py [LEASES [SECONDS]]
       bench.py bursts [CASE...]
"""

import os
import sys
import tempfile
from subprocess import run

from harness import PACKAGE, command, run_cluster, run_node

HOLDER = """
import os, sys, time
def memory():
    return int(open("/proc/self/statm").read().split()[1]) * os.sysconf("SC_PAGESIZE") / 2**20
bare, name, count, seconds = memory(), sys.argv[1], int(sys.argv[2]), float(sys.argv[3])
import rollcall, threading
with rollcall.Client() as client:
    epochs = {lease: lease.epoch for lease in (client.register(ttl=10) for _ in range(count))}
    before = time.process_time()
    time.sleep(seconds)
    cpu = (time.process_time() - before) / seconds
    assert all(lease.held and lease.epoch == epoch for lease, epoch in epochs.items())
    print(f"{name}: {count} leases, {memory():.1f} MiB ({bare:.1f} before the import),",
          f"{cpu:.1%} of a core, {threading.active_count()} threads")
"""


def run_client(address, token, *args):
    source = os.getenv("PYTHONPATH") or str(PACKAGE / "src")
    env = os.environ | {"ROLLCALL_ADDR": address, "ROLLCALL_TOKEN": token, "PYTHONPATH": source}
    run([sys.executable, *args], env=env, check=True)


def measure(name, token, flags, leases="100", seconds="30"):
    with run_node(*flags) as address:
        run_client(address, token, "-c", HOLDER, name, leases, seconds)


def measure_bursts(name, token, flags, *cases):
    for size in (1, 3):
        with run_cluster(size, *flags) as addresses:
            run_client(addresses, token, PACKAGE / "tests/bench_burst.py", f"{name}, cluster of {size}", *cases)


if __name__ == "__main__":
    action, arguments = (measure_bursts, sys.argv[2:]) if sys.argv[1:2] == ["bursts"] else (measure, sys.argv[1:])
    action("plain", "", [], *arguments)
    with tempfile.NamedTemporaryFile("w") as secret:
        print(command("secret", "new"), file=secret, flush=True)
        flags = ["--secret-file", secret.name]
        action("TLS", command("secret", "show", "admin-token", *flags), flags, *arguments)
