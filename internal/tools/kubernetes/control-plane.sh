#!/usr/bin/env bash
# The first process in the namespaces of cluster.sh. It starts the control plane and the nodes, and
# then runs its arguments as a command.
set -euo pipefail
here=$(dirname "$0")
# shellcheck source=lib.sh
. "$here/lib.sh"
# shellcheck source=/dev/null
. "$CLUSTER_DIR/env"
dir=$CLUSTER_DIR

# Real clusters commonly let clients cache the address of a pod for this many seconds.
dns_ttl=30

create_network() {
	ip link set lo up
	ip link add lan type bridge
	ip address add $control_plane/24 dev lan
	ip link set lan up
}

# One key signs everything. The cluster's programs get a copy of the kubeconfig, because users change theirs.
create_credentials() {
	local token
	token=$(openssl rand -hex 16)
	echo "$token,admin,admin,system:masters" >"$dir/tokens"
	openssl req -x509 -newkey rsa:2048 -nodes -days 7 -subj /CN=kubernetes \
		-addext "subjectAltName=IP:$control_plane,IP:10.96.0.1,DNS:kubernetes.default.svc" \
		-keyout "$dir/key.pem" -out "$dir/cert.pem" 2>/dev/null

	cat >"$KUBECONFIG" <<-END
		apiVersion: v1
		kind: Config
		current-context: here
		contexts: [{name: here, context: {cluster: here, user: admin}}]
		clusters: [{name: here, cluster: {server: "https://$control_plane:6443", certificate-authority: "$dir/cert.pem"}}]
		users: [{name: admin, user: {token: "$token"}}]
	END
	chmod 600 "$KUBECONFIG"
	cp "$KUBECONFIG" "$dir/system.kubeconfig"
}

start_api_server() {
	local clients=http://127.0.0.1:2379 peers=http://127.0.0.1:2380
	start etcd etcd --data-dir "$dir/etcd" --unsafe-no-fsync \
		--listen-client-urls $clients --advertise-client-urls $clients \
		--listen-peer-urls $peers --initial-advertise-peer-urls $peers --initial-cluster default=$peers

	local options=()
	[ "$NODES" -gt 0 ] || options=(--disable-admission-plugins TaintNodesByCondition) # no kubelet lifts that taint
	start apiserver kube-apiserver "${options[@]}" --etcd-servers $clients \
		--bind-address $control_plane --advertise-address $control_plane --service-cluster-ip-range 10.96.0.0/16 \
		--tls-cert-file "$dir/cert.pem" --tls-private-key-file "$dir/key.pem" \
		--token-auth-file "$dir/tokens" --authorization-mode RBAC \
		--service-account-issuer https://kubernetes.default.svc \
		--service-account-key-file "$dir/cert.pem" --service-account-signing-key-file "$dir/key.pem" \
		--kubelet-preferred-address-types InternalIP
}

start_controllers() {
	local common=(--kubeconfig "$dir/system.kubeconfig" --leader-elect=false --secure-port 0)
	local enabled='*'
	[ "$NODES" -gt 0 ] || enabled='*,-node-lifecycle-controller' # it takes a node without a kubelet for dead
	start controllers kube-controller-manager "${common[@]}" --controllers "$enabled" \
		--service-account-private-key-file "$dir/key.pem" --root-ca-file "$dir/cert.pem" \
		--flex-volume-plugin-dir "$dir/cache/flex"

	# The scheduler can miss the event that makes a pod schedulable. By default it tries again after 5 minutes.
	start scheduler kube-scheduler "${common[@]}" --pod-max-in-unschedulable-pods-duration 1s
}

