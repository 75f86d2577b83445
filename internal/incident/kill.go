package incident

import (
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/expiry"
)

// maxSuspects limits the takeovers whose old holders the engine waits for. Further ones count only towards a loop.
const maxSuspects = 10_000

// Kill is a takeover whose old holder is silent.
type Kill struct {
	takeover
	change   Change // with the Details of the old lease
	silenced bool   // at the takeover
}

// suspects has the takeovers that may turn out to be kills. They are not stored: after an election, silence proves
// nothing.
type suspects struct {
	kills  []*Kill       // the oldest first
	leases map[key]Lease // the present lease of each of their ids
}

func (ss *suspects) add(e *Engine, c *Change, t takeover) {
	if c.Details.Replaced == nil || len(ss.kills) >= maxSuspects {
		return
	}

	k := &Kill{takeover: t}
	k.change = Change{NS: c.NS, ID: c.ID, Before: c.Before, After: c.After, End: Killed, Details: *c.Details.Replaced}
	k.change.After.State = Healthy // the failure waits for that
	e.Locate(c.NS, c.ID, c.Before, &k.change.Details)
	k.silenced = k.isSilenced(e)
	ss.kills = append(ss.kills, k)

	if ss.leases == nil {
		ss.leases = map[key]Lease{}
	}
	ss.leases[k.key()] = c.After
}

// follow notes what becomes of the ids of the suspects.
func (ss *suspects) follow(c *Change) {
	id := key{c.NS, wire.SubjectInstance, c.ID}
	if _, isSuspect := ss.leases[id]; isSuspect {
		ss.leases[id] = c.After
	}
}

// forgetSettledIDs drops the leases that no suspect needs.
func (ss *suspects) forgetSettledIDs() {
	needed := make(map[key]Lease, len(ss.kills))
	for _, k := range ss.kills {
		needed[k.key()] = ss.leases[k.key()]
	}
	ss.leases = needed
}

func (k *Kill) key() key { return key{k.change.NS, wire.SubjectInstance, k.change.ID} }

func (k *Kill) isSilenced(e *Engine) bool {
	c := &k.change
	return e.silences.ofMember(c.NS, c.Details.Member(c.ID, c.Before.Service)) > e.wallNow()
}

// fate returns expiry.FateKilled if the takeover is a failure, and expiry.FatePending if it may become one.
// current is the present lease of the id.
func (k *Kill) fate(e *Engine, current Lease) expiry.Fate {
	if e.now < k.at+k.change.Details.TTLMS {
		return expiry.FatePending
	}

	c := &k.change
	was, _ := groupOf(c.NS, c.ID, c.Before)
	is, _ := groupOf(c.NS, c.ID, current)
	switch {
	case current.State == Critical && e.now < k.at+maxStartMS:
		return expiry.FatePending
	case current.State != Healthy, current.Pinged, was != is:
		return expiry.FateUnknown // the id has failed or was stopped since, and the other rules have judged that
	case k.silenced && !k.isSilenced(e):
		return expiry.FateUnknown
	}
	return e.fateOf(k.takeover)
}

// TakeKills returns the takeovers that have turned out to be kills. Call it when the engine has reached the present,
// and pass each to ApplyKill before the next change.
func (e *Engine) TakeKills() (kills []*Kill) {
	ss := &e.suspects
	before := len(ss.kills)
	ss.kills = slices.DeleteFunc(ss.kills, func(k *Kill) bool {
		fate := k.fate(e, ss.leases[k.key()])
		if fate == expiry.FateKilled {
			kills = append(kills, k)
		}
		return fate != expiry.FatePending
	})

	if len(ss.kills) < before {
		ss.forgetSettledIDs()
	}
	return kills
}

// ApplyKill adds the failure of a kill. Like Apply, it charges that to the id itself if nobody can replace the id, or
// if it is expected.
func (e *Engine) ApplyKill(k *Kill) {
	c := &k.change
	own := e.subjects[k.key()]
	expected := own != nil && own.isExpected()

	if group, isMember := groupOf(c.NS, c.ID, c.Before); isMember && !expected {
		e.subject(group).followKill(k)
		return
	}

	if own == nil {
		own = e.subject(k.key())
		own.members.instances.add(1, k.at)
	}
	own.followKill(k)
}

// followKill adds a failure after which the id was back at once. It leaves the subject steady, because a rolling
// deploy of a program that does not leave looks the same. Only a loop of takeovers can page.
func (s *subject) followKill(k *Kill) {
	c := &k.change
	t := &transition{change: *c, before: c.Before, after: c.After, cause: wire.IncidentDied}
	s.learn(t)
	s.failByEnd(t, s.sizeAt(&c.Before, k.at-1))

	if s.record != nil {
		s.record.warning.followReturn(s, c, &c.After)
	}
	s.touch()
}
