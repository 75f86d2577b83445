package lease

import (
	"regexp"
	"strings"

	"github.com/rollcall/rollcall/internal/protocol/lockname"
)

// Kind says what a lease stands for. Status, metrics and incidents all go by it. The state machine does not, so
// KindOf can change without a new rules level.
type Kind uint8

// The kinds.
const (
	Instance  Kind = iota + 1 // of its service, if it names one
	Job                       // pinged, and without an address or a port
	Machine                   // held by an agent
	Contender                 // holds a lock, or waits for one; it never has a service
	Device                    // its id is the name of its owner
	Presence                  // any other lease with an owner, such as a browser tab or a membership of a room
)

// MachinePrefix comes before the name of a machine in the id of its agent's lease.
const MachinePrefix = "agent:"

// Marks has the facts about a lease that decide its kind, apart from its id and its service.
type Marks struct {
	Pinged    bool
	Contends  bool
	Addressed bool // it has an address or a port
	Owned     bool
	SelfOwned bool // the name of its owner is its id
}

// KindOf returns the kind of a lease.
func KindOf(id, service string, m Marks) Kind {
	switch {
	case m.SelfOwned:
		return Device
	case m.Owned:
		return Presence
	case m.Contends, service == "" && !m.Pinged && isContenderID(id):
		return Contender
	case len(id) > len(MachinePrefix) && strings.HasPrefix(id, MachinePrefix):
		return Machine
	case m.Pinged && !m.Addressed:
		return Job
	}
	return Instance
}

// Serves reports whether a lease of the kind is an instance of a service, which may be "".
func (k Kind) Serves(service string) bool { return k == Instance && service != "" }

// Marks returns the marks of the lease that has this spec and an id.
func (s *Spec) Marks(id string) Marks {
	relations := s.Relations()
	return relations.Marks(id, s.Address != "" || s.Port != 0)
}

// Kind returns the kind of the lease that has this spec and an id.
func (s *Spec) Kind(id string) Kind { return KindOf(id, s.Service, s.Marks(id)) }

// Marks returns the marks of the lease that has these relations and an id.
func (r *Relations) Marks(id string, addressed bool) Marks {
	return Marks{
		Pinged:    r.Pinged,
		Contends:  r.Contends,
		Addressed: addressed,
		Owned:     r.Owner != "",
		SelfOwned: r.Owner != "" && r.Owner == id,
	}
}

// clientContender matches the end of the ids under which the Go client contends for locks. The hexadecimal
// ids of the other clients are left out, because an ordinary id that ends in a Unix time looks the same.
var clientContender = regexp.MustCompile(`:[^:]*-[a-z2-7]{10}$`)

// isContenderID recognizes the contenders that were granted below core.ContenderRules, which lack the mark.
func isContenderID(id string) bool {
	const suffix = len("-abcdefghij")

	hasSuffix := len(id) > suffix && id[len(id)-suffix] == '-' // quicker than the patterns
	return hasSuffix && (clientContender.MatchString(id) || lockname.IsPerRequest(id))
}
