package incident

import (
	"regexp"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/registry/lock"
)

// State is the state of a lease, as far as the rules care.
type State uint8

// The states.
const (
	Absent   State = iota
	Healthy        // alive
	Critical       // draining because of its check
	Idle           // draining by choice, or held: neither healthy nor failed
)

// Drained returns the state of a lease of that service while it drains by choice. A drained machine is
// still there, and its instances are judged by themselves.
func Drained(service string) State {
	if service == catalog.AgentService {
		return Healthy
	}
	return Idle
}

// Lease is what the rules need of every lease.
type Lease struct {
	State     State
	Service   string
	Pinged    bool
	Contends  bool // for a lock; see IsContender
	Addressed bool // it has an address or a port, so it serves until it is stopped
	Owned     bool // it belongs to an owner, so it counts for no service or lock; see Engine.Tracks
	Device    bool // it belongs to an owner, but counts like any instance
	GrantedAt wire.Time
	// staysCritical marks a drained or held machine with a failed check. That begins no failure, and ends none.
	staysCritical bool
}

// isJob reports whether the lease is pinged, and not listed in discovery.
func (l *Lease) isJob() bool { return l.Pinged && !l.Addressed }

func (l *Lease) isDevice() bool { return l.Owned || l.Device }

// FailCheck notes that the agent of a machine reports a failed check, for which its lease does not drain.
func (l *Lease) FailCheck(alive bool) {
	l.staysCritical = !alive
	if alive {
		l.State = Critical
	}
}

// End says how a lease ended.
type End uint8

// The ends. From Expired on they are deaths.
const (
	NotEnded End = iota
	Left         // cleanly
	Replaced     // by a new registration of its id
	Expired
	Failed // it left, and said that it had failed
	Evicted
	Killed // it was replaced, and its holder has been silent since; only a Kill has this end
)

// Details describe a lease that has died, was replaced or is critical. Other changes need them only if
// Engine.Follows says so.
type Details struct {
	Address    string
	Port       int
	Tags       []string
	Parent     string // its id
	WithParent bool   // the lease ended because its parent did
	Quote      string // the reason of a failure, or the output of a critical check
	Host       string // from hostname.MetaKey in its meta
	LockName   string // from lockname.MetaKey in its meta
	Machine    string // on which it runs; Engine.Locate sets it, and Apply calls that

	Exit        catalog.Exit // from catalog.MetaExit in its meta
	FromCatalog bool         // see catalog.IsMarked

	Epoch    uint64 // of a lease that has ended
	TTLMS    int64
	SilentMS int64 // since its last renewal, or its grant
	Renewed  bool  // it has sent a heartbeat

	Replaced *Details // of the old lease, if a takeover may be a kill; the others then describe the new one

	Run    wire.Run // the recorded run of a job that has ended the lease, or zero
	Advice string   // see Failure.Advice
	Paused bool     // the lease has left because its job is paused
	// ResumedStreak is 0 unless the end of a pause reports Run again. Then it is the job's number of bad runs in a row.
	ResumedStreak int
}

// Change is an event of one id.
type Change struct {
	NS, ID        string
	Before, After Lease
	End           End     // of Before
	Details       Details // of After, or of Before if that has died or left
}

// clientContender matches the end of the ids under which the Go client contends for locks. The hexadecimal
// ids of the other clients are left out, because an ordinary id that ends in a Unix time looks the same.
var clientContender = regexp.MustCompile(`:[^:]*-[a-z2-7]{10}$`)

// IsContender reports whether a lease holds a lock or waits for it. Leases that were granted below
// rules level 4 lack the mark, and are recognized by their ids.
func IsContender(id string, l Lease) bool {
	if l.Contends {
		return true
	}
	if l.Service != "" || l.Pinged {
		return false
	}

	const suffix = len("-abcdefghij")
	hasSuffix := len(id) > suffix && id[len(id)-suffix] == '-' // quicker than the patterns
	return hasSuffix && (clientContender.MatchString(id) || lockname.IsPerRequest(id))
}

// machineOf returns the node name in the id of an agent's lease, or "".
func machineOf(id string) string { return catalog.MachineName(id) }

// key identifies a subject. Machines, jobs and instances are all of the kind wire.SubjectInstance
// and named by their ids, so that an id which returns in another role is still back.
type key struct{ ns, kind, name string }

func (k key) clone() key { return key{strings.Clone(k.ns), k.kind, strings.Clone(k.name)} }

func keyOf(ns string, s wire.Subject) key {
	switch s.Kind {
	case wire.SubjectMachine:
		return key{ns, wire.SubjectInstance, catalog.MachineID(s.Name)}
	case wire.SubjectJob:
		return key{ns, wire.SubjectInstance, s.Name}
	}
	return key{ns, s.Kind, s.Name}
}

func (in *Incident) key() key {
	if in.Finding.Source != "" {
		return key{in.NS, in.Finding.Source, in.Subject.Name}
	}
	return keyOf(in.NS, in.Subject)
}

// LeaseID returns the id of a machine, a job or an instance, and "" for other subjects.
func LeaseID(s wire.Subject) string {
	if k := keyOf("", s); k.kind == wire.SubjectInstance {
		return k.name
	}
	return ""
}

// groupOf returns the service or the lock that a lease counts for, if there is one. A member can
// replace other members; machines and jobs count only towards a declared minimum.
func groupOf(ns, id string, l Lease) (k key, member bool) {
	switch {
	case l.State == Absent || l.Owned:
		return key{}, false
	case IsContender(id, l):
		return key{ns, wire.SubjectLock, lock.Name(id)}, true
	case l.Service == "":
		return key{}, false
	}
	return key{ns, wire.SubjectService, l.Service}, !l.Pinged && machineOf(id) == ""
}
