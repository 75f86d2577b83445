package evaluator

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// maxStatedChecks limits the checks that one finding names.
const maxStatedChecks = 8

// How the finding of a warner ends.
const (
	endPassed  = "passes again"
	endRemoved = "was removed"
	endGone    = "no longer runs"
)

// warner is an instance or a machine with checks that warn.
//
// A check is stated when it has warned for the grace period while its lease got traffic. It then stays stated until
// it passes, because a failure, a drain or a reboot is no good news.
type warner struct {
	checks   []warningCheck
	member   incident.Member
	text     string // of the finding; it outlasts the record
	statedAt int64  // 0 if an earlier leader has stated it
	forgetAt int64  // 0 while it has a lease and a record
	end      string // why a stated check has gone, until the engine has that
}

type warningCheck struct {
	id     string
	quote  string // "" until the record has been read
	since  int64  // the beginning of its grace period; 0 while the lease gets no traffic
	stated bool
}

// warnerOf continues a finding.
func warnerOf(f incident.Finding) *warner {
	w := &warner{text: f.Text}
	for _, id := range f.CheckIDs() {
		w.checks = append(w.checks, warningCheck{id: id, stated: true})
	}
	return w
}

// follow takes the record as it has been since a time.
func (w *warner) follow(r *catalog.Record, isAlive bool, at int64) {
	earlier := w.checks
	w.checks, w.forgetAt = nil, 0
	if slices.ContainsFunc(earlier, isStated) {
		w.end = endRemoved
	}

	counts := isAlive && r.FindCheck(catalog.NodeMaintenance) == nil
	for _, c := range r.Checks {
		next := warningCheck{id: c.ID}
		if i := slices.IndexFunc(earlier, func(old warningCheck) bool { return old.id == c.ID }); i >= 0 {
			next = earlier[i]
		}

		if next.stated && c.Status == catalog.Passing {
			w.end = endPassed
			continue
		}
		if !next.stated && c.Status != catalog.Warning {
			continue
		}

		next.quote = quoteCheck(r, &c)
		next.since = cmp.Or(next.since, at, 1)
		if !counts {
			next.since = 0
		}
		w.checks = append(w.checks, next)
	}
	w.describe()
}

// suspend keeps only the stated checks, and those only until a time.
func (w *warner) suspend(until int64) {
	w.checks = slices.DeleteFunc(w.checks, func(c warningCheck) bool { return !c.stated })
	w.forgetAt = max(until, 1)
}

// advance states the checks whose grace period is over, and returns when to call it again.
func (w *warner) advance(now, graceMS int64) (next int64) {
	if w.forgetAt > now {
		return w.forgetAt
	}
	if w.forgetAt != 0 {
		w.checks, w.end = nil, endGone
	}

	next = math.MaxInt64
	for i := range w.checks {
		switch c := &w.checks[i]; {
		case c.stated || c.since == 0:
		case c.since+graceMS > now:
			next = min(next, c.since+graceMS)
		default:
			w.state(c, now)
		}
	}
	return next
}

func (w *warner) state(c *warningCheck, now int64) {
	if !w.isStated() {
		w.statedAt = now
	}
	c.stated = true
	w.describe()
}

func isStated(c warningCheck) bool { return c.stated }

func (w *warner) isStated() bool { return slices.ContainsFunc(w.checks, isStated) }

// namedChecks returns the checks that the finding names.
func (w *warner) namedChecks() (named []warningCheck) {
	for _, c := range w.checks {
		if c.stated && len(named) < maxStatedChecks {
			named = append(named, c)
		}
	}
	return named
}

func (w *warner) describe() {
	var quotes []string
	for _, c := range w.namedChecks() {
		quotes = append(quotes, c.quote)
	}
	w.text = "warns: " + strings.Join(quotes, "; ")
}

func (w *warner) finding() incident.Finding {
	var ids []string
	for _, c := range w.namedChecks() {
		ids = append(ids, c.id)
	}
	return incident.CheckFinding(ids, w.text)
}

// quoteCheck returns the output of a check. It adds the name, unless that would only repeat the service.
func quoteCheck(r *catalog.Record, c *catalog.Check) string {
	name := words.Line(cmp.Or(c.Name, c.ID), wire.MaxReason)
	output := words.Line(strings.TrimSpace(c.Output), wire.MaxReason)

	switch {
	case c.Status == catalog.Critical:
		name += " has turned critical"
	case r.Service != nil && c.ID == "service:"+r.Service.ID && output != "":
		return output
	}
	return strings.TrimSuffix(name+": "+output, ": ")
}
