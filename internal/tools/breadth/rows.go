//go:build linux

package main

// row is one thing to measure: a command of rollcall, or a call of a client.
//
// In a line, {new} is a name that no other run uses, {instance} an instance of the huge service,
// {people} a hundredth of all people, {run} the number of the run, {node} a node's URL, and {key}
// a file with a new public key. Other names in braces are members of the JSON that earlier lines
// have printed.
type row struct {
	name string

	line     string   // the arguments of rollcall
	input    string   // its standard input
	before   []string // run before each run of the line, unmeasured
	after    []string
	mayExit  int  // an exit code besides 0 that is no failure
	untilOut bool // the command runs for ever, so it gets SIGINT when it has printed a line for each instance

	client, call string
}

const (
	register     = "register {new} --ttl 1h --service {new} -o json"
	leave        = "leave {new} --epoch {epoch}"
	sendToNew    = "send {new} 1 -o json"
	giveUp       = "mailbox nack {new} {id} --give-up"
	sendToOwner  = "send --owner {new} 1 -o json"
	pingNew      = "ping {new} --schedule @daily"
	createToken  = "token create --role reader -o json"
	addTicketKey = "ticket-key add {key} -o json"
)

// commandRows has the rows that only read first, so that they see the cluster as it was filled.
var commandRows = []row{
	{name: "version", line: "version"},
	{name: "secret new", line: "secret new"},
	{name: "secret show ca", line: "secret show ca --secret-file secret"},
	{name: "secret show admin-token", line: "secret show admin-token --secret-file secret"},
	{name: "healthcheck", line: "healthcheck --addr {node}"},

	{name: "status", line: "status", mayExit: 1},
	{name: "status -A", line: "status -A", mayExit: 1},
	{name: "status services", line: "status services", mayExit: 1},
	{name: "status people", line: "status people", mayExit: 1},
	{name: "status SERVICE", line: "status service checkout", mayExit: 1},
	{name: "availability", line: "availability"},
	{name: "availability -A -o csv", line: "availability -A -o csv"},
	{name: "alive", line: "alive"},
	{name: "alive -o json", line: "alive -o json"},
	{name: "alive SERVICE", line: "alive tiny-0"},
	{name: "alive --meta", line: "alive --meta site=Paris", mayExit: 3},
	{name: "alive --at", line: "alive checkout --at 1ms"},
	{name: "services", line: "services"},
	{name: "watch", line: "watch checkout", untilOut: true},
	{name: "wait", line: "wait {instance} --steady 0s"},
	{name: "drains", line: "drains"},
	{name: "owner", line: "owner {people}"},
	{name: "owners", line: "owners"},
	{name: "owners -o wide", line: "owners -o wide"},
	{name: "ban (list)", line: "ban"},
	{name: "locks", line: "locks"},
	{name: "locks NAME", line: "locks busy"},
	{name: "incidents", line: "incidents", mayExit: 1},
	{name: "why ID", line: "why {instance}"},
	{name: "why SERVICE", line: "why checkout", mayExit: 3},
	{name: "history", line: "history restless"},
	{name: "expect (list)", line: "expect"},
	{name: "silence (list)", line: "silence"},
	{name: "jobs", line: "jobs"},
	{name: "jobs show", line: "jobs show job-0"},
	{name: "ping-key list", line: "ping-key list"},
	{name: "ticket-key list", line: "ticket-key list"},
	{name: "token list", line: "token list"},
	{name: "token repin", line: "token repin --secret-file secret", input: "{token}", before: []string{createToken}},
	{name: "recv", line: "recv deep --limit 1000"},
	{name: "mailbox", line: "mailbox deep"},
	{name: "mailbox list", line: "mailbox list deep"},
	{name: "mailbox dead", line: "mailbox dead dead"},
	{name: "mail list", line: "mail list absent"},
	{name: "mail usage", line: "mail usage"},
	{name: "cluster status", line: "cluster status"},
	{name: "cluster backup", line: "cluster backup -"},
	{name: "doctor", line: "doctor", mayExit: 1},

	{name: "register", line: "register {new} --ttl 1h --service checkout --address 10.3.0.1:80"},
	{name: "heartbeat", line: "heartbeat {new} --epoch {epoch} --seq 1", before: []string{register}},
	{name: "meta", line: "meta {instance} note={new}"},
	{name: "drain", line: "drain {instance}", after: []string{"drain {instance} --undo"}},
	{name: "leave", line: leave, before: []string{register}},
	{name: "evict", line: "evict {new}", before: []string{register}},
	{name: "run", line: "run --service checkout --address 10.3.0.1:80 -- true"},
	{name: "lock", line: "lock {new} -- true"},
	{name: "cluster release", line: "cluster release"},

	{name: "forget", line: "forget {new} --yes", before: []string{"register {new} --owner {new} -o json", leave}},
	{name: "kick", line: "kick {new}"},
	{name: "ban", line: "ban {new} --for 1h"},
	{name: "ticket-key add", line: addTicketKey, after: []string{"ticket-key revoke {id}"}},
	{name: "ticket-key revoke", line: "ticket-key revoke {id}", before: []string{addTicketKey}},
	{name: "token create", line: "token create --role reader"},
	{name: "token revoke", line: "token revoke {id}", before: []string{createToken}},

	{name: "expect", line: "expect service checkout --min 2"},
	{name: "silence", line: "silence checkout --for 1h", after: []string{"silence checkout --end"}},
	{name: "incidents dismiss", line: "incidents dismiss --all --service broken-{run} --yes"},
	{name: "retire", line: "retire {new}", before: []string{"expect machine {new}"}},
	{name: "ping", line: "ping job-0"},
	{name: "ping -- CMD", line: "ping job-0 -- true"},
	{name: "jobs pause", line: "jobs pause {new}", before: []string{pingNew}},
	{name: "jobs resume", line: "jobs resume {new}", before: []string{pingNew, "jobs pause {new}"}},
	{name: "jobs retire", line: "jobs retire {new}", before: []string{pingNew}},
	{name: "ping-key create", line: "ping-key create {new}"},
	{name: "ping-key revoke", line: "ping-key revoke {id}", before: []string{"ping-key create {new} -o json"}},

	{name: "send", line: "send deep 1"},
	{name: "send --service", line: "send --service " + largeRoom + " 1"},
	{name: "mailbox message", line: "mailbox message deep {id}", before: []string{"send deep 1 -o json"}},
	{name: "mailbox ack", line: "mailbox ack deep {id}", before: []string{"send deep 1 -o json"}},
	{name: "mailbox nack", line: giveUp, before: []string{register, sendToNew}},
	{name: "mailbox requeue", line: "mailbox requeue dead {id}", before: []string{"send dead 1 -o json", "mailbox nack dead {id} --give-up"}},
	{name: "mailbox discard", line: "mailbox discard dead {id}", before: []string{"send dead 1 -o json", "mailbox nack dead {id} --give-up"}},
	{name: "mail show", line: "mail show {new} {id}", before: []string{sendToOwner}},
	{name: "mail cancel", line: "mail cancel {new} {id}", before: []string{sendToOwner}},
	{name: "mail delete", line: "mail delete --mailbox {new} --yes", before: []string{sendToNew}},
}

// unmeasured says why a command, with all those below it, has no row.
var unmeasured = map[string]string{
	"server":              "it runs the nodes of every row",
	"dev":                 "it runs a node",
	"agent":               "make bench-agent measures it",
	"force-leave":         "it needs a dead agent",
	"bench":               "it is a benchmark itself",
	"cluster raise-rules": "a new cluster has the highest level",
	"cluster recover":     "it needs a cluster that has lost its quorum",
	"cluster remove":      "it would change the cluster under the other rows",
	"cluster restore":     "it would change the cluster under the other rows",
	"cluster transfer":    "it would change the cluster under the other rows",
}

// clientRows returns a row for each call of each client. go_client.go says what a call does.
func clientRows() (rows []row) {
	for _, call := range []string{"start", "lookup", "watch", "view", "presence", "register", "renew", "lock", "send", "read", "ping"} {
		for _, client := range []string{"Go", "Python", "JS"} {
			rows = append(rows, row{name: client + " " + call, client: client, call: call})
		}
	}
	return rows
}
