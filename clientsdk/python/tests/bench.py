"""Memory and CPU time of a process that holds leases with a TTL of 10 s. Linux only.

Usage: bench.py [LEASES [SECONDS]]
"""

import os
import sys
import tempfile
from subprocess import run

from harness import PACKAGE, command, run_node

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


def measure(name, token, flags, leases="100", seconds="30"):
    with run_node(*flags) as address:
        env = os.environ | {"ROLLCALL_ADDR": address, "ROLLCALL_TOKEN": token, "PYTHONPATH": str(PACKAGE / "src")}
        run([sys.executable, "-c", HOLDER, name, leases, seconds], env=env, check=True)


if __name__ == "__main__":
    measure("plain", "", [], *sys.argv[1:])
    with tempfile.NamedTemporaryFile("w") as secret:
        print(command("secret", "new"), file=secret, flush=True)
        flags = ["--secret-file", secret.name]
        measure("TLS", command("secret", "show", "admin-token", *flags), flags, *sys.argv[1:])
