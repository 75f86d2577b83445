package incident

import (
	"cmp"

	"github.com/rollcall/rollcall/api/wire"
)

// news has the stamps of an incident as a whole. Its failures and its outage have their own.
type news struct {
	reported Step // the first news; 0 if it has been silenced all along
	worsened Step // the latest bad news
	settled  settlement
	silenced bool

	unheard            bool // the count has fallen since the latest bad news
	unlistedUnsilenced bool // an unlisted failure has matched no silence
	unlistedNews       bool // such a failure has yet to be stamped
	restated           bool // so has a finding that has become worse
}

// settlement is the end of a warning that its outage has outlasted; see Incident.FailureView.
type settlement struct {
	Step    Step      `json:"step"`
	At      wire.Time `json:"at"`
	Outcome string    `json:"outcome"`
}

// coverage says what the silences cover of an incident.
type coverage struct {
	subject bool // all of it

	// These are about the failures that last.
	anySilenced, anyUnsilenced bool
}

func (c *coverage) addFailure(silent bool) {
	c.anySilenced = c.anySilenced || silent
	c.anyUnsilenced = c.anyUnsilenced || !silent
}

func (c *coverage) coversAllFailures() bool { return c.anySilenced && !c.anyUnsilenced }

// coversIncident reports whether the incident as a whole is silenced. An acute outage can be, without any failure.
func (c *coverage) coversIncident(paged paging) bool {
	switch {
	case c.subject:
		return true
	case paged.isAcute:
		return paged.silenced && !c.anyUnsilenced
	}
	return c.coversAllFailures()
}

func (n *news) wasReported() bool { return n.reported != 0 }

func (n *news) isSilenced() bool { return n.silenced }

func (n *news) setSilenced(silenced bool) { n.silenced = silenced }

// noteFall notes that the subject is worse off than its receivers know.
func (n *news) noteFall() { n.unheard = true }

// noteUnlisted notes a failure that the incident only counts, and that no silence covers.
func (n *news) noteUnlisted(isNews bool) {
	n.unlistedUnsilenced = true
	n.unlistedNews = n.unlistedNews || isNews
}

// noteRestated notes that a finding has become worse, although its severity is the same.
func (n *news) noteRestated() { n.restated = true }

// report stamps the bad news of an incident, unless it is silenced. What is still wrong when a silence ends is
// news then.
func (n *news) report(s *subject, found onset) {
	r := s.record
	silence := coverage{subject: s.isSilent(s.engine.silences.ofSubject(&r.identity)), anyUnsilenced: n.unlistedUnsilenced}
	if s.reportMailboxes(silence.subject) {
		silence.subject = true
	}
	stillWrong := r.warning.isStillWrong(s)

	// The failures come first, because the outage is silenced only if they are.
	r.warning.recallUntold(s, found.fallen)
	isNews := n.takeUnlistedNews(s) && !silence.subject
	if s.reportFailures(&silence, stillWrong) {
		isNews = true
	}

	paged := r.outage.page(s, found, silence)
	if paged.showsFall && n.unheard {
		isNews = true
	}

	isUntold := n.silenced || !n.wasReported() || n.restated
	n.silenced = silence.coversIncident(paged)
	if stillWrong && isUntold && !n.silenced {
		isNews = true
	}
	n.restated = false

	if isNews {
		n.stamp(s.step())
	}
}

// stamp makes bad news of the incident.
func (n *news) stamp(step Step) {
	n.reported = cmp.Or(n.reported, step)
	n.worsened = step
	n.unheard = false
}

// takeUnlistedNews reports whether an unlisted failure is news now. While its record is postponed, it waits too.
func (n *news) takeUnlistedNews(s *subject) bool {
	if !n.unlistedNews {
		return false
	}

	changes := &s.engine.changes
	changes.note(s)
	if !changes.has(s.record) {
		return false
	}

	n.unlistedNews = false
	return true
}

// reportFailures stamps the failures that are news, and reports whether there were any. It adds their silences to
// the coverage.
func (s *subject) reportFailures(silence *coverage, stillWrong bool) (anyNews bool) {
	failures := &s.record.failures
	for i := range failures.all() {
		f := &failures.all()[i]
		if f.BackAt != 0 && !f.isNews {
			continue
		}

		silent := silence.subject || s.isSilent(s.engine.silences.ofMember(s.ns, f.member()))
		silence.addFailure(silent)
		if !f.isNews && f.Silenced == silent {
			continue
		}

		// The failure is new, or its silence has begun or ended.
		lasts := stillWrong && f.HealthySince == 0 || s.checks.has(f.ID)
		next := *f
		next.isNews = false
		next.Silenced = silent

		if !silent && (f.isNews || lasts) {
			next.Reported = s.step()
			next.Overdue = !f.isNews
			anyNews = true
		}
		failures.set(i, next)
	}
	return anyNews
}

// settle notes that the warning has ended, for the receivers that hear nothing of outages.
func (n *news) settle(s *subject, outcome string) {
	if n.settled.Step <= n.worsened {
		n.settled = settlement{Step: s.step(), At: s.record.warning.endDate(s, outcome), Outcome: outcome}
	}
}

// keepEssentials clears what may wait for a later step; see mayWait.
func (n *news) keepEssentials() {
	n.unheard = false
	n.unlistedNews = false
}
