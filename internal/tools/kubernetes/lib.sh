# shellcheck shell=bash disable=SC2034 # the other scripts use the variables
# What cluster.sh and its parts share.

controllers="cpu cpuacct cpuset memory devices freezer blkio pids"
control_plane=10.200.0.1 # the address of the API server and CoreDNS

address_of() { echo "10.200.0.$((10 + $1))"; } # of node N
pods_of() { echo "10.244.$1.0/24"; }           # the subnet of node N's pods

# die CODE WHAT exits for lack of something.
die() {
	echo "cluster.sh needs $2" >&2
	exit "$1"
}

# start NAME COMMAND... runs a program until the cluster is removed, with its output in logs/NAME.log.
start() { "${@:2}" >"$CLUSTER_DIR/logs/$1.log" 2>&1 </dev/null & }

# await NAME COMMAND... waits until the command succeeds, or else shows the log of NAME and exits.
await() {
	local deadline=$((SECONDS + 180))
	until "${@:2}" >/dev/null 2>&1; do
		if [ $SECONDS -ge $deadline ]; then
			tail -n 15 "$CLUSTER_DIR/logs/$1.log" >&2
			echo "cluster.sh: $1 did not start" >&2
			exit 1
		fi
		sleep 0.5
	done
}

# cgroup_of CONTROLLER prints the directory of this shell's cgroup.
cgroup_of() {
	local path
	path=$(awk -F: -v name="$1" '$2 ~ "(^|,)" name "(,|$)" { print $3 }' /proc/self/cgroup)
	echo "/sys/fs/cgroup/$1$path"
}

# enter_cgroup NAME moves this shell into a new cgroup below its own, whose limits therefore still hold.
enter_cgroup() {
	local name=$1 controller parent
	for controller in $controllers; do
		parent=$(cgroup_of "$controller")
		[ "${parent##*/}" != "$name" ] || continue # two controllers share a hierarchy

		mkdir -p "$parent/$name"
		if [ "$controller" = cpuset ]; then
			cat "$parent/cpuset.cpus" >"$parent/$name/cpuset.cpus"
			cat "$parent/cpuset.mems" >"$parent/$name/cpuset.mems"
		fi
		echo $BASHPID >"$parent/$name/cgroup.procs"
	done
}
