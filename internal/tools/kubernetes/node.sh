#!/usr/bin/env bash
# node.sh N runs node N of cluster.sh, in the namespaces that control-plane.sh has made for it.
set -euo pipefail
# shellcheck source=lib.sh
. "$(dirname "$0")/lib.sh"
n=$1
dir=$CLUSTER_DIR/node-$n
kubeconfig=$CLUSTER_DIR/system.kubeconfig

configure_network() {
	local other
	hostname "node-$n"
	ip link set lo up
	ip address add "$(address_of "$n")/24" dev eth0
	ip link set eth0 up
	ip route add default via $control_plane
	for other in $(seq "$NODES"); do
		[ "$other" = "$n" ] || ip route add "$(pods_of "$other")" via "$(address_of "$other")"
	done

	# Both settings belong to this network namespace alone.
	sysctl -q net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1
}

# The node sees its own cgroup as the root of each hierarchy.
mount_cgroups() {
	local hierarchy
	mount -t tmpfs tmpfs /sys/fs/cgroup
	while IFS=: read -r _ hierarchy _; do
		[[ -n $hierarchy && " $controllers " == *" ${hierarchy%%,*} "* ]] || continue
		mkdir "/sys/fs/cgroup/$hierarchy"
		mount -t cgroup -o "$hierarchy" cgroup "/sys/fs/cgroup/$hierarchy"
	done </proc/self/cgroup
}

# The kubelet would change these settings for the whole machine, so it gets copies.
hide_kernel_settings() {
	local setting
	for setting in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_maxkeys kernel/keys/root_maxbytes; do
		cat "/proc/sys/$setting" >"$dir/${setting##*/}"
		mount --bind "$dir/${setting##*/}" "/proc/sys/$setting"
	done
}

mount_directories() {
	mount --make-rprivate /
	mount -t tmpfs tmpfs /run
	mount --bind "$dir/lib" /var/lib
	mount --bind "$dir/log" /var/log
	mount_cgroups
	hide_kernel_settings
	mount --make-rshared /
}

start_containerd() {
	cat >"$dir/cni/10-pods.conflist" <<-END
		{"cniVersion": "1.0.0", "name": "pods", "plugins": [{
		  "type": "bridge", "bridge": "pods", "isDefaultGateway": true, "hairpinMode": true,
		  "ipam": {"type": "host-local", "subnet": "$(pods_of "$n")"}}]}
	END
	cat >"$dir/containerd.toml" <<-END
		version = 2
		root = "$dir/containerd"
		disabled_plugins = ["io.containerd.internal.v1.opt"]
		[grpc]
		address = "$dir/containerd.sock"
		[plugins."io.containerd.grpc.v1.cri"]
		sandbox_image = "docker.io/library/busybox:1"
		restrict_oom_score_adj = true # no pod is spared at the cost of the machine's other programs
		disable_apparmor = true
		[plugins."io.containerd.grpc.v1.cri".cni]
		bin_dir = "$CNI_DIR"
		conf_dir = "$dir/cni"
	END
	start "containerd-$n" containerd --config "$dir/containerd.toml"
}

# The kubelet evicts no pod and deletes no image, however full the machine is.
start_kubelet() {
	cat >"$dir/kubelet.yaml" <<-END
		apiVersion: kubelet.config.k8s.io/v1beta1
		kind: KubeletConfiguration
		containerRuntimeEndpoint: unix://$dir/containerd.sock
		authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
		authorization: {mode: AlwaysAllow}
		clusterDNS: [$control_plane]
		clusterDomain: $CLUSTER_DOMAIN
		resolvConf: ""
		cgroupDriver: cgroupfs
		failSwapOn: false
		oomScoreAdj: 0
		maxOpenFiles: $(ulimit -Hn)
		volumePluginDir: $dir/flex
		evictionHard: {memory.available: "0%", nodefs.available: "0%", nodefs.inodesFree: "0%", imagefs.available: "0%", imagefs.inodesFree: "0%"}
		imageGCHighThresholdPercent: 100
		localStorageCapacityIsolation: false
	END
	start "kubelet-$n" kubelet --config "$dir/kubelet.yaml" --kubeconfig "$kubeconfig" --node-ip "$(address_of "$n")"
}

# The zeros keep kube-proxy from changing settings of the machine.
start_proxy() {
	start "proxy-$n" kube-proxy --kubeconfig "$kubeconfig" --proxy-mode iptables --cluster-cidr 10.244.0.0/16 \
		--oom-score-adj 0 --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
}

mkdir -p "$dir/lib" "$dir/log" "$dir/cni"
configure_network
mount_directories
start_containerd

await "containerd-$n" ctr --address "$dir/containerd.sock" version
await apiserver kubectl get --raw /readyz
start_kubelet
start_proxy
wait
