package consul

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// recordNS returns the namespace of records and timers. Clients cannot name it, because of
// the colon.
func (c *Config) recordNS() string { return "consul:" + c.Namespace }

// The prefixes of the ids in recordNS. The id of a record is called its key.
const (
	servicePrefix = "service/" // and the id of the service's lease
	checkPrefix   = "check/"   // a check of the shared node without a service
	nodePrefix    = "node/"
	sessionPrefix = "session/"
	timerPrefix   = "timer/" // no record, but a lease with the TTL of a check
)

const (
	maxRecordBytes = 64 << 10
	maxRecords     = 100_000
	maxTotalBytes  = 128 << 20 // of all records
	maxChecks      = 16        // of one record
	maxOutput      = 2 << 10   // bytes of a check's output; the rest is cut off

	// lastingTTL is the TTL of leases that no client renews. The upkeep renews them.
	lastingTTL = 40 * 24 * time.Hour
)

// The states of a check.
const (
	passing  = "passing"
	warning  = "warning"
	critical = "critical"
)

// statuses has the states of a check from best to worst.
var statuses = []string{passing, warning, critical}

// record is a registration: a service or a node with its checks, a single check, or a
// session. It is stored as JSON in the address of a lease in recordNS, so its fields and
// those of its parts are a format on disk. The tags of that lease index the checks.
//
// A service also has a lease in the served namespace, which is what other readers see. That
// lease is the timer of the check with the shortest TTL, and drains while a check is critical.
// The record outlives it, so that a pass can grant it again.
type record struct {
	OnNode  string       `json:",omitempty"` // name of the catalog node; "" for the shared node
	Host    string       `json:",omitempty"` // address of the client, if the service has none
	Service *service     `json:",omitempty"`
	Node    *catalogNode `json:",omitempty"`
	Session *session     `json:",omitempty"`
	Checks  []check      `json:",omitempty"`
	Drained bool         `json:",omitempty"` // the lease drains because of a check, not an operator
	// OutputDue is the cluster time until which changes of the output on the lease have used up
	// their allowance; see leaseCheck.
	OutputDue uint64 `json:",omitempty"`
}

// check is a check in a record.
type check struct {
	ID, Name, Status    string
	Type, Notes, Output string        `json:",omitempty"`
	TTL                 time.Duration `json:",omitempty"`
	Expired             bool          `json:",omitempty"` // the TTL ran out, and there is no timer
	DeregisterAfter     time.Duration `json:",omitempty"`
	CriticalSince       uint64        `json:",omitempty"` // cluster time; only with DeregisterAfter
}

func (c *check) hasTimer() bool { return c.TTL > 0 && !c.Expired }

func (c *check) expire() {
	if c.Expired {
		return
	}
	c.Expired, c.Status = true, critical
	if c.Output == "" {
		c.Output = "TTL expired"
	} else {
		c.Output = "TTL expired (last output before timeout follows): " + c.Output
	}
}

// decodeRecord returns the record in a lease, or nil if there is none.
func decodeRecord(l *registry.Lease) *record {
	var r *record
	if l == nil || json.Unmarshal([]byte(l.Spec.Address), &r) != nil {
		return nil
	}
	return r
}

// findCheck returns the check with an id, or nil. r may be nil.
func (r *record) findCheck(id string) *check {
	for i := 0; r != nil && i < len(r.Checks); i++ {
		if r.Checks[i].ID == id {
			return &r.Checks[i]
		}
	}
	return nil
}

// putCheck adds or replaces a check. One without a status keeps the state that it had, and
// is critical if it is new.
func (r *record) putCheck(c check) {
	old := r.findCheck(c.ID)
	if old == nil {
		c.Status = cmp.Or(c.Status, critical)
		r.Checks = append(r.Checks, c)
		return
	}
	if c.Status == "" || c.Status == old.Status {
		c.Status, c.CriticalSince = old.Status, old.CriticalSince
		if c.TTL > 0 {
			c.Output, c.Expired = old.Output, old.Expired
		}
	}
	*old = c
}

func (r *record) removeCheck(id string) {
	r.Checks = slices.DeleteFunc(r.Checks, func(c check) bool { return c.ID == id })
}

func (r *record) isCritical() bool {
	return r != nil && slices.ContainsFunc(r.Checks, func(c check) bool { return c.Status == critical })
}

