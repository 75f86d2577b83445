package raftstore

import (
	"time"

	"github.com/rollcall/rollcall/registry"
)

// A message to a large room changes one page of state.db for each member, and so do its acks and the next
// message. Flushes wait for a pause of fanoutGap, so that they write each page once for all of those.
const (
	largeFanout = 100 // recipients
	fanoutGap   = 10 * time.Second
)

func (m *machine) noteFanout(results []registry.Result) {
	for i := range results {
		if f := results[i].Fanout; f != nil && f.Recipients >= largeFanout {
			m.fanoutUntil.Store(int64(m.monotonicNow() + fanoutGap))
		}
	}
}

func (m *machine) inFanout() bool { return int64(m.monotonicNow()) < m.fanoutUntil.Load() }
