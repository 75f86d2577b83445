package lease

import "github.com/rollcall/rollcall/registry/core"

// Cause says why a lease ended.
type Cause uint8

// The causes. The API shows their names; see docs/openapi.yaml.
const (
	CauseExpired Cause = iota + 1
	CauseLeft
	CauseEvicted
	CauseReplaced
)

var causeNames = [...]string{"", "expired", "left", "evicted", "replaced"}

func (c Cause) String() string { return core.NameOf(causeNames[:], c) }

// EndRecord is the durable record of why a lease ended.
type EndRecord struct {
	NS, ID, Service  string
	Epoch            uint64
	Cause            Cause
	At               int64 // Unix milliseconds
	Revision         uint64
	Leader           string // node id
	Term             uint64
	LastSeq          uint64
	LastRenewalAgeMS uint64
	// RenewedAt is when the lease was last renewed, or granted if it never was, in Unix
	// milliseconds. It is 0 in end records of rules level 0, which do not have it.
	RenewedAt     int64
	TTL           uint32
	OverdueMS     uint64
	Missed        uint64
	LeaderStallMS uint32
	EvictedBy     string // id of the token that evicted the lease, or ""
	WithParent    bool   // the lease ended because its parent did
	Failed        bool   // with CauseLeft: the holder left because it had failed
	Reason        string // with Failed: the holder's description of the failure

	Details Details // "" below PresenceRules
	Port    uint16
}

// Died reports whether the lease expired, was evicted, or left as failed.
func (e *EndRecord) Died() bool {
	return e.Cause == CauseExpired || e.Cause == CauseEvicted || e.Failed
}

// Spec returns the last Spec of the lease. It is not known below PresenceRules.
func (e *EndRecord) Spec() (spec Spec, known bool) {
	if e.Details == "" {
		return spec, false
	}

	spec.Unpack(e.Details)
	spec.Service = e.Service
	spec.Port = e.Port
	return spec, true
}

// SetSpec records the last Spec of the lease.
func (e *EndRecord) SetSpec(spec *Spec) {
	e.Details = spec.Details()
	e.Port = spec.Port
}