start_dns() {
	cat >"$dir/Corefile" <<-END
		.:53 {
		  bind $control_plane
		  template ANY ANY {
		    rcode NXDOMAIN
		  }
		}
		$CLUSTER_DOMAIN:53 in-addr.arpa:53 {
		  bind $control_plane
		  errors
		  kubernetes $CLUSTER_DOMAIN in-addr.arpa {
		    kubeconfig $dir/system.kubeconfig
		    ttl $dns_ttl
		  }
		  cache $dns_ttl
		  loadbalance
		}
	END
	start coredns coredns -conf "$dir/Corefile"
}

# start_node N connects a network namespace to the bridge, and runs a node in it.
start_node() {
	local name=node-$1
	ip netns add "$name"
	ip link add "$name" master lan up type veth peer eth0 netns "$name"
	ip route add "$(pods_of "$1")" via "$(address_of "$1")"
	(
		enter_cgroup "$name"
		start "$name" ip netns exec "$name" unshare --cgroup --uts "$here/node.sh" "$1"
	)
}

# print_storage prints the default storage class, and its stock of volumes.
print_storage() {
	local n
	cat <<-END
		apiVersion: storage.k8s.io/v1
		kind: StorageClass
		metadata: {name: directories, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
		provisioner: kubernetes.io/no-provisioner
		volumeBindingMode: WaitForFirstConsumer
	END
	for n in $(seq 40); do
		mkdir -p "$dir/volumes/$n"
		mkdir -m 700 "$dir/volumes/$n/lost+found" # as on a new ext4 volume
		cat <<-END
			---
			apiVersion: v1
			kind: PersistentVolume
			metadata: {name: volume-$n}
			spec:
			  storageClassName: directories
			  capacity: {storage: 20Gi}
			  accessModes: [ReadWriteOnce]
			  local: {path: "$dir/volumes/$n"}
			  nodeAffinity:
			    required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}
		END
	done
}

# load_busybox gives the nodes the image busybox:1. Its default command waits, so it also serves as the pause image.
load_busybox() {
	local image=$dir/busybox applet digest
	mkdir -p "$image/tree/bin"
	mkdir -m 1777 "$image/tree/tmp"
	cp -L "$(command -v busybox)" "$image/tree/bin/busybox"
	for applet in $(busybox --list | grep -vx busybox); do ln -s busybox "$image/tree/bin/$applet"; done
	tar -C "$image/tree" -cf "$image/layer.tar" .
	digest=$(sha256sum <"$image/layer.tar" | cut -c -64)

	cat >"$image/config.json" <<-END
		{"os": "linux", "architecture": "$(dpkg --print-architecture)",
		 "config": {"Env": ["PATH=/bin"], "Cmd": ["sleep", "2147483647"]},
		 "rootfs": {"type": "layers", "diff_ids": ["sha256:$digest"]}}
	END
	echo '[{"Config": "config.json", "RepoTags": ["busybox:1"], "Layers": ["layer.tar"]}]' >"$image/manifest.json"
	tar -C "$image" -cf "$image/image.tar" manifest.json config.json layer.tar
	load-image "$image/image.tar"
}

await_nodes() {
	local n
	for n in $(seq "$NODES"); do await "containerd-$n" ctr --address "$dir/node-$n/containerd.sock" version; done
	load_busybox
	for n in $(seq "$NODES"); do await "kubelet-$n" kubectl wait --for=condition=Ready "node/node-$n" --timeout=5s; done
}

umask 022
mkdir -p "$dir/logs" "$dir/cache"
[ "$NODES" = 0 ] || mount -t tmpfs tmpfs /run # for the names of the network namespaces
create_network
create_credentials
start_api_server
for n in $(seq "$NODES"); do start_node "$n"; done

await apiserver kubectl get --raw /readyz
start_controllers
print_storage | kubectl create --validate=false -f - >/dev/null
if [ "$NODES" -gt 0 ]; then
	start_dns
	await_nodes
fi
await controllers kubectl get serviceaccount default

echo "Kubernetes is ready after $SECONDS s, in $dir" >&2
# The shell stays the first process, so that it reaps orphans.
"$@"
exit
