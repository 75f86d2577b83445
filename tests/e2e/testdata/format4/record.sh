#!/usr/bin/env bash
# Records the data of TestCrashedClusterOfFormat4Upgrades: three nodes that were killed one after the
# other, so that their logs end at different entries. Needs curl and jq.
#
#   nodes.tar.gz       their data directories
#   acknowledged.json  what the cluster returned before it lost its quorum, by path, without the
#                      fields that depend on the date
#
# Usage: make dist/rollcall-21cc0280/rollcall && tests/e2e/testdata/format4/record.sh dist/rollcall-21cc0280/rollcall
set -euo pipefail
rollcall=$(realpath "$1")
out=$(dirname "$(realpath "$0")")
work=$(mktemp -d)
cd "$work"

declare -A pids
trap 'kill -9 "${pids[@]}" 2>/dev/null; rm -rf "${work:?}"' EXIT

# The nodes dial these addresses once more when the test starts them, so no other test uses them.
host() { echo "127.0.4.${1#n}"; }
export ROLLCALL_ADDR=http://127.0.4.1:7700

api() { # METHOD PATH [BODY]
	curl -sS --fail-with-body -m 10 -X "$1" -H 'Content-Type: application/json' ${3:+-d "$3"} "$ROLLCALL_ADDR$2"
}
keep() { # PATH FILTER
	api GET "$1" | jq --arg path "$1" "{(\$path): ($2)}" >>responses
}
crash() {
	kill -9 "${pids[$1]}"
	wait "${pids[$1]}" || true
	unset "pids[$1]"
}

for node in n1 n2 n3; do
	"$rollcall" server --node-id $node --data-dir $node --bootstrap-expect 3 --join 127.0.4.1,127.0.4.2,127.0.4.3 \
		--http-addr "$(host $node):7700" --raft-addr "$(host $node):7701" --gossip-addr "$(host $node):7702" 2>$node.log &
	pids[$node]=$!
done
for node in n1 n2 n3; do
	until "$rollcall" healthcheck --addr "$(host $node):7700"; do sleep 0.2; done
done
until [ "$(api GET /v1/cluster | jq -c '[.leader, .rules_level]')" = '["n1",4]' ]; do
	"$rollcall" cluster transfer n1 || sleep 1
done

# All three nodes get these entries.
web=$(api PUT /v1/leases/web-1 '{"service":"web","address":"10.0.0.1","port":8080,"tags":["blue"],"meta":{"zone":"a"},"ttl_ms":3600000}' | jq .epoch)
api PUT /v1/leases/web-2 '{"service":"web","ttl_ms":3600000}'
api PUT /v1/leases/phone '{"owner":"ada","ttl_ms":3600000}'
first=$(api POST /v1/mailboxes/web-1/messages '{"from":"billing","body":"acked"}' | jq .offset)
nacked=$(api POST /v1/mailboxes/web-1/messages '{"from":"billing","body":"nacked"}' | jq .id)
"$rollcall" ping monthly --schedule @monthly --tz UTC --service db --tag a
"$rollcall" ping failed --ttl 30d --grace 1h --service web --exit 3
"$rollcall" expect job declared --ttl 9d
sleep 12 # the nodes write their state, and compare its digest
crash n3

# Only n1 and n2 get these.
api POST /v1/leases/web-1/heartbeat "{\"epoch\":$web,\"seq\":7}"
api PATCH /v1/leases/web-1 "{\"epoch\":$web,\"merge_meta\":{\"rack\":\"7\"}}"
api DELETE '/v1/leases/web-2?evict=true'
api PUT /v1/leases/tablet '{"owner":"ada","ttl_ms":3600000}'
api POST /v1/mailboxes/web-1/ack "{\"up_to\":$first}"
api POST /v1/mailboxes/web-1/nack "{\"ids\":[$nacked],\"attempt\":1,\"reason\":\"busy\"}"
api POST /v1/mailboxes/web-1/messages '{"from":"billing","body":"unread"}'
"$rollcall" ping plain --ttl 8d -- echo 'done'
"$rollcall" expect service web --min 1
"$rollcall" ping soon --ttl 15s

for id in web-1 web-2 phone tablet plain; do
	keep /v1/leases/$id '{state, epoch, seq, ttl_ms, service, address, port, tags, meta, owner, granted_at}'
done
for id in monthly failed declared plain; do
	keep /v1/jobs/$id '{service, schedule, tz, ttl_ms, grace_ms, declared, last_run}'
done
keep /v1/mailboxes/web-1 '{pending, dead, last_offset}'
keep /v1/mailboxes/web-1/messages '{messages: [.messages[] | {id, offset, from, body, attempts, enqueued_at}]}'
keep /v1/expectations '{expectations: [.expectations[] | {subject: (.subject | {kind, name}), min}]}'
crash n2

# Only n1 gets this entry, and cannot commit it.
if api PUT /v1/leases/uncommitted '{"ttl_ms":3600000}'; then
	echo 'n1 has committed without a quorum' >&2
	exit 1
fi
crash n1

jq --slurp --sort-keys 'add | del(.. | nulls)' responses >"$out/acknowledged.json"
tar --create --gzip --sparse --owner 0 --group 0 --file "$out/nodes.tar.gz" n1 n2 n3

# Without a confirmation, this only prints where each log ends.
for node in n1 n2 n3; do
	"$rollcall" cluster recover --data-dir $node </dev/null 2>&1 | grep 'last entry' || true
done
