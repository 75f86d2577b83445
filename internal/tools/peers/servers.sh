# shellcheck shell=sh
# The servers of the peers, for bench-peers.sh.

: "${ETCD:=v3.7.5}"
: "${REDIS:=8.8.0}"
: "${NATS:=v2.15.3}"
: "${CENTRIFUGO:=v6.9.1}"
: "${CONSUL:=1.7.3}"

# use_server PEER installs the servers that a peer needs into dist, and puts them first in PATH.
use_server() {
	case $1 in
	etcd) use_go_module "dist/etcd-$ETCD" etcd "go.etcd.io/etcd/server/v3@$ETCD" ;;
	nats) use_go_module "dist/nats-$NATS" nats-server "github.com/nats-io/nats-server/v2@$NATS" ;;
	redis) use_conda "dist/redis-$REDIS" "redis-server=$REDIS" ;;
	consul) use_conda "dist/consul-$CONSUL" "consul=$CONSUL" ;;
	centrifugo)
		module=github.com/centrifugal/centrifugo/v6
		use_go_module "dist/centrifugo-$CENTRIFUGO" centrifugo "$module@$CENTRIFUGO" "-X $module/internal/build.Version=${CENTRIFUGO#v}"
		use_server redis
		;;
	esac
}

# use_go_module DIRECTORY PROGRAM MODULE@VERSION [LDFLAGS] builds a program, and puts it first in PATH.
# go install refuses etcd's server because of its replace directives, so an empty module builds it.
use_go_module() {
	PATH=$PWD/$1:$PATH
	[ ! -e "$1/$2" ] || return 0

	mkdir -p "$1"
	echo "module $2" >"$1/go.mod"
	(
		cd "$1" || exit
		"$GO" get "$3"
		"$GO" build -o "$2" ${4:+-ldflags "$4"} "${3%@*}"
	)
}
