#!/usr/bin/env bash
# Starts a real Kubernetes on this machine, runs COMMAND (a shell by default) against it, and removes it.
#
# Usage: cluster.sh [COMMAND...]
#
# The cluster has etcd, the API server, the controllers, the scheduler and CoreDNS. Each node has a
# kubelet, kube-proxy, containerd, runc and the bridge plugin. Only storage is imitated: a volume is
# a directory that every node reaches, without a limit on its size. The cluster has its own network
# with no route out, its own mounts, process ids and cgroups, and one temporary directory.
#
# It needs root, cgroup v1, and the programs that .ci/run installs into the system and dist/tools/bin.
# The exit code is 69 without cgroup v1, and 77 without root or a program.
#
#   NODES            how many nodes run, named node-1 and so on (1). With 0, only the control plane
#                    runs, which needs no cgroups, and nodes may exist only in the API.
#   CLUSTER_DOMAIN   the domain of the cluster's DNS (cluster.local)
#   CNI_DIR          the directory of the network plugins (/usr/lib/cni)
#
# COMMAND can use:
#
#   kubectl, helm              which reach the cluster through KUBECONFIG
#   load-image FILE            gives every node the output of `docker save`. There is no registry,
#                              and the only image at the start is busybox:1.
#   ip link set node-2 down    cuts a node off
#   $CLUSTER_DIR/logs          the logs of the cluster's programs
#   $CLUSTER_DIR/enter CMD     runs CMD like COMMAND, from another terminal
set -euo pipefail
here=$(dirname "$(realpath "$0")")
# shellcheck source=lib.sh
. "$here/lib.sh"
export NODES=${NODES:-1}
export CLUSTER_DOMAIN=${CLUSTER_DOMAIN:-cluster.local}
export CNI_DIR=${CNI_DIR:-/usr/lib/cni}

check_machine() {
	local programs=(etcd kube-apiserver kube-controller-manager kube-scheduler kubectl ip openssl unshare nsenter)
	local program
	if [ "$NODES" -gt 0 ]; then
		[ -d /sys/fs/cgroup/memory ] || die 69 "cgroup v1"
		programs+=(kubelet kube-proxy coredns containerd ctr runc busybox iptables "$CNI_DIR/bridge")
	fi

	[ "$(id -u)" = 0 ] || die 77 "root"
	for program in "${programs[@]}"; do
		command -v "$program" >/dev/null || die 77 "$program, which .ci/run installs"
	done
	if [ "$NODES" -gt 0 ] && ldd "$(command -v busybox)" >/dev/null 2>&1; then
		die 77 "a static busybox, as in Debian's busybox-static"
	fi
}

# write_enter writes the script that runs a command in the namespaces of the process PID.
write_enter() {
	local pid=$1
	cat >"$CLUSTER_DIR/enter" <<-END
		#!/usr/bin/env bash
		. "$CLUSTER_DIR/env"
		exec nsenter --target $pid --net --mount --pid=/proc/$pid/ns/pid_for_children --wd="\$PWD" "\$@"
	END
	chmod +x "$CLUSTER_DIR/enter"
}

# write_env writes the environment of the cluster's programs and its users.
write_env() {
	cat >"$CLUSTER_DIR/env" <<-END
		export CLUSTER_DIR="$CLUSTER_DIR" NODES=$NODES PATH="$here:\$PATH"
		export KUBECONFIG="$CLUSTER_DIR/kubeconfig" KUBECACHEDIR="$CLUSTER_DIR/cache"
		export HELM_CACHE_HOME="$CLUSTER_DIR/cache" HELM_CONFIG_HOME="$CLUSTER_DIR/cache"
		unset HTTP_PROXY HTTPS_PROXY ALL_PROXY http_proxy https_proxy all_proxy
	END
}

remove_cgroups() {
	local controller group
	for controller in $controllers; do
		group=$(cgroup_of "$controller")/${CLUSTER_DIR##*/}
		for _ in $(seq 100); do # a group is busy until its last process has gone
			[ -d "$group" ] || break
			find "$group" -depth -type d -exec rmdir {} + 2>/dev/null || sleep 0.2
		done
	done
}

# The end of the first process in the namespaces ends all others, and their mounts and networks.
remove_cluster() {
	if [ -n "${namespaces:-}" ]; then
		kill -KILL "$namespaces" 2>/dev/null || true
		wait "$namespaces" 2>/dev/null || true
	fi
	[ "$NODES" = 0 ] || remove_cgroups
	rm -rf --one-file-system "${CLUSTER_DIR:?}"
}

check_machine
[ $# -gt 0 ] || set -- bash

CLUSTER_DIR=$(mktemp -d -t kube-XXXXXX)
export CLUSTER_DIR
trap remove_cluster EXIT
trap 'exit 130' INT TERM HUP
write_env

(
	write_enter $BASHPID
	[ "$NODES" = 0 ] || enter_cgroup "${CLUSTER_DIR##*/}"
	exec unshare --net --mount --uts --ipc --pid --fork --kill-child --mount-proc "$here/control-plane.sh" "$@"
) <&0 &
namespaces=$!

status=0
wait $namespaces || status=$?
namespaces=
exit $status
