# shellcheck shell=sh
# Three nodes as processes on this machine, for the scripts beside this one, which read
# it in after they have set ports, the first three digits of all ports. ROLLCALL
# (bin/rollcall) is the program. Data lies in $root; stop ends the nodes and removes it.
rollcall=${ROLLCALL:-bin/rollcall}
root=$(mktemp -d)
endpoints=http://127.0.0.1:${ports:?}00,http://127.0.0.1:${ports}10,http://127.0.0.1:${ports}20

# start N runs node N, with further arguments, and leaves its process id in pid_N.
start() {
	n=$1
	shift
	"$rollcall" server --node-id "n$n" --data-dir "$root/n$n" --bootstrap-expect 3 --log-level warn \
		--http-addr "127.0.0.1:${ports}${n}0" --raft-addr "127.0.0.1:${ports}${n}1" --gossip-addr "127.0.0.1:${ports}${n}2" \
		--join "127.0.0.1:${ports}02,127.0.0.1:${ports}12,127.0.0.1:${ports}22" "$@" &
	eval "pid_$n=$!"
}

# ready N waits until node N is.
ready() {
	tries=0
	until "$rollcall" healthcheck --addr "${scheme:-http}://127.0.0.1:${ports}${1}0" >/dev/null 2>&1; do
		tries=$((tries + 1))
		test "$tries" -lt 1200 || { echo "n$1 is not ready within 60 s" >&2; exit 1; }
		sleep 0.05
	done
}

# cluster runs all three, with further arguments, and waits until they are ready.
cluster() {
	start 0 "$@"
	start 1 "$@"
	start 2 "$@"
	for n in 0 1 2; do ready "$n"; done
}

# bench prints a command of rollcall bench and runs it against the nodes.
bench() {
	echo
	echo "rollcall bench $*"
	"$rollcall" bench "$@" --endpoints "$endpoints"
}

# stop ends the nodes and removes their data.
stop() {
	kill "${pid_0:-}" "${pid_1:-}" "${pid_2:-}" 2>/dev/null || true
	wait || true
	rm -rf "$root"
}
trap stop EXIT
trap 'exit 130' INT TERM
