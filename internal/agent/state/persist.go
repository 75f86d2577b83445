package state

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/disk"
)

const (
	saveAgainAfter = 5 * time.Second // after a write has failed
	confirmWithin  = 5 * time.Second // how long Open waits for probes
	// After a stop of at most briefStop, the saved states are as good as those of an agent that kept
	// running. Open then waits only briefConfirm, since nobody renews the machine's lease meanwhile.
	briefStop, briefConfirm = 10 * time.Second, time.Second
	shortOutput             = 256 // bytes of an output in the log, and on disk until Close
)

// deadlineLag returns how long a pass may be missing on disk. A check loses that much of its TTL if
// the agent is killed, and all passes of that time share one write.
func deadlineLag(ttl time.Duration) time.Duration { return min(max(ttl/10, time.Second), time.Minute) }

// saveWithin makes Run save no later than after d.
func (s *Store) saveWithin(d time.Duration) {
	if at := time.Now().Add(d); s.cfg.Dir != "" && (s.saveAt.IsZero() || at.Before(s.saveAt)) {
		s.saveAt = at
		s.saveTimer.Reset(d)
	}
}

// saveOrRetry saves now, and later again if that fails. The caller holds diskMu.
func (s *Store) saveOrRetry() {
	if s.dir == nil {
		return
	}
	if err := s.save(false); err != nil {
		if suppressed, ok := s.warnings.Allow("save"); ok {
			s.cfg.Logger.Error("cannot write to the data directory; checks continue, but a restart may lose recent changes",
				"dir", s.cfg.Dir, "error", disk.ExplainReadOnly(err), "suppressed", suppressed)
		}
		s.mu.Lock()
		s.saveWithin(saveAgainAfter)
		s.mu.Unlock()
	}
}

// save writes the records whose definition has changed, and the states. The caller holds diskMu.
func (s *Store) save(final bool) (err error) {
	s.mu.Lock()
	s.saveAt = time.Time{}
	s.saveTimer.Stop()
	definitions := make(map[string][]byte)
	for key := range s.unsaved {
		definitions[key] = s.definitions[key]
	}
	clear(s.unsaved)
	states := s.collectStates(final)
	s.mu.Unlock()

	err = s.saveRoster()
	for key, definition := range definitions {
		if failure := s.dir.writeRecord(key, definition); failure != nil {
			err = failure
			s.mu.Lock()
			s.unsaved[key] = true
			s.mu.Unlock()
		}
	}
	return errors.Join(err, s.dir.writeStates(states))
}

func (s *Store) collectStates(whole bool) map[string]checkState {
	states, now := make(map[string]checkState), time.Now()
	for id, m := range s.monitors {
		if !isMonitored(m.check) {
			continue
		}
		state := checkState{Status: m.check.Status, Expired: m.check.Expired, Failure: m.failure, Certificate: m.certificate}
		if whole {
			state.Output = m.check.Output
		} else if m.check.Probe == nil {
			state.Output = cutText(m.check.Output, shortOutput)
		}
		if !m.expiry.at.IsZero() {
			state.Left = m.expiry.at.Sub(now)
		}
		states[id] = state
	}
	return states
}

// restore loads the directory into the store, which nobody else uses yet.
func (s *Store) restore() error {
	files, err := s.dir.readRecords()
	if err != nil {
		return err
	}
	s.roster = s.dir.readRoster()
	states, age := s.dir.readStates()
	began := time.Now()
	for _, f := range files {
		d := &draft{Edit: catalog.Edit{Record: f.record}, key: s.nodeKey}
		if f.record.Service != nil {
			d.key = catalog.ServiceKey(s.cfg.Node, f.record.Service.ID)
		} else if f.record.OnNode == s.cfg.Node { // a copy of the directory on another machine gets its own id
			s.node.Load().ID = f.record.Node.ID
		}
		for i := range d.Record.Checks {
			restoreState(&d.Record.Checks[i], states)
		}
		err := s.normalize(d)
		if other := s.dir.names[d.key]; other != "" { // it would come back after its deregistration
			err = fmt.Errorf("%s has the same registration", other)
		}
		if err != nil {
			if err := s.dir.setAside(f.name, err); err != nil {
				return err
			}
			continue
		}
		s.dir.names[d.key] = f.name
		s.setRecord(d.key, d.Record, nil)
		if s.definitions[d.key] = encodeDefinition(d.Record); !slices.Equal(s.definitions[d.key], f.definition) {
			s.unsaved[d.key] = true
		}
	}
	if s.definitions[s.nodeKey] == nil {
		s.setDefinition(s.nodeKey, encodeDefinition(s.local.records[s.nodeKey]))
	}
	for id, m := range s.monitors {
		m.failure, m.certificate = states[id].Failure, states[id].Certificate
	}
	s.confirmProbes(states, states != nil && age <= briefStop)
	for id, m := range s.monitors {
		if c := m.check; c.HasTimer() {
			left := min(states[id].Left-age, c.TTL)
			if m.expiry.set(began.Add(left)); left <= 0 {
				c.Expire()
				c.Output = catalog.CutOutput(c.Output)
				s.setCheck(m, c)
			} else if time.Until(m.expiry.at) <= 0 { // a pass may be waiting for the probes to end
				m.expiry.set(time.Now().Add(stallGrace))
			}
		}
		if m.check.Expired { // it has one TTL for its first result
			m.expiry.set(began.Add(m.check.TTL))
		}
	}
	for _, key := range slices.Collect(maps.Keys(s.deferred)) {
		s.publish(key, true)
	}
	s.saveOrRetry() // an agent with a full disk still starts
	return nil
}

// restoreState gives a check its saved state. Without one it is critical.
func restoreState(c *catalog.Check, states map[string]checkState) {
	if state := states[c.ID]; isMonitored(*c) && slices.Contains(catalog.Statuses, state.Status) {
		c.Status, c.Output, c.Expired = state.Status, state.Output, state.Expired
	}
}

// confirmProbes probes the checks that were not known to be critical, so that their status is
// neither old nor critical for a moment without a reason. If the states are recent, a target
// that is slow to respond keeps its status until its first regular probe. So does a command that
// the files are about to replace.
func (s *Store) confirmProbes(states map[string]checkState, recent bool) {
	limit := confirmWithin
	if recent {
		limit = briefConfirm
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var probing sync.WaitGroup
	s.mu.Lock()
	for id, m := range s.monitors {
		if c := m.check; c.Probe != nil && states[id].Status != catalog.Critical && (!recent || !s.refuses(c.Probe)) {
			probing.Go(func() {
				o := s.probeOnce(ctx, c)
				c.Status = o.Status
				c.Output = o.Output
				if c.Status == catalog.Critical && ctx.Err() != nil {
					if recent {
						return
					}
					c.Output = fmt.Sprintf("No response within %v after the agent started", confirmWithin)
				}
				s.mu.Lock()
				defer s.mu.Unlock()
				if ctx.Err() == nil {
					s.countOutcome(m, o)
				} else {
					s.probes++
				}
				s.setCheck(m, c)
			})
		}
	}
	s.mu.Unlock()
	probing.Wait()
}
