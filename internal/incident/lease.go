package incident

import (
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry/lease"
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
	Kind      lease.Kind
	Service   string
	Pinged    bool // pings renew it, so each of its ends is a run
	Addressed bool // it has an address or a port, so it serves until it is stopped
	// Device says that the lease has an owner, although its Kind is that of a lease without one. A watch counts such
	// leases like any other.
	Device    bool
	GrantedAt wire.Time
	// staysCritical marks a drained or held machine with a failed check. That begins no failure, and ends none.
	staysCritical bool
}

// HasOwner reports whether the lease belongs to a person or a device; see Engine.Screen.
func (l *Lease) HasOwner() bool { return l.Kind == lease.Device || l.Kind == lease.Presence }

func (l *Lease) isDevice() bool { return l.HasOwner() || l.Device }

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

// machineOf returns the node name in the id of an agent's lease, or "". It is for ids whose lease is not at hand.
func machineOf(id string) string { return catalog.MachineName(id) }

// key identifies a subject. Machines, jobs and instances are all of the kind wire.SubjectInstance
// and named by their ids, so that an id which returns in another role is still back.
type key struct{ ns, kind, name string }

func (k key) clone() key { return key{strings.Clone(k.ns), k.kind, strings.Clone(k.name)} }

// subject returns the subject of a group's key.
func (k key) subject() wire.Subject {
	if k.kind == SourceWatched {
		return wire.Subject{Kind: wire.SubjectService, Name: k.name}
	}
	return wire.Subject{Kind: k.kind, Name: k.name}
}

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
	if id := in.identity(); id.source() != "" {
		return key{in.NS, id.source(), in.Subject.Name}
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

// serviceKey returns the key of the service of a lease, or the zero key if the name is empty.
func serviceKey(ns, name string) key {
	if name == "" {
		return key{}
	}
	if name, isWatched := catalog.CutWatched(name); isWatched {
		return watchedKey(ns, name)
	}
	return key{ns, wire.SubjectService, name}
}

// groupOf returns the service or the lock whose other members can replace a lease, if there is one.
func groupOf(ns, id string, l Lease) (k key, member bool) {
	switch {
	case l.State == Absent:
		return key{}, false
	case l.Kind == lease.Contender:
		return key{ns, wire.SubjectLock, lock.Name(id)}, true
	case l.Kind.Serves(l.Service) && !l.Pinged:
		return serviceKey(ns, l.Service), true
	}
	return key{}, false
}

// otherServiceOf returns the service among whose others a lease counts, or the zero key; see members.others.
func otherServiceOf(ns string, l *Lease) key {
	isOther := l.Kind == lease.Machine || l.Kind == lease.Instance && l.Pinged
	if !isOther || l.State != Healthy {
		return key{}
	}
	return serviceKey(ns, l.Service)
}
