package incidenttest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/status"
	"github.com/rollcall/rollcall/registry"
)

const (
	grace         = 30 * second
	maxLeaderless = 20 * second
)

// RunModel holds the incidents and their readers against the truth, for an hour. Every third seed has an
// event log that is too short for a failover.
func RunModel(t *testing.T, seed uint64) {
	keep := registry.DefaultRetention()
	if seed%3 == 2 {
		keep.History.EventMax = 8
	}

	synctest.Test(t, func(t *testing.T) {
		w := NewWorld(t, keep)
		c := &checker{
			truth:     newTruth(w, seed),
			follower:  status.NewFollower(w.View, func() *ledger.Snapshot { return w.Source.Snapshot() }),
			inboxes:   newInboxes(w),
			checked:   map[uint64]bool{},
			owedSince: map[uint64]int64{},
			gaps:      keep.History.EventMax == 8,
		}
		c.inbox = c.inboxes[0]
		c.run()
	})
}

type checker struct {
	*truth
	follower  *status.Follower
	inboxes   []*Inbox
	inbox     *Inbox           // the one without a filter
	backs     int              // that messages have claimed
	owedSince map[uint64]int64 // when an incident was first seen without a message
	checked   map[uint64]bool  // the ended incidents
	gaps      bool             // events get lost, and with them the time of a drain or a failed check
}

func (c *checker) run() {
	var leaderlessUntil int64
	for c.Wall < Dawn+60*minute {
		c.advance(c.Wall > Dawn+minute && c.Wall < Dawn+30*minute)
		if c.Wall == Dawn+47*minute {
			c.repair()
		}
		for _, t := range c.things {
			c.observe(t)
		}
		if c.random.IntN(150) == 0 && c.Wall > leaderlessUntil+minute {
			c.note("failover")
			c.FailOver()
			for _, r := range c.inboxes {
				r.Sender = nil
			}
			c.Lossy, leaderlessUntil = c.random.IntN(3) == 0, c.Wall+c.random.Int64N(maxLeaderless)
		}
		if c.Wall < leaderlessUntil {
			continue
		}
		s := c.Snapshot()
		c.check(s)
		c.deliver(s)
		c.checkMessages()
		if (c.Wall-Dawn)%(30*second) == 0 {
			c.checkAgreement(s)
		}
	}
	s := c.Snapshot()
	if len(s.Open) > 0 {
		c.fail(s.Open[0].Subject, "all is well, but %s", s.Open[0].Summary())
	}
	for _, r := range c.inboxes {
		for _, told := range r.incidents {
			if told.Outcome == "" {
				c.fail(told.Subject, "all is well, but the last thing that %s has heard is that %s", r.Receiver, told.Summary)
			}
		}
	}
	if len(s.Ended) < 5 || c.backs == 0 {
		c.Fatalf("only %d incidents happened, and %d ids were said to be back", len(s.Ended), c.backs)
	}
}

// deliver serves the receivers, and asks the oracle.
func (c *checker) deliver(s *ledger.Snapshot) {
	for _, r := range c.inboxes {
		known := len(r.Heard)
		r.Deliver(s)
		for _, h := range r.Heard[known:] {
			c.checkMessageIsTrue(c.things[slices.IndexFunc(c.things, func(t *thing) bool { return t.Subject == h.Subject })], r, h)
		}
	}
	for _, t := range c.things {
		c.checkOutagesArrive(t)
	}
}

func (c *checker) fail(about wire.Subject, format string, args ...any) {
	c.Helper()
	log := slices.DeleteFunc(slices.Clone(c.log), func(line string) bool {
		return !strings.Contains(line, about.Name) && !strings.Contains(line, "failover") && !strings.Contains(line, "s  host")
	})
	c.Fatalf("%s\n%5d s  %s", strings.Join(log[max(0, len(log)-40):], "\n"), (c.Wall-Dawn)/second, fmt.Sprintf(format, args...))
}

