package evaluator

import (
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
)

const (
	pollNodesEvery = time.Second

	// findingHold is how long a finding about a node stands after its source last confirmed it. It outlasts the
	// time in which a new leader has not heard from the other nodes, and keeps an incident from flapping.
	findingHold = time.Minute

	// rewordEvery limits the commits for a finding whose figures keep changing.
	rewordEvery = time.Minute
)

// NodeSource states findings about the cluster's own nodes. They become incidents from core.AlertRules on,
// because an earlier leader would never end them.
type NodeSource struct {
	Name string // see wire.Incident.Source
	// Findings returns what is wrong at the moment, by the name of the subject. Only the leader calls it.
	Findings func() map[string]incident.Finding
}

// nodeWatch holds the findings of one source during one term. A finding begins and worsens at once, but it
// improves and ends only after findingHold.
type nodeWatch struct {
	source   NodeSource
	logger   *slog.Logger
	standing map[string]standingFinding // by the name of the subject
	stated   []incident.Found           // what the engine has
}

type standingFinding struct {
	incident.Finding
	wordedAt    time.Time
	confirmedAt time.Time
}

// newNodeWatch begins with the findings that earlier leaders have left open.
func newNodeWatch(source NodeSource, logger *slog.Logger, open []*incident.Incident, now time.Time) *nodeWatch {
	w := &nodeWatch{source: source, logger: logger, standing: map[string]standingFinding{}}
	for _, in := range open {
		if in.IsOpen() && in.Finding.Source == source.Name && in.Healthy == 0 {
			w.standing[in.Subject.Name] = standingFinding{Finding: in.Finding, wordedAt: now, confirmedAt: now}
		}
	}
	return w
}

// poll asks the source, and updates the standing findings.
func (w *nodeWatch) poll(now time.Time) {
	current := w.source.Findings()
	for name, f := range current {
		f.Source = w.source.Name
		w.note(name, f, now)
	}

	for name, s := range w.standing {
		if _, stays := current[name]; !stays && now.Sub(s.confirmedAt) >= findingHold {
			delete(w.standing, name)
			w.logger.Info(describeFinding(name, s.Finding, wire.OutcomeRecovered))
		}
	}
}

func (w *nodeWatch) note(name string, f incident.Finding, now time.Time) {
	s, stands := w.standing[name]

	switch {
	case stands && f.Gravity() == s.Gravity():
		s.confirmedAt = now
		if now.Sub(s.wordedAt) >= rewordEvery {
			s.Finding = f
			s.wordedAt = now
		}
		w.standing[name] = s
	case !stands, f.Gravity() > s.Gravity(), now.Sub(s.confirmedAt) >= findingHold:
		w.standing[name] = standingFinding{Finding: f, wordedAt: now, confirmedAt: now}
		w.logger.Warn(describeFinding(name, f, ""))
	}
}

// found returns the standing findings as the engine takes them.
func (w *nodeWatch) found() (list []incident.Found) {
	for _, name := range slices.Sorted(maps.Keys(w.standing)) {
		list = append(list, incident.Found{Finding: w.standing[name].Finding, NS: wire.DefaultNS, Subject: nodeSubject(name)})
	}
	return list
}

func nodeSubject(name string) wire.Subject { return wire.Subject{Kind: wire.SubjectNode, Name: name} }

// describeFinding returns a line for the log in the words of the incident. outcome is "" while the finding stands.
func describeFinding(name string, f incident.Finding, outcome string) string {
	in := incident.Incident{Subject: nodeSubject(name), Finding: f, Outcome: outcome}
	if in.IsOpen() {
		return in.Summary()
	}
	return in.Title() + " " + in.Ending()
}

// watchNodeSources passes on the findings about the nodes.
func (l *Leader) watchNodeSources(fresh bool) {
	now := time.Now()
	if !fresh && now.Sub(l.nodesPolledAt) < pollNodesEvery {
		return
	}
	l.nodesPolledAt = now

	if l.nodeWatches == nil {
		for _, source := range l.cfg.NodeSources {
			l.nodeWatches = append(l.nodeWatches, newNodeWatch(source, l.cfg.Logger, l.stored.Records, now))
		}
	}

	for _, w := range l.nodeWatches {
		w.poll(now)
		if !l.follower.hasAlertRules() {
			continue
		}

		if found := w.found(); fresh || !reflect.DeepEqual(found, w.stated) {
			l.follower.engine.SetFindings(w.source.Name, found)
			w.stated = found
		}
	}
}
