package catalog

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/lease"
)

// RecordNS returns the namespace of the records and timers that belong to the namespace ns.
// Clients cannot name it, because of the colon.
func RecordNS(ns string) string { return "consul:" + ns }

// The default names of the datacenter and of the shared node, in the Consul API and in DNS.
const (
	DefaultDatacenter = "dc1"
	DefaultNodeName   = "rollcall"
)

// IsRecordNS tells whether a namespace is the RecordNS of another.
func IsRecordNS(ns string) bool { return strings.HasPrefix(ns, RecordNS("")) }

// CutRecordNS returns the namespace whose RecordNS is ns. If there is none, it returns ns and false.
func CutRecordNS(ns string) (_ string, isRecordNS bool) { return strings.CutPrefix(ns, RecordNS("")) }

// AgentService is the service of the leases that agents hold for their machines.
const AgentService = "rollcall-agent"

// Keys in the meta of the lease that an agent holds.
const (
	MetaVersion = "version"
	MetaRefused = "refused"  // "COUNT: ID (REASON), …"; missing if the cluster refuses no record
	MetaProblem = "problem." // and the name of a part of the agent
)

// AdviceRefused says what to do about a service that the cluster refuses.
const AdviceRefused = "give the agent a token with a --service for each of its services or with --service '*', free the quota or the id that the reason names, or remove the service"

// PartClosedPort is the part under which an agent reports that programs need its closed port.
const PartClosedPort = "closed-port"

// AdviceClosedPort says how to let programs write to the port of an agent on a secured cluster.
const AdviceClosedPort = "start the agent with --consul-token-file and give its programs that token, or with --insecure to let everybody who reaches the port write"

// MachineID returns the id of the lease that the agent of a node holds.
func MachineID(node string) string { return lease.MachinePrefix + strings.ToLower(node) }

// MachineName returns the name of the machine whose agent has an id, or "".
func MachineName(id string) string {
	if name, found := strings.CutPrefix(id, MachineID("")); found {
		return name
	}
	return ""
}

// The prefixes of the ids in RecordNS. The id of a record is called its key.
const (
	ServicePrefix = "service/" // and the id of the service's lease
	CheckPrefix   = "check/"   // a check of the shared node without a service
	NodePrefix    = "node/"
	SessionPrefix = "session/"
	TimerPrefix   = "timer/" // no record, but a lease with the TTL of a check
)

// notInID matches the characters that leaseID replaces. Native ids may have some of them,
// but stored records and tokens depend on this mapping.
var notInID = regexp.MustCompile(`[^A-Za-z0-9._~:@-]`)

// LeaseID returns a name as it is if it is a valid id without a match of notInID. Otherwise
// it replaces the matches and appends a hash.
func LeaseID(name string) string {
	if name != "" && len(name) <= wire.MaxID && name != "." && name != ".." && !notInID.MatchString(name) {
		return name
	}
	id := notInID.ReplaceAllLiteralString(name, "_")
	sum := sha256.Sum256([]byte(name))
	suffix := fmt.Sprintf("~%x", sum[:8])
	return id[:min(len(id), wire.MaxID-len(suffix))] + suffix
}

// maxLeaseService is the length of the longest service name of a lease.
const maxLeaseService = 64

var notInService = regexp.MustCompile(`[^A-Za-z0-9._-]`)

// LeaseService returns the name of a service as it is if a lease can have it. Otherwise it returns
// a DNS label that ends with a hash, which like Consul's names ignores case.
func LeaseService(name string) string {
	if len(name) <= maxLeaseService && !notInService.MatchString(name) {
		return name
	}
	name = strings.ToLower(name)
	label := strings.ReplaceAll(notInService.ReplaceAllLiteralString(name, "-"), ".", "-")
	sum := sha256.Sum256([]byte(name))
	suffix := fmt.Sprintf("-%x", sum[:6])
	return strings.TrimLeft(label[:min(len(label), maxLeaseService-1-len(suffix))]+suffix, "-")
}

// ServiceKey returns the key of a service on a node, which is "" for the shared node.
func ServiceKey(onNode, id string) string {
	if onNode != "" {
		id += "@" + onNode
	}
	return ServicePrefix + LeaseID(id)
}

// NodeKey returns the key of a node, which is "" for the shared node.
func NodeKey(onNode string) string { return NodePrefix + onNode }

// IDOfKey returns a key without its prefix.
func IDOfKey(key string) string {
	_, id, _ := strings.Cut(key, "/")
	return id
}

// CheckTag returns the tag by which the record of a check is found.
func CheckTag(onNode, id string) string { return onNode + "\n" + id }

// NodeTag returns the tag by which the record of a node is found whose name has capitals. No
// CheckTag equals it.
func NodeTag(name string) string { return "\n\n" + strings.ToLower(name) }

// TimerID returns the id of a check's timer. The address of the timer is the key.
func TimerID(key, checkID string) string { return TimerPrefix + key + "/" + checkID }
