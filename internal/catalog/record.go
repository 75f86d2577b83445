// Package catalog has the records that stand for registrations of the Consul API. Servers and
// agents share them.
package catalog

import (
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/registry/lease"
)

// The limits of records.
const (
	MaxRecordBytes = 64 << 10
	MaxRecords     = 100_000
	MaxTotalBytes  = 128 << 20 // of all records
	MaxChecks      = 16        // of one record
	MaxOutput      = 2 << 10   // bytes of a check's output; the rest is cut off
	MinKeepDead    = 10 * time.Second
	MaxKeepDead    = 7 * 24 * time.Hour
)

// The ids of the checks that stand for maintenance.
const (
	MaintenancePrefix = "_service_maintenance:" // and the id of the service
	NodeMaintenance   = "_node_maintenance"     // clients take a check of this id for the end of all services
)

// The states of a check.
const (
	Passing  = "passing"
	Warning  = "warning"
	Critical = "critical"
)

// Statuses has the states of a check from best to worst.
var Statuses = []string{Passing, Warning, Critical}

// Record is a registration: a service or a node with its checks, a single check, or a
// session. It is stored as JSON in the address of a lease in RecordNS, so its fields and
// those of its parts are a format on disk. The tags of that lease index the checks.
//
// A service also has a lease in the served namespace, which is what other readers see. That
// lease is the timer of the check with the shortest TTL, and drains while a check is critical.
// The record outlives it, so that a pass can grant it again.
type Record struct {
	OnNode  string   `json:",omitempty"` // name of the catalog node; "" for the shared node
	Host    string   `json:",omitempty"` // address of the client, if the service has none
	Service *Service `json:",omitempty"`
	Node    *Node    `json:",omitempty"`
	Session *Session `json:",omitempty"`
	Checks  []Check  `json:",omitempty"`
	// Drained says that a check makes the lease drain. In a record that was stored below rules level 3,
	// it is false while an operator drains the lease.
	Drained bool `json:",omitempty"`
	// OperatorDrain keeps an operator's drain while the service has no lease.
	OperatorDrain bool `json:",omitempty"`
	// ByAgent says that the record is a copy of what an agent has. Its leases are children of the
	// agent's lease, its checks have no TTL, and only that agent changes it.
	ByAgent bool `json:",omitempty"`
	// KeepDead, in the record of an agent's node, is how long the node and its services stay in the
	// catalog after the agent's lease has ended.
	KeepDead time.Duration `json:",omitempty"`
	// Failure, in the record of an agent's service, says why the service has died. Its lease ends as
	// failed with that reason, even if it had none yet.
	Failure string `json:",omitempty"`
	// Run tells the runs of a container apart. Each gets a lease of its own, even if the cluster has
	// missed the stop between them, so that a slow start is no failure of a healthy instance.
	Run int64 `json:",omitempty"`
	// FromFile says that an agent has the service from a file. It never leaves the agent.
	FromFile bool `json:",omitempty"`
	// Container is set if an agent has the service from Docker. It never leaves the agent.
	Container *Container `json:",omitempty"`
	// OutputDue is the cluster time until which changes of the output on the lease have used up
	// their allowance; see leaseCheck.
	OutputDue uint64 `json:",omitempty"`
}

// Container is what a restarted agent needs to tell how a run of a container has ended.
type Container struct {
	ID         string
	Started    int64  // in Unix nanoseconds; it identifies the run
	Boot       string `json:",omitempty"` // identifies the boot of the machine in which the agent saw it run
	StopSignal int
	AutoRemove bool  `json:",omitempty"`
	StoppingAt int64 `json:",omitempty"` // when it got its StopSignal, or 0
	// Starting keeps the record from the cluster: the run is within its start period, and its probes have not passed.
	Starting bool `json:",omitempty"`
	Exit     Exit `json:",omitempty"` // set if the run has ended that way
}

// Check is a check in a record.
type Check struct {
	ID, Name, Status    string
	Type, Notes, Output string        `json:",omitempty"`
	TTL                 time.Duration `json:",omitempty"`
	Expired             bool          `json:",omitempty"` // the TTL ran out, and there is no timer
	DeregisterAfter     time.Duration `json:",omitempty"`
	OutputMaxSize       int           `json:",omitempty"` // of a TTL check; 0 is MaxOutput
	CriticalSince       uint64        `json:",omitempty"` // cluster time; only with DeregisterAfter

	Interval, Timeout time.Duration `json:",omitempty"` // of a check with a Probe
	Probe             *Probe        `json:",omitempty"` // never leaves the agent, since it may have credentials
	FromFile          bool          `json:",omitempty"` // as for a Record
}

