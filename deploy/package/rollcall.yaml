# Settings of the rollcall node. `man rollcall-server` describes all of them; each flag is a key here.
#
# Check this file:  sudo -u rollcall rollcall server --config /etc/rollcall/rollcall.yaml --check-config
# Apply it:         sudo systemctl restart rollcall
#
# As installed, it runs a cluster of one node, which only this machine can reach and which needs no token.

data-dir: /var/lib/rollcall

## Three secured nodes
#
# Do this BEFORE THE FIRST START. A node that has started alone has its own cluster, and cannot join
# another one until you empty its data directory.
#
# 1. Make one secret with `rollcall secret new`, and install the same file on each machine:
#      sudo install -m 640 -g rollcall cluster.secret /etc/rollcall/
# 2. Uncomment this section. Set `advertise` to the name by which the others reach this machine, and
#    `join` to the names of all three.
# 3. On each machine, in any order:
#      sudo systemctl enable --now rollcall

#secret-file: /etc/rollcall/cluster.secret
#advertise: n1.example
#join: [n1.example, n2.example, n3.example]
#bootstrap-expect: 3
#http-addr: ":7700"
#raft-addr: ":7701"
#gossip-addr: ":7702"

## This node

# Its name, unique in the cluster. The default is the host name; set it if that may change.
#node-id: n1

# An edge serves clients, but never votes. Give it `join`, and no `bootstrap-expect`.
#edge: false

# Other names under which clients reach the node, such as that of a load balancer. They need `secret-file`.
#allowed-hosts: [rollcall.example]

## Backups

# Scheduled backups are off unless `backup-dir` is set. Copy them to another machine.
#backup-dir: /var/backups/rollcall
#backup-interval: 6h
#backup-keep: 28

## Monitoring and logs

# A port for /healthz, /readyz and /metrics, without TLS or tokens.
#monitor-addr: 127.0.0.1:7703

# Audit records go to the journal unless they have a file. logrotate rotates this one.
#audit-log: /var/log/rollcall/audit.log

# Either text or json.
#log-format: text

## Settings that `systemctl reload rollcall` applies without a restart

# Receivers of alerts: slack, ntfy, alertmanager, webhook, email or ping, each with its URL or @FILE.
# Give all voters the same. To send a test message, run the check above with --test-notify instead.
#notify: slack=@/etc/rollcall/slack.url

# One of debug, info, warn and error.
#log-level: info

# Requests and heartbeats per second that one token may send to this node; 0 means no limit.
#token-rate: 0
#token-renewal-rate: 0