// mainCheck returns the check whose timer is the lease of the service, or the zero check.
func (r *record) mainCheck() (shortest check) {
	if r == nil || r.Service == nil {
		return shortest
	}
	for _, c := range r.Checks {
		if c.TTL > 0 && (shortest.TTL == 0 || c.TTL < shortest.TTL) {
			shortest = c
		}
	}
	return shortest
}

// deregisterAt returns the cluster time at which a service has been critical for too long, or 0.
func (r *record) deregisterAt() (at uint64) {
	if r == nil || r.Service == nil {
		return 0
	}
	for _, c := range r.Checks {
		if end := c.CriticalSince + uint64(c.DeregisterAfter.Milliseconds()); c.CriticalSince > 0 && (at == 0 || end < at) {
			at = end
		}
	}
	return at
}

// isDisplaced tells whether the registration of a service is over because of its lease l:
// another holder has taken the id, or the lease has ended and no pass can grant it again.
func (r *record) isDisplaced(l *registry.Lease) bool {
	if l == nil {
		return r.mainCheck().TTL == 0
	}
	return !isOurs(l)
}

// marker is in the meta of the leases of services that were registered here.
var marker = registry.Pair{Key: "registered-by", Value: "consul"}

func isOurs(l *registry.Lease) bool { return l != nil && slices.Contains(l.Spec.Meta, marker) }

func drains(l *registry.Lease) bool {
	return l != nil && (l.State == registry.Draining || l.Resumes == registry.Draining)
}

// leaseSpec describes a service to other readers, without the tags and meta that exceed the
// limits of a lease.
func (s *service) leaseSpec(host string) registry.Spec {
	spec := registry.Spec{Service: s.Service, Address: cmp.Or(s.Address, host), Port: s.Port, Meta: []registry.Pair{marker}}
	for _, tag := range s.Tags {
		if len(spec.Tags) < wire.MaxTags && isText(tag, wire.MaxTag) && !slices.Contains(spec.Tags, tag) {
			spec.Tags = append(spec.Tags, tag)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(s.Meta)) {
		if len(spec.Meta) < wire.MaxMetaPairs && isText(key, wire.MaxMetaKey) && len(s.Meta[key]) <= wire.MaxMetaValue && key != marker.Key {
			spec.Meta = append(spec.Meta, registry.Pair{Key: key, Value: s.Meta[key]})
		}
	}
	slices.SortFunc(spec.Meta, func(a, b registry.Pair) int { return strings.Compare(a.Key, b.Key) })
	return spec
}

// isText tells whether text has 1 to limit bytes and no control characters.
func isText(text string, limit int) bool {
	return text != "" && len(text) <= limit && !strings.ContainsFunc(text, unicode.IsControl)
}

// fitsPath tells whether a name can be the end of a path. Clients and http.ServeMux drop
// empty segments and dots, and Traefik stops at a listed service that it cannot ask for.
func fitsPath(name string) bool {
	for segment := range strings.SplitSeq(name, "/") {
		if segment == "" || segment == "." || segment == ".." {
			return false
		}
	}
	return true
}

const pathRule = `it becomes part of a URL, so no part between slashes may be empty, "." or ".."`

// notInID matches the characters that leaseID replaces. Native ids may have some of them,
// but stored records and tokens depend on this mapping.
var notInID = regexp.MustCompile(`[^A-Za-z0-9._~:@-]`)

// leaseID returns a name as it is if it is a valid id without a match of notInID. Otherwise
// it replaces the matches and appends a hash.
func leaseID(name string) string {
	if params.IsID(name) == "" && !notInID.MatchString(name) {
		return name
	}
	id := notInID.ReplaceAllLiteralString(name, "_")
	sum := sha256.Sum256([]byte(name))
	suffix := fmt.Sprintf("~%x", sum[:8])
	return id[:min(len(id), wire.MaxID-len(suffix))] + suffix
}

func serviceKey(onNode, id string) string {
	if onNode != "" {
		id += "@" + onNode
	}
	return servicePrefix + leaseID(id)
}

func nodeKey(onNode string) string { return nodePrefix + onNode }

// idOfKey returns a key without its prefix.
func idOfKey(key string) string {
	_, id, _ := strings.Cut(key, "/")
	return id
}

// checkTag returns the tag by which the record of a check is found.
func checkTag(onNode, id string) string { return onNode + "\n" + id }

// timerID returns the id of a check's timer. The address of the timer is the key.
func timerID(key, checkID string) string { return timerPrefix + key + "/" + checkID }
