package state

import (
	"math/rand/v2"
	"reflect"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
)

// outputEvery is the mean time for which a change of output alone is deferred. Many checks put a
// time or a counter there, and every published change wakes the watchers of the service.
const outputEvery = 5 * time.Minute

// quickOutputs is how many changes of output are not deferred while a watched service fails. They say which of its
// conditions fails now, and no reader of the catalog wakes for them.
const quickOutputs = 3

// publish brings the published record of a key up to date. Unless due is set, it defers a change
// of output alone.
func (s *Store) publish(key string, due bool) {
	r, old := publicRecord(s.local.records[key]), s.published.records[key]
	timer := s.deferred[key]
	if !due && s.defersChange(key, old, r) {
		if timer == nil {
			s.deferred[key] = time.AfterFunc(outputEvery/2+rand.N(outputEvery), func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				s.publish(key, true)
			})
		}
		return
	}
	if timer != nil {
		timer.Stop()
		delete(s.deferred, key)
	}
	if fitOutput(r); !reflect.DeepEqual(r, old) {
		s.published.set(key, r)
	}
}

// defersChange reports whether the change of a published record can wait.
func (s *Store) defersChange(key string, old, r *catalog.Record) bool {
	if !onlyOutputDiffers(old, r) {
		delete(s.quickOutputs, key)
		return false
	}

	isQuick := r.IsWatched() && r.IsCritical() && s.quickOutputs[key] < quickOutputs
	if isQuick {
		s.quickOutputs[key]++
	}
	return !isQuick
}

// publicRecord returns a copy of r without what only the agent needs, or nil if the cluster shall not have it.
func publicRecord(r *catalog.Record) *catalog.Record {
	if r == nil || r.Container != nil && r.Container.Starting {
		return nil
	}
	r = copyChecks(r)
	if r.Container != nil {
		r.Run = r.Container.Started
	}
	r.ByAgent, r.FromFile, r.Container = true, false, nil
	for i := range r.Checks {
		c := &r.Checks[i]
		c.Probe, c.TTL, c.Expired, c.OutputMaxSize, c.FromFile = nil, 0, false, 0, false // DeregisterAfter tells the servers why a service is removed
	}
	return r
}

// onlyOutputDiffers tells whether two published records are the same but for outputs that can wait.
// The first output of a probe cannot, since it says why a new service does not become healthy.
func onlyOutputDiffers(old, r *catalog.Record) bool {
	if r == nil || !r.EqualButOutput(old) {
		return false
	}
	for i, c := range r.Checks {
		if c.Interval > 0 && old.Checks[i].Output == "" && c.Output != "" {
			return false
		}
	}
	return true
}

// fitOutput shortens the outputs until the cluster accepts the record. r may be nil.
func fitOutput(r *catalog.Record) {
	for keep := catalog.MaxOutput / 2; keep > 0 && len(encode(r)) > catalog.MaxRecordBytes; keep /= 2 {
		for i := range r.Checks {
			r.Checks[i].Output = cutText(r.Checks[i].Output, keep)
		}
	}
}

func cutText(text string, limit int) string {
	return strings.ToValidUTF8(text[:min(len(text), limit)], "")
}