// HasTimer tells whether the TTL of the check is running.
func (c *Check) HasTimer() bool { return c.TTL > 0 && !c.Expired }

// Expire makes the check critical because its TTL has run out.
func (c *Check) Expire() {
	if c.Expired {
		return
	}
	c.Expired, c.Status = true, Critical
	if c.Output == "" {
		c.Output = "TTL expired"
	} else {
		c.Output = "TTL expired (last output before timeout follows): " + c.Output
	}
}

// DecodeRecord returns the record in a lease, or nil if there is none.
func DecodeRecord(l *lease.Lease) *Record {
	var r *Record
	if l == nil || json.Unmarshal([]byte(l.Spec.Address), &r) != nil {
		return nil
	}
	return r
}

// MayHaveBadCheck reports whether the record in a lease may have a check that fails or warns. It decodes nothing,
// so a scan can skip nearly all records cheaply. l may be nil.
func MayHaveBadCheck(l *lease.Lease) bool {
	if l == nil {
		return false
	}

	const status = `"Status":"`
	encoded := l.Spec.Address
	return strings.Contains(encoded, status+Warning) || strings.Contains(encoded, status+Critical)
}

// FindCheck returns the check with an id, or nil. r may be nil.
func (r *Record) FindCheck(id string) *Check {
	for i := 0; r != nil && i < len(r.Checks); i++ {
		if r.Checks[i].ID == id {
			return &r.Checks[i]
		}
	}
	return nil
}

// PutCheck adds or redefines a check. Its status counts only if it is new, and is critical by
// default: a client that registers again must not turn a failed check into a passing one.
func (r *Record) PutCheck(c Check) {
	if old := r.FindCheck(c.ID); old != nil {
		c.Status, c.Output, c.Expired = old.Status, old.Output, old.Expired && c.TTL > 0
	}
	r.SetCheck(c)
}

// SetCheck adds or replaces a check with its status and output.
func (r *Record) SetCheck(c Check) {
	c.Status = cmp.Or(c.Status, Critical)
	old := r.FindCheck(c.ID)
	if old == nil {
		r.Checks = append(r.Checks, c)
		return
	}
	if c.Status == old.Status {
		c.CriticalSince = old.CriticalSince
	}
	*old = c
}

// EqualButOutput tells whether two records differ at most in the output of checks. Either may be nil.
func (r *Record) EqualButOutput(other *Record) bool {
	if r == nil || other == nil {
		return r == other
	}
	a, b := *r, *other
	a.Checks, b.Checks = nil, nil
	return reflect.DeepEqual(a, b) && slices.EqualFunc(r.Checks, other.Checks, func(c, d Check) bool {
		c.Output = d.Output
		return reflect.DeepEqual(c, d)
	})
}

// RemoveCheck removes a check, if the record has it.
func (r *Record) RemoveCheck(id string) {
	r.Checks = slices.DeleteFunc(r.Checks, func(c Check) bool { return c.ID == id })
}

// IsCritical tells whether a check is critical. r may be nil.
func (r *Record) IsCritical() bool {
	return r != nil && slices.ContainsFunc(r.Checks, func(c Check) bool { return c.Status == Critical })
}

// MainCheck returns the check whose timer is the lease of the service, or the zero check.
func (r *Record) MainCheck() (shortest Check) {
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

// DeregisterAt returns the cluster time at which a service has been critical for too long, or 0.
func (r *Record) DeregisterAt() (at uint64) {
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

// HiddenTimers returns the checks that have a timer in RecordNS. r may be nil.
func (r *Record) HiddenTimers() []Check {
	if r == nil {
		return nil
	}
	main := r.MainCheck()
	return slices.DeleteFunc(slices.Clone(r.Checks), func(c Check) bool { return !c.HasTimer() || c.ID == main.ID })
}

// IsMaintenance tells whether the check stands for the maintenance of a service or a node.
func (c Check) IsMaintenance() bool {
	return c.Status == Critical && (c.ID == NodeMaintenance || strings.HasPrefix(c.ID, MaintenancePrefix))
}

// InMaintenance tells whether a service is in maintenance. r may be nil.
func (r *Record) InMaintenance() bool {
	return r != nil && r.Service != nil && r.FindCheck(MaintenancePrefix+r.Service.ID) != nil
}

// FitOutput returns as much of a reported output as the check keeps.
func (c *Check) FitOutput(text string) string {
	if c.OutputMaxSize > 0 {
		text = text[:min(len(text), c.OutputMaxSize)]
	}
	return CutOutput(text)
}

// CutOutput returns as much of a text as a check keeps.
func CutOutput(text string) string { return strings.ToValidUTF8(text[:min(len(text), MaxOutput)], "") }
