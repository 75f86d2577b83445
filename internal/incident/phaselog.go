package incident

import (
	"cmp"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
)

const (
	// HistoryMS is how far back outages are shown, and phases are kept.
	HistoryMS = 90 * 24 * 60 * 60_000

	// MaxPhases limits the phases of a log.
	MaxPhases = 50

	// Retirements begin a log only within Config.MaxOpen and Config.MaxOpenPer. Dismissals, declarations and lost
	// watchers may exceed those limits by this factor.
	spareLogFactor = 3

	// logSweepMS is the time between two searches for logs that are too old.
	logSweepMS = 60 * 60_000
)

// PhaseLog has the latest phases of a subject. Its JSON is stored. It is replaced, and never changed.
type PhaseLog struct {
	NS      string       `json:"ns"`
	Subject wire.Subject `json:"subject"`
	Source  string       `json:"source,omitempty"` // of the subject's findings, or SourceWatched

	Phases    []Phase   `json:"phases"`              // oldest first; a log without any is to be deleted
	Forgotten wire.Time `json:"forgotten,omitempty"` // phases up to this time may be missing
}

// Name returns a name that no other log of the namespace has.
func (l *PhaseLog) Name() string {
	k := l.key()
	return k.kind + "/" + k.name
}

// Compare orders logs by namespace and name, as their stored records are.
func (l *PhaseLog) Compare(other *PhaseLog) int {
	a, b := l.key(), other.key()
	return cmp.Or(cmp.Compare(a.ns, b.ns), cmp.Compare(a.kind, b.kind), cmp.Compare(a.name, b.name))
}

func (l *PhaseLog) key() key {
	if l.Source != "" {
		return key{l.NS, l.Source, l.Subject.Name}
	}
	return keyOf(l.NS, l.Subject)
}

func (l *PhaseLog) identity() identity {
	if l.Source == SourceWatched {
		return identity{ns: l.NS, subject: l.Subject, watched: true}
	}
	return identity{ns: l.NS, subject: l.Subject, finding: Finding{Source: l.Source}}
}

// Current returns the phase that lasts, or zero. The log may be nil.
func (l *PhaseLog) Current() Phase {
	if l == nil || len(l.Phases) == 0 || l.Phases[len(l.Phases)-1].To != 0 {
		return Phase{}
	}
	return l.Phases[len(l.Phases)-1]
}

// withoutCurrent returns a copy that has only the phases which have ended.
func (l *PhaseLog) withoutCurrent() *PhaseLog {
	c := *l
	if l.Current().Kind != "" {
		c.Phases = l.Phases[:len(l.Phases)-1]
	}
	return &c
}

// with returns a copy that has one more phase, which overlaps no earlier one.
func (l *PhaseLog) with(p Phase) *PhaseLog {
	if n := len(l.Phases); n > 0 {
		p.From = max(p.From, l.Phases[n-1].To)
	}

	c := *l
	c.Phases = append(slices.Clip(l.Phases), p)
	if len(c.Phases) > MaxPhases {
		c.Forgotten = c.Phases[0].To
		c.Phases = c.Phases[1:]
	}
	return &c
}

// isOver reports whether the log says nothing about the time since then that is worth keeping.
func (l *PhaseLog) isOver(since wire.Time) bool {
	last := l.Phases[len(l.Phases)-1]
	if last.To == 0 {
		return (last.Kind == PhaseRetired || last.Kind == PhaseUnwatched) && last.From < since
	}
	return last.To < since
}

// phaseLogs has the logs of all subjects.
type phaseLogs struct {
	logs    map[key]*PhaseLog
	perNS   map[string]int
	sweptAt int64
}

func (ls *phaseLogs) current(k key) Phase { return ls.logs[k].Current() }

// put adds, replaces or deletes a log.
func (ls *phaseLogs) put(l *PhaseLog) {
	k := l.key()
	if ls.logs[k] != nil {
		delete(ls.logs, k)
		ls.perNS[k.ns]--
	}

	if len(l.Phases) > 0 {
		ls.logs[k] = l
		ls.perNS[k.ns]++
	} else if ls.perNS[k.ns] == 0 {
		delete(ls.perNS, k.ns)
	}
}

