#!/bin/sh
# make bench-million: a million leases: memory, restart and mass expiry; ten minutes
# Prerequisites: build
#
# A million leases on three nodes on this machine: granted, kept in memory and on
# disk, listed, read again by a node that was killed; then a tenth as many beside
# them fall silent at once while others are renewed, RUNS (1) times. LEASES (1000000)
# and SILENT (a tenth) are how many, TTL (30s) is that of the silent. What it prints is
# in docs/internals/benchmarks.md.
set -eu

leases=${LEASES:-1000000}
silent=${SILENT:-$((leases / 10))}
ttl=${TTL:-30s}
runs=${RUNS:-1}
ports=179
. "${0%/*}/nodes.sh"

metric() { curl -s "http://127.0.0.1:179${1}0/metrics" | awk -v name="$2" '$1 == name { printf "%.0f", $2 }'; }
milliseconds() { date +%s%3N; }

cluster
for n in 0 1 2; do eval "before_$n=$(metric "$n" process_resident_memory_bytes)"; done
bench grant --leases "$leases" --workers 128 --ttl 1h --keep

echo
echo "memory and disk of a node, bytes a lease"
for n in 0 1 2; do
	before='' pid=''
	eval "before=\$before_$n pid=\$pid_$n"
	after=$(metric "$n" process_resident_memory_bytes)
	# Pages of the mapped files count as resident, but are the system's to take back.
	own=$(awk '/^RssAnon/ { print $2 * 1024 }' "/proc/$pid/status" 2>/dev/null || echo 0)
	echo "n$n: resident $(((after - before) / leases)), of that its own $((own / leases)), heap $(($(metric "$n" go_memstats_heap_inuse_bytes) / leases)), state.db $(($(stat -c %s "$root/n$n/state.db") / leases)), raft.db $(($(stat -c %s "$root/n$n/raft.db") / leases))"
done

bench list --leases 1000 --workers 32 --duration 5s

kill -9 "$pid_2"
wait "$pid_2" 2>/dev/null || true
began=$(milliseconds)
start 2
ready 2
echo
echo "n2 was killed with $leases leases and is ready $(($(milliseconds) - began)) ms after its start"

bench storm --leases $((silent + silent / 10)) --silent "$silent" --ttl "$ttl" --runs "$runs"