func (c *checker) check(s *ledger.Snapshot) {
	for _, t := range c.things {
		var open *incident.Incident
		for _, in := range slices.Concat(s.Open, s.Ended) {
			if in.Subject != t.Subject || c.checked[in.ID] {
				continue
			}
			c.checkClaims(t, in)
			if c.checked[in.ID] = !in.IsOpen(); in.IsOpen() {
				open = in
			}
		}
		c.checkReported(t, open)
	}
}

// checkClaims checks that all that an incident says is true.
func (c *checker) checkClaims(t *thing, in *incident.Incident) {
	since := int64(in.Since)
	explains := func(m *mishap) bool {
		return m.at <= since && since <= m.seenAt || c.gaps && in.Cause == wire.IncidentCritical
	}
	if in.Cause != wire.IncidentMissing && !slices.ContainsFunc(t.mishaps, explains) {
		c.fail(t.Subject, "nothing happened, but %s: %+v", in.Summary(), in)
	}
	if in.Cause == wire.IncidentMissing && !c.gaps && len(c.healthyAt(t, since+grace/2)) >= max(t.minimum, 1) && len(in.Failures) == 0 {
		c.fail(t.Subject, "there were enough, but %s", in.Summary())
	}
	for _, f := range in.Failures {
		if f.BackAt != 0 && (f.BackAt < f.At || !slices.Contains(c.healthyAt(t, int64(f.BackAt)), f.ID)) {
			c.fail(t.Subject, "%s was not back at %d s", f.ID, (f.BackAt-Dawn)/second)
		}
	}
	if in.Outcome == wire.OutcomeWithdrawn {
		c.checkLapse(t, in)
	}
	if in.Outcome != wire.OutcomeRecovered {
		return
	}
	// It must really have had enough for each mishap that the cluster knew of. If the failed ids are all
	// back, it may count an instance that has died within the last TTL; the expiry must reopen the case.
	ended := int64(in.EndedAt)
	ghost := slices.IndexFunc(t.mishaps, func(m *mishap) bool { return m.at <= ended && ended < m.seenAt })
	for _, m := range t.mishaps {
		switch {
		case m.over || m.seenAt < since || m.seenAt > ended:
		case ghost >= 0 && !slices.ContainsFunc(in.Failures, func(f incident.Failure) bool { return f.BackAt == 0 }):
			m.seenAt, m.ghost = t.mishaps[ghost].seenAt, t.mishaps[ghost].id
		default:
			c.fail(t.Subject, "%s, but nothing has made up for %+v", in.Summary(), m)
		}
	}
}

func (c *checker) healthyAt(t *thing, at int64) (ids []string) {
	for _, p := range t.procs {
		if p.wasHealthy(at) {
			ids = append(ids, p.id)
		}
	}
	return ids
}

// checkReported checks that an outage beyond the grace has an open incident that was told.
func (c *checker) checkReported(t *thing, open *incident.Incident) {
	outage := t.shortAt != 0 && t.excuseAt < t.shortAt && c.Wall > t.shortAt+DefaultTTL+t.grace
	ghost := slices.ContainsFunc(t.mishaps, func(m *mishap) bool { return c.Wall <= m.seenAt }) // a dead instance still counts
	outage = outage && !ghost
	outage = outage || slices.ContainsFunc(t.mishaps, func(m *mishap) bool { return !m.over && c.Wall > m.seenAt })
	silenced, partly := c.Wall < c.silencedUntil[t.Name], slices.ContainsFunc(t.procs, c.isSilenced)
	switch {
	case outage && open == nil:
		c.fail(t.Subject, "%s has an outage, but no incident", t.Name)
	case outage && !silenced && !partly && !ghost && (open.Reported == 0 || open.Silenced):
		c.fail(t.Subject, "%s, but nobody is told: %+v", open.Summary(), open)
	case open != nil && silenced && !open.Silenced:
		c.fail(t.Subject, "%s despite its silence", open.Summary())
	}
}
