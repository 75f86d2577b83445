package oracle

import (
	"regexp"
	"sync"
)

// The subjects that are compared with Consul.
const (
	shared = "shared"
	agent  = "agent"
)

// rule accepts differences. Its patterns are regular expressions for the fields of a difference.
// Those for requests match any part, the others the whole text; an empty one matches everything.
type rule struct {
	id                      string
	subject                 string // "" for both
	write, request          string
	field, consul, rollcall string
	diverges                bool // the states differ from here on, so both sides start over
	racy                    bool // it depends on a race in Consul, so a run may not need it
}

// notes are the outputs that the seeded sequences report.
const notes = `"(fine|slow|back|)"`

const anyIndex = "index|" + idleIndex

var rules = []rule{
	// Consul has changed since 1.7.3.
	{id: "unknown-id", request: `PUT agent/(check/|service/deregister)`, field: "status", consul: "200|500", rollcall: "404"},
	{id: "newer-fields", field: `.*\.(Datacenter|ExposedPort|Interval|Timeout|ServiceSocketPath)`, consul: "absent"},
	{id: "newer-filter", request: `catalog/services\?filter=ServiceName == db`, field: `body\.web`, rollcall: "absent"},

	// Refusals
	{id: "client-error", request: `filter=|PUT (catalog/|session/create|agent/check/pass/)|"Args"|/$`, field: "status", consul: "500", rollcall: "400"},
	{id: "client-error", request: `GET agent/service/$`, field: "status", consul: "404", rollcall: "400"},
	{id: "client-error", request: "PUT catalog/register", field: "status", consul: "500", rollcall: "404"},
	{id: "limits", request: `"Port":(70000|-1)|"TTL":true|trailing|"Status":"unknown"`, consul: "200", rollcall: "400", diverges: true},
	{id: "lenient-writes", request: `"Meta":\{"(a\.b|consul-a)"|no uuid|"Weights":\{(\}|"Passing":70000)|"other"`, consul: "400|500", rollcall: "200", diverges: true},
	{id: "unknown-keys", request: `catalog/register.*"Colour"`, consul: "400", rollcall: "200", diverges: true},
	{id: "unknown-keys", subject: shared, request: `(?i)(service/register|check/update).*[{,]"(Colour":"red|Service":"db)"\}+$`, consul: "400", rollcall: "200", diverges: true},
	{id: "shared-lenient", subject: shared, request: `"TTL":"10m","Interval"|"Checks":\[\{\}`, consul: "400", rollcall: "200", diverges: true},
	{id: "parameters", request: `agent/services\?(dc=dc2|index=nonsense)`, field: "status", consul: "200", rollcall: "400|500"},
	{id: "parameters", request: `health/node/\w+\?node-meta`, field: `body\.\[.*\]`, rollcall: "absent"},
	{id: "parameters", request: `tag=$`, field: `body\.\[.*\]`, consul: "absent"},
	{id: "methods", request: `GET agent/service/(register|maintenance)`, consul: "405", rollcall: "404"},
	{id: "lenient-reads", request: `dc=DC1|nothing is empty|session/info/nonsense|operator/segment|cached&consistent|^HEAD`, consul: "4..|500", rollcall: "200"},
	{id: "old-clients", request: `GET agent/check/pass/`, consul: "405", rollcall: "200"},
	{id: "missing-routes", request: `coordinate/|kv/key|^OPTIONS`, rollcall: "404|405|501"},
	{id: "missing-checks", request: `AliasService`, consul: "200", rollcall: "400", diverges: true},
	{id: "session-checks", request: `session/create.*(service:web|ext1)`, consul: "200", rollcall: "400", diverges: true},
	{id: "catalog-keys", write: `"Ext1","ServiceID":"web-1"|"ext1","Address":"10.1.0.2"|"renamed"`, field: `body\.\[[Ee]xt1.*\]`, consul: "absent", diverges: true},
	{id: "catalog-definition", write: `"Definition"`, field: `.*\.Definition\.HTTP`, rollcall: "absent", diverges: true},
	{id: "no-mesh", request: `mesh-gateway`, consul: "200", rollcall: "400", diverges: true},

	// Fields
	{id: "no-mesh", field: `.*(Connect|Proxy)`, rollcall: "absent"},
	{id: "no-consul-service", request: "GET (catalog|health)/", field: `.*[.\[ ]consul\]?`, rollcall: "absent"},
	{id: "no-internals", request: `agent/(self|members)`, field: `body.*\.(DebugConfig\..*|Stats\..*|Coord|Tags\..*)`},
	{id: "no-internals", request: `agent/(self|members)`, field: `body.*\.(Revision|Version|PrimaryDatacenter|Server|Name|Port|Delegate...|Protocol...)`, rollcall: `".+"|\d+|false`},
	{id: "no-internals", field: `.*consul-network-segment.*`, rollcall: "absent"},
	{id: "no-internals", request: "agent/health/", field: `.*\.Definition\..*`, consul: `""|"0s"|null|false`, rollcall: "absent"},
	{id: "more-fields", request: "GET (agent/|session/|status/|catalog/datacenters)", field: `headers\..*`, consul: `""|false`},
	{id: "more-fields", request: "GET agent/", field: `.*\.(CreateIndex|ModifyIndex|Type)`, consul: `absent|false|""`},
	{id: "never-null", field: `.*(Meta|Tags|Services)`, consul: "null", rollcall: `\[\]|\{\}`},
	{id: "never-null", field: `.*\.TaggedAddresses`, consul: "null", rollcall: `\{"lan":".*","wan":".*"\}`},
	{id: "node-id", request: "GET (catalog|health)/", field: `body(.*\.Node|\.\[[^]]*\])\.ID`, consul: `""`, rollcall: `"uuid"`},
	{id: "maintenance-stays", write: "replace-existing-checks", field: `.*_service_maintenance:.*`, consul: "absent", diverges: true},
	{id: "moved-check", subject: agent, write: `"CheckID":"service:web"`, field: `.*\.Status`, rollcall: `"critical"`, diverges: true},
	{id: "fresh-checks", write: "(service|catalog)/register", field: `.*\.Service(Name|Tags)`, request: "GET (agent/checks|health/)", rollcall: `".+"|\[.*\]`, diverges: true},
	{id: "deferred-output", request: "GET health/", field: `.*\.Output`, consul: notes, rollcall: notes},
	{id: "wording", field: `.*\.Output`, consul: `"a lo \.\.\. .*`, rollcall: `"a lo"`},
	{id: "wording", field: `.*\.Notes`, consul: `"Maintenance mode .*`, rollcall: `"No reason was given"`},

	// Indexes. An equal body is no reason to accept one that stays: clients read other routes when it moves.
	{id: "fewer-wake-ups", request: "health/state/", field: idleIndex, consul: "moved needlessly", rollcall: "stayed"},
	{id: "fewer-wake-ups", request: "health/checks/", field: anyIndex, consul: "moved needlessly", rollcall: "stayed"},
	{id: "state-index", request: "health/(state|checks)/", field: anyIndex, consul: "stayed", rollcall: "moved needlessly"},
	{id: "services-index", write: `catalog/|agent/maintenance|"disk"`, request: "catalog/services", field: anyIndex, consul: "stayed", rollcall: "moved needlessly"},
	{id: "deferred-output", request: "health/", field: anyIndex, consul: "stayed|moved needlessly", rollcall: "moved"},
	{id: "deferred-output", request: "health/", field: anyIndex, consul: "moved", rollcall: "stayed|moved needlessly"},
	{id: "deferred-output", write: "agent/.*/register", request: "catalog/service/", field: "index", consul: "moved needlessly", rollcall: "stayed"},
	{id: "deferred-output", subject: shared, write: "agent/check/(fail|update)", request: "catalog/service/", field: anyIndex, consul: "stayed", rollcall: "moved needlessly"},
	{id: "flapping-check", write: "agent/check/register", request: "(health|catalog)/service/", field: idleIndex, consul: "moved needlessly", rollcall: "stayed", racy: true},
	{id: "renamed-service", write: "/register", request: "/service/", field: anyIndex, consul: "fell|missed a change", rollcall: "moved"},

	// The shared node
	{id: "shared-address", subject: shared, field: `.*\[n1 [^]]*\]\.(Node\.)?(Address|TaggedAddresses\.[lw]an)`, consul: `"127.0.0.1"`, rollcall: `".+"`},
	{id: "shared-address", subject: shared, field: `.*(Node|\])\.TaggedAddresses\.[lw]an_ipv4`, consul: `"127.0.0.1"`, rollcall: "absent"},
	{id: "shared-ttl", subject: shared, request: `"48h"`, consul: "200", rollcall: "400", diverges: true},
	{id: "shared-probes", subject: shared, request: `agent/.*"(HTTP|TCP|GRPC)":`, consul: "200", rollcall: "400", diverges: true},
	{id: "shared-node-health", subject: shared, request: `PUT agent/maintenance`, rollcall: "501", diverges: true},
	{id: "shared-node-health", subject: shared, write: `"disk"`, field: `.*\[n1 disk\]`, rollcall: "absent", diverges: true},
	{id: "shared-maintenance", subject: shared, request: "agent/health/service/", consul: `"maintenance"`, rollcall: `"critical"`},
	{id: "moved-check", subject: shared, request: `"CheckID":"service:web"`, consul: "200", rollcall: "400", diverges: true},

	// DNS
	{id: "dns-empty-names", request: `DNS (service\.|dc1\.)?consul A|_udp`, consul: `"NXDOMAIN"`, rollcall: `"NOERROR"`},
	{id: "dns-other-types", request: `DNS (web.service.consul (TXT|SOA)|n1.node.consul (AAAA|SRV)|0a000001.addr.dc1.consul AAAA)`, field: "soa|records.*", rollcall: "true|absent"},
	{id: "dns-datacenter", request: `DNS .*dc2`, consul: `"SERVFAIL"`, rollcall: `"NXDOMAIN"`},
	{id: "dns-outside", request: `DNS (.* PTR|web.example)`, rollcall: `"REFUSED"`},
	{id: "dns-no-port", request: `DNS portless.* SRV`, field: "soa|records.*", rollcall: "true|absent"},
}

var (
	needed   sync.Map // has the rules that have accepted a difference
	compiled sync.Map // regular expressions by their text
)

func contains(pattern, text string) bool {
	re, ok := compiled.Load(pattern)
	if !ok {
		re = regexp.MustCompile(pattern)
		compiled.Store(pattern, re)
	}
	return re.(*regexp.Regexp).MatchString(text)
}

func findRule(subject string, d difference) *rule {
	is := func(pattern, text string) bool { return pattern == "" || contains("^(?:"+pattern+")$", text) }
	for i, r := range rules {
		if is(r.subject, subject) && is(r.field, d.field) && is(r.consul, d.consul) && is(r.rollcall, d.rollcall) &&
			contains(r.request, d.request) && contains(r.write, d.write) {
			return &rules[i]
		}
	}
	return nil
}
