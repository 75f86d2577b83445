package oracle

import (
	"slices"
	"testing"
)

// reason says what Consul 1.7.3 does, what rollcall does instead, and why.
type reason struct{ consul, rollcall, why string }

// reasons explains the rules, by their id. A difference that can break a program also belongs
// in docs/reference/consul.md.
var reasons = map[string]reason{
	// Requests
	"unknown-id": {
		consul:   "200 or 500 for an unknown service or check",
		rollcall: "404",
		why:      "as in current Consul. Spring Cloud Consul before 3.1.3 and 4.0.2 then does not register again",
	},
	"client-error": {
		consul:   "500 for a bad filter, session, check or catalog write; 404 or 500 for an empty ID",
		rollcall: "400, or 404 for an unknown service",
		why:      "clients retry on 500",
	},
	"limits": {
		consul:   "takes a port beyond 0 to 65535, a TTL that is no duration, the status unknown, and text after the body",
		rollcall: "400",
		why:      "no reader could use them",
	},
	"lenient-writes": {
		consul:   "refuses some meta keys, weights and node IDs, and ID in place of CheckID or the reverse",
		rollcall: "takes them",
		why:      "they do no harm",
	},
	"unknown-keys": {
		consul:   "400",
		rollcall: "where no check is lost by it, the shared node and the catalog ignore them, with a Warning header",
		why:      "released versions take them",
	},
	"lenient-reads": {
		consul:   "refuses HEAD, dc=DC1, cached with consistent, operator/segment, a malformed session ID, and is empty of a missing key",
		rollcall: "200",
		why:      "they have an obvious response",
	},
	"parameters": {
		consul:   "ignores dc, index and node-meta on some routes; an empty tag matches nothing",
		rollcall: "they count everywhere; an empty tag is ignored",
		why:      "a parameter has one meaning",
	},
	"old-clients": {
		consul:   "405 for GET on pass, warn, fail and deregister under agent",
		rollcall: "takes it, except from browsers",
		why:      "python-consul sends it",
	},
	"methods": {
		consul:   "405 for GET on agent/service/register and maintenance",
		rollcall: "404",
		why:      "the path is read as a service's ID",
	},
	"missing-routes": {
		consul:   "has a key-value store, coordinates and OPTIONS",
		rollcall: "404, 405 or 501",
		why:      "out of scope",
	},
	"missing-checks": {
		consul:   "runs alias checks",
		rollcall: "400",
		why:      "they mainly serve the mesh",
	},
	"session-checks": {
		consul:   "a session may depend on a check, or a node without an agent",
		rollcall: "400",
		why:      "sessions serve locks, which need the key-value store",
	},
	"no-mesh": {
		consul:   "has Kind, Connect and Proxy",
		rollcall: "refuses the first, and drops the others",
		why:      "out of scope",
	},
	"catalog-keys": {
		consul:   "a catalog write renames a node by its ID or by another spelling; ServiceID ignores case",
		rollcall: "a node keeps its name; ServiceID minds case",
		why:      "both are parts of stored keys",
	},
	"catalog-definition": {
		consul:   "shows the Definition of a catalog check",
		rollcall: "drops it",
		why:      "nothing would run it; consul-esm needs the key-value store",
	},
	"moved-check": {
		consul:   "a check that is registered for another service keeps its status",
		rollcall: "on an agent it is a new check; the shared node refuses it",
		why:      "one service's status says nothing about another",
	},
	"maintenance-stays": {
		consul:   "replace-existing-checks ends maintenance",
		rollcall: "maintenance stays",
		why:      "a restart must not undo an operator's decision",
	},

	// Responses
	"newer-fields": {
		consul:   "lacks Datacenter, Interval, Timeout, ExposedPort and ServiceSocketPath",
		rollcall: "has them",
		why:      "as in current Consul, except that the catalog's services have Datacenter, too",
	},
	"newer-filter": {
		consul:   "catalog/services ignores filter",
		rollcall: "applies it",
		why:      "as in current Consul",
	},
	"more-fields": {
		consul:   "leaves out indexes, a check's Type and the headers of queries on some routes",
		rollcall: "has them everywhere",
		why:      "one shape serves all routes",
	},
	"never-null": {
		consul:   "null for some empty lists and maps",
		rollcall: "[] and {}; a node's tagged addresses default to lan and wan",
		why:      "Java's consul-client requires wan",
	},
	"node-id": {
		consul:   "a node registered without an ID has none",
		rollcall: "derives one from the name",
		why:      "Traefik tells instances apart by it",
	},
	"no-internals": {
		consul:   "shows its configuration, gossip tags, network segment and empty check definitions",
		rollcall: "shows what clients read",
		why:      "they describe Consul itself",
	},
	"no-consul-service": {
		consul:   "lists its servers as the service consul",
		rollcall: "only in DNS",
		why:      "APISIX and HAProxy skip it",
	},
	"fresh-checks": {
		consul:   "a check keeps the service's name and tags from when it was written",
		rollcall: "shows the current ones",
		why:      "Fabio selects checks by these tags",
	},
	"deferred-output": {
		consul:   "a new output alone appears after about 5 minutes, or with a registration",
		rollcall: "after that time, with another change, or on the shared node as the first output of a critical check",
		why:      "alerts show that output",
	},
	"wording": {
		consul:   "has its own default note for maintenance, and marks truncated output",
		rollcall: "a shorter note, and no mark",
		why:      "they are texts for people",
	},
	"fewer-wake-ups": {
		consul:   "an index also moves with identical registrations (health/state), other services (health/checks) and instances that filter excludes",
		rollcall: "it stays",
		why:      "no selected instance has changed",
	},
	"flapping-check": {
		consul:   "a check that is registered again may show its initial status for an instant",
		rollcall: "its status and the index stay",
		why:      "that is a race in Consul",
	},
	"services-index": {
		consul:   "the index of catalog/services ignores most changes of nodes",
		rollcall: "it moves, also with drains and holds",
		why:      "Gloo reads addresses only then",
	},
	"state-index": {
		consul:   "the indexes of health/state and health/checks move only with checks",
		rollcall: "also with services and nodes",
		why:      "Traefik notices a new port only there",
	},
	"renamed-service": {
		consul:   "when an ID moves to another service, the index of the old one may stay or fall",
		rollcall: "it grows",
		why:      "watchers must see the change",
	},

	// Only on the shared node
	"shared-address": {
		consul:   "the node has one address, also as lan_ipv4 and wan_ipv4",
		rollcall: "it appears with the address of each instance",
		why:      "it is no machine",
	},
	"shared-probes": {
		consul:   "runs HTTP, TCP and gRPC checks",
		rollcall: "400",
		why:      "servers probe nothing; use an agent",
	},
	"shared-node-health": {
		consul:   "maintenance and checks of the node count for its services",
		rollcall: "501; the checks affect no service",
		why:      "one client could take every service out of traffic",
	},
	"shared-maintenance": {
		consul:   "agent/health/service says maintenance",
		rollcall: "critical",
		why:      "released versions say so",
	},
	"shared-ttl": {
		consul:   "takes any TTL",
		rollcall: "400 beyond --min-ttl and --max-ttl",
		why:      "the TTL is that of a lease",
	},
	"shared-lenient": {
		consul:   "refuses Interval beside TTL, and an empty element of Checks",
		rollcall: "ignores them",
		why:      "released versions take them, and no check is lost",
	},

	// DNS
	"dns-empty-names": {
		consul:   "NXDOMAIN for service.consul and the like, and for _udp",
		rollcall: "NOERROR; _udp means _tcp",
		why:      "resolvers would deny the names below, too",
	},
	"dns-other-types": {
		consul:   "may respond with records of another type, or without an SOA",
		rollcall: "no records, and an SOA",
		why:      "resolvers expect that",
	},
	"dns-datacenter": {
		consul:   "SERVFAIL for an unknown datacenter",
		rollcall: "NXDOMAIN",
		why:      "there is only one",
	},
	"dns-outside": {
		consul:   "has PTR records; SERVFAIL for other zones, or the response of a recursor",
		rollcall: "REFUSED",
		why:      "the server has one zone",
	},
	"dns-no-port": {
		consul:   "an SRV record with port 0",
		rollcall: "none",
		why:      "Kong falls back to the A record",
	},
}

func TestEveryRuleHasAReason(t *testing.T) {
	for _, r := range rules {
		if said := reasons[r.id]; said.consul == "" || said.rollcall == "" || said.why == "" {
			t.Errorf("the rule %s has no complete entry in reasons", r.id)
		}
	}
	for id := range reasons {
		if !slices.ContainsFunc(rules, func(r rule) bool { return r.id == id }) {
			t.Errorf("reasons has %s, which is no rule", id)
		}
	}
}
