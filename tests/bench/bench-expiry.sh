#!/bin/sh
# make bench-expiry: a mass expiry, in turn with an older program; ten minutes
# Prerequisites: build
#
# The mass expiry of bench-million.sh, for two programs in turn: BASELINE, an older one, and ROLLCALL.
# The older one grants LEASES (1000000) once, and each of ROUNDS (5) starts both on copies of
# that data. SILENT (a tenth) more leases with a TTL (10s) then fall silent at once. A million
# leases need about 4 GB under TMPDIR.
set -eu

baseline=${BASELINE:?the path of an older rollcall}
leases=${LEASES:-1000000}
silent=${SILENT:-$((leases / 10))}
ports=${PORTS:-179}
. "${0%/*}/nodes.sh"
current=$rollcall

# nodes PROGRAM runs the cluster with that program. The current one drives the load.
nodes() {
	rollcall=$1
	cluster --log-level error
	rollcall=$current
}

end_nodes() {
	kill "${pid_0:?}" "${pid_1:?}" "${pid_2:?}"
	wait
}

# storm SIDE PROGRAM measures once, and adds the result to SIDE.json.
storm() {
	cp -R "$root"/filled/n? "$root"
	sync
	nodes "$2"
	echo "round $round: $2"
	"$current" bench storm --leases $((silent + silent / 10)) --silent "$silent" --ttl "${TTL:-10s}" \
		--endpoints "$endpoints" -o json >>"$root/$1.json"
	end_nodes
	(cd "$root" && rm -r n0 n1 n2)
}

nodes "$baseline"
bench grant --mode session --workers $((leases / 10000 + 28)) --pipeline 16 --leases "$leases" --ttl 24h --keep
end_nodes
mkdir "$root/filled"
mv "$root"/n? "$root/filled"
for round in $(seq "${ROUNDS:-5}"); do
	[ $((round % 2)) = 1 ] || storm new "$current"
	storm old "$baseline"
	[ $((round % 2)) = 0 ] || storm new "$current"
done
"$current" bench compare "$root/old.json" "$root/new.json" |
	grep -E '^(FIGURE|late_ms\.(p50|max)|live_storm_ms\.(p50|p99)|all_nodes\.cpu_us_per_request) '
