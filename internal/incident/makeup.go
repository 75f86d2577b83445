package incident

import (
	"slices"

	"github.com/rollcall/rollcall/internal/lib/words"
)

// makeup says what a service consists of, and so what counts towards its minimum. A service with leases of several
// kinds has the highest makeup among them. That does not fall while the service has a record, or else the devices of a
// backend would stand in for it as soon as it is down.
type makeup uint8

const (
	ofNothing    makeup = iota
	ofJobs              // nothing counts
	ofDevices           // it is a fleet
	ofOthers            // see members.others
	ofRegistered        // its instances count, and the others beside them
)

// makeupNames has the stored names. Earlier releases know only memo.Registered.
var makeupNames = [...]string{ofJobs: "jobs", ofDevices: "devices", ofOthers: "others", ofRegistered: ""}

// presentMakeup returns the makeup of the subject's healthy leases.
func (s *subject) presentMakeup() makeup {
	m := &s.members
	switch {
	case !s.kindPolicy.takesMinimum:
		return ofNothing
	case m.instances.now > 0:
		return ofRegistered
	case m.others > 0:
		return ofOthers
	case s.devices() > 0:
		return ofDevices
	case m.census != nil && m.census.jobs > 0:
		return ofJobs
	}
	return ofNothing
}

// raiseMakeup notes that a service has, or has just had, a lease of some kind.
func (s *subject) raiseMakeup(m makeup) {
	if s.kindPolicy.takesMinimum {
		s.members.makeup = max(s.members.makeup, m)
	}
}

// refreshMakeup lets a service without a record forget the leases that it has had.
func (s *subject) refreshMakeup() {
	if s.record == nil {
		s.members.makeup = s.presentMakeup()
	}
}

// restoreMakeup ends the replay, which also shows leases that the service had lost before its record began.
func (s *subject) restoreMakeup() {
	if r := s.record; r == nil || r.counts.declared {
		s.members.makeup = s.presentMakeup()
	}
	if s.record != nil {
		s.raiseMakeup(s.record.counted.makeup)
	}
}

// counted says what counts towards the minimum of a record's subject. It is zero without a minimum.
type counted struct {
	makeup       makeup
	skipsDevices bool // the service has devices beside its instances
}

func (s *subject) whatCounts() counted {
	if s.minimum() == 0 {
		return counted{}
	}

	m := s.members.makeup
	return counted{makeup: m, skipsDevices: m > ofDevices && s.devices() > 0}
}

func (m *memo) counted() counted {
	c := counted{skipsDevices: m.SkipsDevices}
	if i := slices.Index(makeupNames[:], m.Makeup); i >= 0 {
		c.makeup = makeup(i)
	}
	if m.Registered {
		c.makeup = ofRegistered
	}
	return c
}

// IsFleet reports whether the subject is a service whose minimum counts devices.
func (in *Incident) IsFleet() bool { return in.Memo.Makeup == makeupNames[ofDevices] }

// memberNoun returns what Healthy and Wanted count in a service, and the word for one that counts.
func (in *Incident) memberNoun() (noun, well string) {
	if in.IsFleet() {
		return "device", "online"
	}
	return "instance", "healthy"
}

// adviseOnMinimum says why a service is below its minimum although it has leases, or where its devices are listed.
func (in *Incident) adviseOnMinimum() string {
	if !in.IsOpen() || !in.IsBelowMinimum() {
		return ""
	}

	switch c := in.Memo.counted(); {
	case c.makeup == ofDevices:
		return "List the devices that are offline (" + words.Command("owners --state", in.NS, "offline") + ")."
	case c.makeup == ofJobs:
		remove := words.Command("expect service", in.NS, in.Subject.Name, "--delete")
		return "Its jobs do not count, because they only run now and then. If it is to have only jobs, delete its minimum (" + remove + ")."
	case c.skipsDevices:
		return "Its devices do not count, because it has had instances too. For an alert on their number, give them a service of their own."
	}
	return ""
}