// admits reports whether a namespace may have another log, which begins with a phase.
func (ls *phaseLogs) admits(cfg *Config, ns string, p *Phase) bool {
	factor := 1
	if p.Incident != 0 || p.Kind == PhaseMinZero || p.Kind == PhaseUnwatched {
		factor = spareLogFactor
	}
	return ls.perNS[ns] < factor*cfg.MaxOpenPer && len(ls.logs) < factor*cfg.MaxOpen
}

// RestorePhases adds a stored log. Call it before the replay, as Restore.
func (e *Engine) RestorePhases(l *PhaseLog) {
	e.phases.put(l)
	if l.Current().Kind != "" {
		e.subject(l.key())
	}
}

// writeLog changes a log, and has it stored with the coming step.
func (e *Engine) writeLog(l *PhaseLog) {
	e.phases.put(l)
	e.changes.logs[l.key()] = l
}

// forgetOldPhases deletes the logs that have aged out, until the coming step is full.
func (e *Engine) forgetOldPhases(limit int) {
	ls := &e.phases
	if e.now < ls.sweptAt+logSweepMS {
		return
	}

	for k, l := range ls.logs {
		if e.changes.areFull(limit) {
			return
		}
		if !l.isOver(e.wallNow() - HistoryMS) {
			continue
		}

		e.writeLog(&PhaseLog{NS: l.NS, Subject: l.Subject, Source: l.Source})
		if s := e.subjects[k]; s != nil {
			s.touch()
		}
	}
	ls.sweptAt = e.now
}

// phaseLog returns the log of the subject, or nil.
func (s *subject) phaseLog() *PhaseLog { return s.engine.phases.logs[s.key] }

// phase returns the present phase of the subject, or zero.
func (s *subject) phase() Phase { return s.engine.phases.current(s.key) }

// beginPhase ends the present phase of the subject, and begins another.
func (s *subject) beginPhase(id identity, p Phase) {
	e := s.engine
	if !e.logsPhases() || !id.hasAvailability() {
		return
	}

	s.endPhase(p.From)
	log := valueOf(s.phaseLog())
	if len(log.Phases) == 0 && !e.phases.admits(&e.cfg, s.ns, &p) {
		return
	}

	log.NS = id.ns
	log.Subject = id.subject
	log.Source = id.source()
	e.writeLog(log.with(p))
}

// endPhase ends the present phase of the subject, if it has one.
func (s *subject) endPhase(at wire.Time) {
	e, p := s.engine, s.phase()
	if p.Kind == "" {
		return
	}

	log := s.phaseLog().withoutCurrent()
	if p.leavesTrace(at) {
		p.To = at
		log = log.with(p)
	}
	e.writeLog(log)

	if service := e.subjects[key{s.ns, wire.SubjectService, p.Service}]; service != nil {
		service.touch()
	}
}

// leavesTrace reports whether a phase that ends at a time is kept. A shortage within its grace period is not, and
// neither is the restart of a watcher.
func (p *Phase) leavesTrace(end wire.Time) bool {
	if p.Kind == PhaseUnwatched {
		return end >= p.From+briefMS
	}
	return p.Kind != PhaseShort && end > p.From
}

// replacePhase changes the present phase.
func (s *subject) replacePhase(p Phase) {
	s.engine.writeLog(s.phaseLog().withoutCurrent().with(p))
}

func (e *Engine) logsPhases() bool { return e.cfg.AwaitsRun != nil }

// hasAvailability reports whether a record is about the health of a thing, and not about the cluster, mail or the like.
func (id *identity) hasAvailability() bool {
	if id.subject.Kind == wire.SubjectNode || id.subject.Kind == wire.SubjectNamespace {
		return false
	}
	return id.finding.Source == "" || id.finding.Source == wire.SourceJob
}
